/* The pops that a Raft leader attaches to a batch, so that waiting clients are served in the entry that brings their
 * elements (docs/internals/blocking.md, "Attached pops"). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_BLOCKING_ATTACHED_POPS_H
#define SYN_NODES_REPLICATED_COMMANDS_BLOCKING_ATTACHED_POPS_H

#include "nodes/replicated/engine/execution.h"

/* The attached pops of the entry that is being applied. */
struct attached_pops;

/* Indexes the attached pops of an entry, and borrows their bytes. Whatever is malformed in them is ignored. */
struct attached_pops *attached_pops_new(uint64_t hash_key, slice_t encoded);
void attached_pops_free(struct attached_pops *take_a);

/* Executes the pops in x->attached for which a unit has brought elements. It must be called after every unit of the
 * batch. The keys that the unit has changed begin at the offset `written` of x->other_writes. Each pop may do
 * `pop_work`. Overwrites x->current, and returns the work that was done. */
uint64_t attached_pops_serve(struct execution *x, const struct batch *b, size_t written, int64_t pop_work);

/* An attached pop that has taken elements or has failed. */
struct executed_pop {
    uint32_t after_unit; /* the number of the unit that it followed, from 0 */
    struct request_id id;
    slice_t op;     /* as handover_put_pop() encodes it */
    slice_t result; /* a struct pop_result */
};

/* Returns the list of the pops that were executed, in their order. It is empty if `a` is NULL. */
slice_t attached_pops_executed(const struct attached_pops *a);

/* Reads the next item of that list. Returns false after the last one. */
bool executed_pop_next(struct reader *r, struct executed_pop *pop);

#endif
