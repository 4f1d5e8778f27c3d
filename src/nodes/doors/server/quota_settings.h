/* The quotas as settings of CONFIG. A quota's number is resource * DATABASES + database. */
#ifndef SYN_NODES_DOORS_SERVER_QUOTA_SETTINGS_H
#define SYN_NODES_DOORS_SERVER_QUOTA_SETTINGS_H

#include "nodes/node_state.h"

struct quota_name {
    char text[sizeof "queue-memory-db15"];
};

/* Returns a name such as "disk-db3". */
struct quota_name quota_name(uint32_t quota);

/* Returns the reason why this cluster cannot enforce the quota, or NULL if it can. */
const char *quota_why_unavailable(const struct node *n, uint32_t quota);

#endif
