/* Cuts: snapshots of tables that go on changing, as they were when the snapshot began, in bounded steps
 * (docs/internals/snapshots.md).
 *
 * An object that is about to change before its turn has its record copied first, and the copy waits for the object's
 * turn: the records come out in the order of the tables, whatever happens meanwhile, and nothing is copied but what
 * changes.
 *
 * A machine has one struct cut, and its tables are lists of struct cut_item. It calls cut_touch before an object
 * changes, cut_add and cut_leave where one comes and goes, and writes table after table with cut_write. */
#ifndef SYN_NODES_STATE_MACHINE_CUT_H
#define SYN_NODES_STATE_MACHINE_CUT_H

#include "utils/buf.h"
#include "utils/list.h"
#include "utils/mutant.h"

/* Where a record stands in the snapshot: compared field by field. */
struct cut_place {
    uint64_t at[3];
};
bool cut_before(const struct cut_place *a, const struct cut_place *b);

#define CUT_ORDER_END (UINT64_C(1) << 56)
struct cut_item {
    struct list link;
    uint64_t order;  /* ascends in its table, below CUT_ORDER_END: this replica's own numbers, or, set behind cut_add,
                        the machine's */
    uint32_t saved;  /* number of the newest snapshot that has it, or that began before it came */
    uint16_t own[2]; /* the machine's: nothing here looks at it */
};

/* A kind of object: `save` appends the body of its record. */
struct cut_table {
    uint8_t place; /* among the machine's tables, from 1 */
    uint8_t kind;  /* of its records */
    void (*save)(const struct cut_item *x, struct buf *out);
};

struct cut_copy;
struct cut {
    bool active;
    uint32_t number;          /* of the newest snapshot */
    uint64_t left_out;        /* bits of tables, by place, that this snapshot has in another form */
    uint64_t orders;          /* given to items so far */
    const struct list *next;  /* the item whose turn it is; NULL: the next table's turn begins */
    struct cut_copy **copies; /* owned: a heap by place */
    size_t n_copies, cap_copies;
    uint64_t copied; /* bytes of their records */
    struct buf out;  /* records in order; out_at: taken so far */
    size_t out_at;
    struct buf scratch;
};

void cut_begin(struct cut *c, uint64_t left_out); /* none is active */
void cut_abort(struct cut *c);                    /* harmless when none is; frees all it holds */

/* x goes to the end of the table; it is not part of an active snapshot. */
void cut_add(struct cut *c, struct list *table, struct cut_item *x);
static inline struct cut_place cut_place_of(const struct cut_table *t, const struct cut_item *x)
{
    return (struct cut_place){{(uint64_t)t->place << 56 | x->order, 0, 0}};
}
/* x is about to change. An item of a list within another one has a place of its own. */
void cut_copy_at(struct cut *c, const struct cut_table *t, struct cut_item *x, struct cut_place place);
static inline bool cut_lacks(const struct cut *c, uint32_t saved)
{
    return c->active && saved != c->number;
}
static inline void cut_touch(struct cut *c, const struct cut_table *t, struct cut_item *x)
{
    if (cut_lacks(c, x->saved)) {
        cut_copy_at(c, t, x, cut_place_of(t, x));
    }
}
/* x is about to go; it is taken out of its table, and may be added to another one. */
void cut_leave(struct cut *c, const struct cut_table *t, struct cut_item *x);

/* Writes items of the table until `max` bytes wait to be taken or it has looked at some thousands. True: the table is
 * complete. */
bool cut_write(struct cut *c, const struct cut_table *t, const struct list *table, size_t max);
/* The turn has come to x, which has this place. False: what comes before it fills the step. */
bool cut_write_at(struct cut *c, const struct cut_table *t, struct cut_item *x, struct cut_place place, size_t max);
/* Everything is written: nothing is copied any more. */
void cut_end(struct cut *c);
/* Moves at most max bytes of what was written to out. True: nothing is left, after cut_end. */
bool cut_take(struct cut *c, size_t max, struct buf *out);
static inline bool cut_waits(const struct cut *c, size_t max)
{
    return c->out.len - c->out_at >= max && !MUTANT("SNAPSHOT_STEP");
}

/* For records that are no items of a list. The record is written to cut_scratch, which is empty, and then waits for its
 * turn; */
struct buf *cut_scratch(struct cut *c);
void cut_keep(struct cut *c, struct cut_place place);
/* the turn has come to this place: what waits for an earlier one is written, and then this is true; false: max bytes
 * wait to be taken. */
bool cut_reach(struct cut *c, struct cut_place place, size_t max);

#endif
