/* Compares a row table with an array of flags, while snapshots of it are written in steps. */
#include "nodes/queue_node/machine/row_table.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <string.h>

enum { KEYS = 3000, STEPS = 60000, SEEDS = 6 };

struct row {
    uint64_t key, value;
};

struct stored_table {
    struct snap_writer writer;
    struct row_store store;
    struct row_table table;
};

static void open_table(struct stored_table *t)
{
    *t = (struct stored_table){.store = {.writer = &t->writer, .snap = {1, 1, row_block_save}},
                               .table = {.store = &t->store, .row_bytes = sizeof(struct row)}};
    list_init(&t->store.blocks);
}

static bool load_block(void *table, uint8_t kind, slice_t body)
{
    struct reader r = reader_of(body);
    return row_block_read_name(&r).kind == 0 && kind == 1 && row_block_load(table, &r);
}

/* `values` has 0 for a key without a row. */
static void check_equal(const struct row_table *t, const uint64_t *values)
{
    uint64_t count = 0;
    const struct row *before = NULL;
    for (uint64_t key = 0; key < KEYS; key++) {
        const struct row *row = rows_find(t, key), *next = rows_from(t, key);
        syn_assert((row != NULL ? row->value : 0) == values[key]);
        syn_assert(row != NULL ? next == row : next == rows_from(t, key + 1));
        before = row != NULL ? row : before;
        count += row != NULL;
        syn_assert(rows_up_to(t, key) == before && rows_count(t, 0, key) == count);
        syn_assert(rows_count(t, key + 1, UINT64_MAX) == t->count - count);
    }
}

static void check_snapshot(slice_t bytes, const uint64_t *values)
{
    struct stored_table copy;
    struct record_reader in = {0};
    open_table(&copy);
    syn_assert(record_reader_feed(&in, bytes, load_block, &copy.table));
    check_equal(&copy.table, values);
    syn_assert(bytes.len == 0 || !record_reader_feed(&in, bytes, load_block, &copy.table)); /* Its rows exist. */
    record_reader_fini(&in);
    rows_clear(&copy.table);
}

static void run(uint64_t seed)
{
    static uint64_t values[KEYS], at_snapshot[KEYS];
    struct stored_table t;
    struct buf snapshot = {0};
    memset(values, 0, sizeof values);
    open_table(&t);
    for (uint64_t step = 1; step <= STEPS; step++) {
        uint64_t random = hash_u64(seed << 32 | step);
        uint64_t key = (seed % 2 == 0 ? random : step / 2 + random % 50) % KEYS; /* Odd seeds have rising keys. */
        bool is_growing = step / 6000 % 2 == 0;
        if ((random >> 32) % 16 == 0 ? is_growing : !is_growing) {
            rows_remove(&t.table, key);
            values[key] = 0;
        } else if (values[key] == 0) {
            rows_add(&t.table, &(struct row){key, values[key] = step});
        } else {
            ((struct row *)rows_change(&t.table, key))->value = values[key] = step;
        }
        if (step % 1500 == 1) {
            check_equal(&t.table, values);
            memcpy(at_snapshot, values, sizeof values);
            snap_begin(&t.writer);
        } else if (t.writer.active && step % 8 == 0) {
            if (snap_write(&t.writer, &t.store.snap, &t.store.blocks, 1)) {
                snap_end(&t.writer);
            }
            if (snap_drain(&t.writer, SIZE_MAX, &snapshot)) {
                check_snapshot(buf_slice(&snapshot), at_snapshot);
                buf_clear(&snapshot);
            }
        }
    }
    rows_clear(&t.table);
    syn_assert(list_empty(&t.store.blocks));
    buf_fini(&snapshot);
}

int main(void)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        run(seed);
    }
    return 0;
}
