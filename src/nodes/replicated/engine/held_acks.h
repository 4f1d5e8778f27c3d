/* Holds back the acknowledgements of a transaction or script until it ends. If a command has failed by then, their
 * messages become dead letters instead, so that no message is gone without its results (docs/transactions.md). */
#ifndef SYN_NODES_REPLICATED_ENGINE_HELD_ACKS_H
#define SYN_NODES_REPLICATED_ENGINE_HELD_ACKS_H

#include "nodes/replicated/engine/execution.h"

/* Returns true if the queue operation is held back, and then appends the length-prefixed result that it would have now.
 * That applies to a QUEUE.ACK, and to whatever follows it with the same receipt. XACK takes effect at once, as in
 * Redis.
 */
bool held_acks_add(struct execution *x, slice_t op, struct buf *out);

/* Applies what the current unit has held back. Its result begins at the offset `body` of `out`. If it has failed, the
 * results of a transaction's acknowledgements then begin with STEP_RESULT_DEAD_LETTER. */
void held_acks_apply(struct execution *x, enum unit_status status, struct buf *out, size_t body);

#endif
