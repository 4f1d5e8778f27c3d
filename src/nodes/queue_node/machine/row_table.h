/* A compact sorted table, for what the partition machine keeps about millions of messages.
 *
 * A row is a struct of u64 members, and the first is its unique key. Rows are stored in blocks of up to 64, so a row
 * costs little more than its own size. The blocks of a stored table are the items of a snapshot, and each is copied
 * just before it changes (state_machine/snapshot_writer.h). Their boundaries depend only on the table's history, and a
 * snapshot restores them, so all replicas write the same bytes.
 *
 * A pointer to a row is valid until its table changes. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_ROW_TABLE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_ROW_TABLE_H

#include "nodes/state_machine/snapshot_writer.h"

/* The blocks of all stored tables of a machine, in the order of creation. */
struct row_store {
    struct list blocks;
    struct snap_writer *writer;
    struct snap_table snap; /* Its `save` must be row_block_save(). */
};

/* What a table is called in a snapshot. */
struct row_table_name {
    uint64_t topic;
    uint32_t partition;
    uint8_t kind;
};

struct row_block;
struct row_table {
    struct row_store *store; /* NULL for an index, which its owner rebuilds after loading a snapshot */
    struct row_block **blocks;
    uint32_t n_blocks, cap_blocks;
    uint64_t count; /* of rows */
    struct row_table_name name;
    uint32_t row_bytes;
};

/* Frees all rows. The table stays usable. */
void rows_clear(struct row_table *t);

/* These return the row with a key, the first row with at least that key, and the last with at most that key. They
 * return NULL if there is none. */
const void *rows_find(const struct row_table *t, uint64_t key);
const void *rows_from(const struct row_table *t, uint64_t key);
const void *rows_up_to(const struct row_table *t, uint64_t key);

/* Returns the number of rows whose keys are in [from, to]. */
uint64_t rows_count(const struct row_table *t, uint64_t from, uint64_t to);

/* Adds a copy of a row, whose key must be new. The row must not be in the table's own memory. */
void rows_add(struct row_table *t, const void *row);

/* Returns an existing row so that it can be changed. Its key may change too, as long as the order stays. */
void *rows_change(struct row_table *t, uint64_t key);

/* Removes the row with a key, if there is one. */
void rows_remove(struct row_table *t, uint64_t key);

/* Iterates over all rows in order. The body must not change the table, and no key may be UINT64_MAX. */
#define rows_each(type, row, t)                                                                                        \
    for (const type *row = rows_from(t, 0); row != NULL; row = rows_from(t, *(const uint64_t *)row + 1))

/* Appends the body of a block's record: the name of its table, and then its rows. */
void row_block_save(const struct snap_item *item, struct buf *out);

/* These read such a record in two steps, between which the caller finds the table. The second returns false if the
 * record is malformed, or does not fit between the table's other blocks. */
struct row_table_name row_block_read_name(struct reader *r);
bool row_block_load(struct row_table *t, struct reader *r);

#endif
