/* LOCK.OBSERVE, which returns a lock's exclusive holder and can wait until that changes. */
#ifndef SYN_NODES_LOCK_MANAGER_DOORS_OBSERVE_H
#define SYN_NODES_LOCK_MANAGER_DOORS_OBSERVE_H

#include "nodes/doors/service_api.h"
#include "utils/database.h"

/* The resources for which this node's clients have sent LOCK.OBSERVE and have no reply yet. */
struct observations {
    struct map by_name;
    struct list all;
    uint64_t n_calls[DATABASES], n_resources[DATABASES];
    uint64_t due_ms; /* No resource needs another read before this time. */
};

extern const struct command_table observe_rows;
extern const struct route_table observe_routes;

/* These initialize and free the node's observations. Closing answers no client. */
void observe_open(struct node *n);
void observe_close(struct node *n);
/* Reads the resource again soon if it is observed, because its holder may have changed. */
void observe_on_event(struct node *n, slice_t resource);
/* Starts the reads that are due. */
void observe_timers(struct node *n);

#endif
