/* Keeps a connection's commands on one key in order when one of them leaves its cached copy. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_DEFERRED_READS_H
#define SYN_NODES_KEYSPACE_ROUTING_DEFERRED_READS_H

#include "utils/slice.h"

struct cache_ask;
struct call;
struct node;

/* Records that the command goes to the leader, so that the connection's later commands on its key follow it there. */
void cache_ask_redirected(struct node *n, const struct cache_ask *a);

/* Returns true if a read that is split into parts, one for each of the `n` keys, may begin. Otherwise it sets c->again.
 */
bool cache_may_read_parts(struct call *c, const slice_t *keys, uint32_t n);

#endif
