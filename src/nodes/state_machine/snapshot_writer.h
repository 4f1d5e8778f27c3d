/* Writes a point-in-time snapshot of a state machine's tables in bounded steps, while the tables keep changing
 * (docs/internals/snapshots.md).
 *
 * The technique is copy-on-write. If an object is about to change before the writer has reached it, its record is
 * encoded first, and that copy is held until the writer reaches the object's position. The records therefore come out
 * in table order whatever happens in between, and only objects that change are copied.
 *
 * A machine has one struct snap_writer, and its tables are lists of struct snap_item. It calls snap_touch before it
 * changes an object, inserts and removes objects with snap_add and snap_remove, and writes one table after another with
 * snap_write. */
#ifndef SYN_NODES_STATE_MACHINE_SNAPSHOT_WRITER_H
#define SYN_NODES_STATE_MACHINE_SNAPSHOT_WRITER_H

#include "utils/buf.h"
#include "utils/list.h"
#include "utils/mutant.h"

/* The sort key that decides where a record appears in the snapshot. The three numbers are compared in order. at[0]
 * holds the table's rank in its top 8 bits, and the order of a top-level item (snap_item.order) below them. at[1] and
 * at[2] are 0 for such an item. A machine can use them to order further records, such as those nested in the item. */
struct snap_position {
    uint64_t at[3];
};
/* Returns true if position `a` comes before position `b`. */
bool snap_position_before(const struct snap_position *a, const struct snap_position *b);

/* The exclusive upper limit of snap_item.order. In snap_position.at[0], the higher bits hold the table's rank. */
#define SNAP_ORDER_END (UINT64_C(1) << 56)
/* The header that each object of a table embeds. */
struct snap_item {
    struct list link;
    /* The item's sort key, which must ascend along its table and stay below SNAP_ORDER_END. snap_add assigns a number
     * that is local to this replica, and the machine may overwrite it afterwards. */
    uint64_t order;
    /* The number of the newest snapshot (snap_writer.generation) that need not write this item, because it has already
     * written or copied the item, or began before the item was added. */
    uint32_t generation;
    uint16_t priv[2]; /* free for the machine's own use */
};

/* Describes one table of a machine. `save` appends the body of an item's record. */
struct snap_table {
    uint8_t rank; /* the table's place among the snapshot's tables, counted from 1 */
    uint8_t kind; /* the kind of its records */
    void (*save)(const struct snap_item *x, struct buf *out);
};

struct snap_copy;
/* The snapshot state of one machine. A zeroed struct is ready for use. */
struct snap_writer {
    bool active;
    uint32_t generation;     /* the number of the newest snapshot */
    uint64_t last_order;     /* the last snap_item.order that was assigned */
    const struct list *next; /* the next item to write; NULL between tables */
    /* Copies of the records that changed before the snapshot had written them. The writer owns them, and keeps them in
     * a heap in the order in which they belong in the snapshot. */
    struct snap_copy **copies;
    uint32_t n_copies, cap_copies;
    uint64_t copied_bytes; /* the total size of the records in `copies` */
    struct buf out;        /* finished records; snap_drain has taken the first out_at bytes */
    size_t out_at;
    struct buf scratch;
};

/* Starts a snapshot. No other snapshot may be active. */
void snap_begin(struct snap_writer *writer);
/* Abandons the active snapshot, if there is one, and frees all of the writer's memory. */
void snap_abort(struct snap_writer *writer);

/* Appends `x` to a table. A snapshot that is already active does not include it. */
void snap_add(struct snap_writer *writer, struct list *table, struct snap_item *x);
/* Returns the position of an item of a top-level table. */
static inline struct snap_position snap_position_of(const struct snap_table *t, const struct snap_item *x)
{
    return (struct snap_position){{(uint64_t)t->rank << 56 | x->order, 0, 0}};
}
/* Copies the record of `x`, which is about to change, for output at `position`. Requires snap_needs_copy. Items of a
 * list nested in another object use this instead of snap_touch, because the machine computes their positions. */
void snap_copy_at(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x,
                  struct snap_position position);
/* Returns true if the active snapshot has yet to write or copy an object with this generation. */
static inline bool snap_needs_copy(const struct snap_writer *writer, uint32_t generation)
{
    return writer->active && generation != writer->generation;
}
/* Copies the record of `x` if the active snapshot still needs it. Must be called before `x` changes. */
static inline void snap_touch(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x)
{
    if (snap_needs_copy(writer, x->generation)) {
        snap_copy_at(writer, t, x, snap_position_of(t, x));
    }
}
/* Removes `x` from its table, after copying it if necessary. It may then be freed or added to another table. */
void snap_remove(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x);

/* Writes the table's next items to the writer's output buffer, until that holds `max` bytes for snap_drain or a few
 * thousand items have been visited. Returns true if the table is complete; otherwise the caller must call it again. */
bool snap_write(struct snap_writer *writer, const struct snap_table *t, const struct list *table, size_t max);
/* Writes the copied records that precede `position`, and then `x` unless the snapshot does not need it any more.
 * Returns false without writing `x` if the output buffer reached `max` bytes first; the caller must then call it
 * again. */
bool snap_write_at(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x,
                   struct snap_position position, size_t max);
/* Ends the snapshot after its last table has been written. Output may remain for snap_drain. */
void snap_end(struct snap_writer *writer);
/* Moves at most `max` bytes of output to `out`. Returns true if snap_end has been called and no output is left. */
bool snap_drain(struct snap_writer *writer, size_t max, struct buf *out);
/* Returns true if at least `max` bytes are waiting to be drained. */
static inline bool snap_output_full(const struct snap_writer *writer, size_t max)
{
    return writer->out.len - writer->out_at >= max && !MUTANT("SNAPSHOT_STEP");
}

/* Returns an empty buffer in which to encode the copy of a record that is not a list item. */
struct buf *snap_scratch(struct snap_writer *writer);
/* Holds the record in the snap_scratch buffer until the writer reaches `position`. */
void snap_defer_scratch(struct snap_writer *writer, struct snap_position position);
/* Writes the copied records that precede `position`. Returns false if it had to stop because the output buffer holds
 * `max` bytes. */
bool snap_advance_to(struct snap_writer *writer, struct snap_position position, size_t max);

#endif
