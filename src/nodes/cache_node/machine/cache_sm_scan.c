/* Lists the keys of a group's store page by page (cache_sm_store.h).
 *
 * The size of the hash table and the order within a bucket differ between replicas. A scan therefore goes through the
 * "slots" of an imaginary table whose size follows from the number of cells, and sorts each slot by name. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/cache_node/machine/cache_sm_measure.h"
#include "nodes/replicated/cluster_features.h"
#include "utils/array.h"

#include <stdlib.h>

enum {
    SLOT_CELLS = 4, /* On average a slot has at least this many cells, and fewer than twice as many. */
    /* A page ends after this many steps beyond its count, even if it has met only expired keys or other databases. */
    SKIPPED_MAX = 10000,
    PAGE_BYTES = 1024 * 1024,
};

/* The cells of a slot that are alive and belong to the scan's database. */
struct slot_cells {
    struct store_scan *scan;
    uint64_t key_time_ms;
    struct cell **cells;
    uint32_t n, cap;
};

static void add_to_slot(void *arg, struct cell *c)
{
    struct slot_cells *slot = arg;
    *array_push(slot->cells, slot->n, slot->cap) = c;
}

static void collect(void *arg, struct cell *c)
{
    struct slot_cells *slot = arg;
    uint32_t database = slot->scan->database;
    slot->scan->steps++;
    if (cell_lives(c, slot->key_time_ms) && (database == DATABASES || database_of(cell_key(c)) == database)) {
        add_to_slot(slot, c);
    }
}

static int by_name(const void *a, const void *b)
{
    slice_t x = cell_key(*(struct cell *const *)a), y = cell_key(*(struct cell *const *)b);
    return x.len != y.len ? (x.len < y.len ? -1 : 1) : memcmp(x.ptr, y.ptr, x.len);
}

static void sort_slot(struct slot_cells *slot)
{
    if (slot->n > 1) {
        qsort((void *)slot->cells, slot->n, sizeof *slot->cells, by_name);
    }
}

static uint64_t slot_mask(uint64_t cells)
{
    uint64_t mask = 0;
    while ((mask + 1) * 2 * SLOT_CELLS <= cells) {
        mask = mask * 2 + 1;
    }
    return mask;
}

void sm_each_in_order(struct cache_sm *m, struct cache_table *t, void (*visit)(struct cache_sm *, const struct cell *))
{
    struct slot_cells slot = {0};
    uint64_t cursor = 0, mask = slot_mask(t->count);
    do {
        cursor = table_walk_slot(t, cursor, mask, add_to_slot, &slot);
        for (sort_slot(&slot); slot.n > 0;) {
            visit(m, slot.cells[--slot.n]);
        }
    } while (cursor != 0);
    free((void *)slot.cells);
}

void cache_sm_scan(const struct cache_sm *m, uint64_t now_ms, struct store_scan *scan)
{
    struct slot_cells slot = {.scan = scan, .key_time_ms = now_ms + m->downtime_ms};
    uint64_t covered = 0;
    size_t start = scan->keys->len;
    scan->found = 0;
    scan->steps = 0;
    if (scan->database < DATABASES && cache_sm_database(m, scan->database).keys == 0) {
        scan->cursor = 0;
        return;
    }
    /* Older cluster versions count the cells of all databases, for both the slots and the steps. */
    bool is_alone = scan->database < DATABASES && m->cluster_version >= FEATURE_DATABASE_TABLES;
    uint32_t first = is_alone ? scan->database : 0, end = is_alone ? first + 1 : m->tables.used;
    uint64_t mask = slot_mask(is_alone ? m->tables.of[first]->count : tables_count(&m->tables));
    do {
        uint64_t cursor = scan->cursor;
        slot.n = 0;
        for (uint32_t i = first; i < end; i++) {
            scan->cursor = table_walk_slot(m->tables.of[i], cursor, mask, collect, &slot);
        }
        scan->steps++;
        covered += slot.n;
        sort_slot(&slot);
        for (uint32_t i = 0; i < slot.n; i++) {
            const struct cell *c = slot.cells[i];
            if (scan->types >> c->type & 1) {
                buf_put_bytes(scan->keys, cell_key(c));
                scan->found++;
            }
        }
    } while (scan->cursor != 0 && covered < scan->count && scan->steps - covered < SKIPPED_MAX &&
             scan->keys->len - start < PAGE_BYTES);
    free((void *)slot.cells);
}

struct measuring {
    const struct cache_sm *m;
    uint64_t key_time_ms;
    cache_measure_fn visit;
    void *arg;
};

static void measure_cell(void *arg, struct cell *c)
{
    const struct measuring *x = arg;
    if (!cell_lives(c, x->key_time_ms)) {
        return;
    }
    struct cache_item item = cell_item(c);
    struct cache_large_ref large;
    uint64_t bytes = cell_cost(c);
    if (item.type >= CACHE_TYPE_LIST) {
        bytes += cache_sm_collection_bytes(x->m, item.value);
    } else if (item.large && cache_get_large_ref(item.value, &large)) {
        bytes += large.bytes;
    }
    x->visit(x->arg, cell_key(c), &item, bytes);
}

uint64_t cache_sm_measure(struct cache_sm *m, uint64_t cursor, uint64_t now_ms, cache_measure_fn visit, void *arg)
{
    struct measuring x = {m, now_ms + m->downtime_ms, visit, arg};
    return tables_walk(&m->tables, cursor, measure_cell, &x);
}
