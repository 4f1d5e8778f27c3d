/* Cuts: snapshots of tables that go on changing, as they were when the snapshot began, in bounded steps
 * (docs/internals/snapshots.md).
 *
 * An object that is about to change before its turn has its record copied first, and the copy waits for the object's
 * turn: the records come out in the order of the tables, whatever happens meanwhile, and nothing is copied but what
 * changes.
 *
 * A machine has one struct snap_writer, and its tables are lists of struct snap_item. It calls snap_touch before an
 * object changes, snap_add and snap_remove where one comes and goes, and writes table after table with snap_write. */
#ifndef SYN_NODES_STATE_MACHINE_SNAPSHOT_WRITER_H
#define SYN_NODES_STATE_MACHINE_SNAPSHOT_WRITER_H

#include "utils/buf.h"
#include "utils/list.h"
#include "utils/mutant.h"

/* Where a record stands in the snapshot: compared field by field. */
struct snap_position {
    uint64_t at[3];
};
bool snap_position_before(const struct snap_position *a, const struct snap_position *b);

#define SNAP_ORDER_END (UINT64_C(1) << 56)
struct snap_item {
    struct list link;
    uint64_t order; /* ascends in its table, below SNAP_ORDER_END: this replica's own numbers, or, set behind snap_add,
                       the machine's */
    uint32_t generation; /* number of the newest snapshot that has it, or that began before it came */
    uint16_t priv[2];    /* the machine's: nothing here looks at it */
};

/* A kind of object: `save` appends the body of its record. */
struct snap_table {
    uint8_t rank; /* among the machine's tables, from 1 */
    uint8_t kind; /* of its records */
    void (*save)(const struct snap_item *x, struct buf *out);
};

struct snap_copy;
struct snap_writer {
    bool active;
    uint32_t generation;       /* of the newest snapshot */
    uint64_t skipped_tables;   /* bits of tables, by place, that this snapshot has in another form */
    uint64_t last_order;       /* given to items so far */
    const struct list *next;   /* the item whose turn it is; NULL: the next table's turn begins */
    struct snap_copy **copies; /* owned: a heap by place */
    size_t n_copies, cap_copies;
    uint64_t copied_bytes; /* bytes of their records */
    struct buf out;        /* records in order; out_at: taken so far */
    size_t out_at;
    struct buf scratch;
};

void snap_begin(struct snap_writer *c, uint64_t skipped_tables); /* none is active */
void snap_abort(struct snap_writer *c);                          /* harmless when none is; frees all it holds */

/* x goes to the end of the table; it is not part of an active snapshot. */
void snap_add(struct snap_writer *c, struct list *table, struct snap_item *x);
static inline struct snap_position snap_position_of(const struct snap_table *t, const struct snap_item *x)
{
    return (struct snap_position){{(uint64_t)t->rank << 56 | x->order, 0, 0}};
}
/* x is about to change. An item of a list within another one has a place of its own. */
void snap_copy_at(struct snap_writer *c, const struct snap_table *t, struct snap_item *x,
                  struct snap_position position);
static inline bool snap_needs_copy(const struct snap_writer *c, uint32_t generation)
{
    return c->active && generation != c->generation;
}
static inline void snap_touch(struct snap_writer *c, const struct snap_table *t, struct snap_item *x)
{
    if (snap_needs_copy(c, x->generation)) {
        snap_copy_at(c, t, x, snap_position_of(t, x));
    }
}
/* x is about to go; it is taken out of its table, and may be added to another one. */
void snap_remove(struct snap_writer *c, const struct snap_table *t, struct snap_item *x);

/* Writes items of the table until `max` bytes wait to be taken or it has looked at some thousands. True: the table is
 * complete. */
bool snap_write(struct snap_writer *c, const struct snap_table *t, const struct list *table, size_t max);
/* The turn has come to x, which has this place. False: what comes before it fills the step. */
bool snap_write_at(struct snap_writer *c, const struct snap_table *t, struct snap_item *x,
                   struct snap_position position, size_t max);
/* Everything is written: nothing is copied any more. */
void snap_end(struct snap_writer *c);
/* Moves at most max bytes of what was written to out. True: nothing is left, after snap_end. */
bool snap_drain(struct snap_writer *c, size_t max, struct buf *out);
static inline bool snap_output_full(const struct snap_writer *c, size_t max)
{
    return c->out.len - c->out_at >= max && !MUTANT("SNAPSHOT_STEP");
}

/* For records that are no items of a list. The record is written to snap_scratch, which is empty, and then waits for
 * its turn; */
struct buf *snap_scratch(struct snap_writer *c);
void snap_defer_scratch(struct snap_writer *c, struct snap_position position);
/* the turn has come to this place: what waits for an earlier one is written, and then this is true; false: max bytes
 * wait to be taken. */
bool snap_advance_to(struct snap_writer *c, struct snap_position position, size_t max);

#endif
