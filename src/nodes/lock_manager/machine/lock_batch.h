/* The format of LOCK_OP_BATCH (docs/internals/locks.md, "Batches").
 *
 * Its `items` are a u8 count and that many operations, each as a u32 length and the bytes of lock_op_encode. They run
 * in order, and each succeeds or fails independently. The result is a u32 count and one RESP3 reply per operation, each
 * after its u32 length. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_BATCH_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_BATCH_H

#include "nodes/lock_manager/machine/lock_sm.h"

/* With this many operations, a batch's result is about as large as that of the largest LOCK.ACQUIREALL. */
enum { LOCK_BATCH_OPS_MAX = 64 };

/* The reply to an operation that was skipped because a waiter has its IDEM id. Taking over that wait needs a request
 * ID, so the sender submits the operation again, alone. */
#define LOCK_BATCH_RESUBMIT SLICE_LIT("+RESUBMIT\r\n")

/* Returns true if `op` may be part of a batch for `group`. It must name one resource, and must not need a request ID of
 * its own. WAIT and KEY need one, and so does a session that the group may not know yet. PERMITS is excluded too. */
bool lock_batch_allows(const struct lock_op *op, uint32_t group, uint32_t cluster_version);

/* Returns true if the reply to `op` is LOCK_BATCH_RESUBMIT. */
bool lock_batch_must_resubmit(const struct lock_sm *sm, const struct lock_op *op);

/* Returns the number of operations in `items`, which may be empty. */
uint32_t lock_batch_count(slice_t items);

/* Appends `op` to `items`, which must have fewer than LOCK_BATCH_OPS_MAX operations. */
void lock_batch_add(struct buf *items, const struct lock_op *op);

/* Returns a reader that is positioned at the first operation of `items`. */
struct reader lock_batch_reader(slice_t items);

/* Decodes the next operation into *op, whose `resources` then points to *resource. Returns false if the operation is
 * malformed or missing. */
bool lock_batch_next(struct reader *r, struct lock_op *op, slice_t *resource);

#endif
