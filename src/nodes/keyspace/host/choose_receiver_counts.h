/* Chooses the subscriber counts that a unit carries for its scripts (replicated/engine/receiver_counts.h). */
#ifndef SYN_NODES_KEYSPACE_HOST_CHOOSE_RECEIVER_COUNTS_H
#define SYN_NODES_KEYSPACE_HOST_CHOOSE_RECEIVER_COUNTS_H

#include "nodes/doors/conn.h"
#include "nodes/replicated/engine/receiver_counts.h"

/* Puts the counts for a call of EVAL or EVALSHA into `out`, which must be empty. `text_needs_counts` is false if the
 * script's text is known not to mention PUBLISH or NUMSUB. */
void receiver_counts_put(const struct call *c, bool text_needs_counts, struct buf *out);

/* At a leader, returns a gateway's batch with this node's counts in its units. The result is `payload` itself or
 * points into `out`. A malformed batch stays as it is. */
slice_t receiver_counts_complete(struct node *n, const struct node_group *g, slice_t payload, struct buf *out);

#endif
