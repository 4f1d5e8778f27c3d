/* The changes that an entry makes to the engine's own state, before and after execute_batch(). They ensure that a
 * request is applied once, and include every result in the group's digest. */
#ifndef SYN_NODES_REPLICATED_ENGINE_APPLY_BATCH_H
#define SYN_NODES_REPLICATED_ENGINE_APPLY_BATCH_H

#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/received_batch.h"

/* Stores the part of a BATCH_PART. Returns the number of bytes that its upload has. */
uint64_t batch_store_part(struct engine_machine *m, const struct applied_op *e, const struct received_batch *in);

/* Returns true if the batch must be executed. Otherwise it appends the reply that the batch had, if that is known. The
 * caller frees x->attached. */
bool batch_begin(struct execution *x, const struct received_batch *in, struct buf *earlier_reply);

/* Ends the entry. `reply` is empty unless the batch was executed. A batch that `awaits_session` will be sent again. */
void batch_end(struct execution *x, const struct received_batch *in, slice_t reply, bool awaits_session);

#endif
