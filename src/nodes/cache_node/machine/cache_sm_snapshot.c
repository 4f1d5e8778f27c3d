/* Snapshots of the cache's memory without stopping it, and restoring one (docs/internals/snapshots.md, state_machine/snapshot_writer.h).
 *
 * Cells have no list: they are written in the order of a cursor that stays good while the table changes, which is that of their keys' hashes, alike on all
 * replicas. One that changes or goes before its turn is copied first, as it was; beyond COPIES_BYTES of such copies it is written at once, out of
 * its order, which restoring does not mind: a snapshot of many gigabytes under heavy writes must not hold the half of them twice. Where replicas may lie it must,
 * because they compare the bytes.
 *
 * A snapshot records which strings are detached, because their digests are computed differently. The key-value
 * store's main records are these, in the order of writing:
 *
 * - HEAD: index, log time, digests, counters, and the lease holders, with their limits if any lease is short.
 * - BOUND: the memory limit, if it is not the initial one.
 * - ORDER: the secret that keys are hashed with, if there is one.
 * - VOTES: under PBFT: the members' votes on the memory limit.
 * - SCRIPT_ACCOUNT: the scripts' work budget, if any of it was used.
 * - CHANGES: from cluster version 6 on: when keys last changed, by hash.
 * - FLOORS: from cluster version 8 on: the fencing floors, for each database that has any.
 * - FLUSHED: for each database whose table a large FLUSHDB has replaced: u8 database, and the u64 index of the last
 *   such entry, which is the lowest version of its absent keys.
 * - OVERDRAFT: for each database with an overdraft: u8 row x 16 + database, and a u64. In row 6, that is 1 plus the
 *   size from which the overdraft counts. Rows 0 to 5 serve cluster version 11.
 * - GRAVES: the highest version among the tombstones that were discarded.
 * - COLLECTIONS, COLLECTION, ELEMENTS: large collections, each followed by its elements.
 * - LARGE, PART: large values, each followed by its parts.
 * - deduplication records: recent replies.
 * - GRAVE: tombstones with the versions of deleted keys, oldest first.
 * - FILL: fill leases (`CACHE.LEASE`).
 * - STALE: the last values of filled keys that are gone.
 * - CELL (four kinds): the keys, in the order of `SCAN`: ascending by hash, with its bits reversed. The kinds are
 *   plain, filled, typed and detached.
 * - END: the number of keys.
 *
 * The key of a large collection has only the ID of its tree. The trees have these kinds of record, which may come
 * before or after that key:
 *
 * - 22: u64 highest ID so far, u64 digest of all indexed collections; absent if no ID has been used.
 * - 23: u64 ID, u8 type (0 list, 1 set, 2 hash, 3 sorted set), u64 hash key, u64 index of the last expiry of fields.
 * - 24: the next elements of that collection.
 *
 * Large values precede the keys, first those being uploaded, then those that keys refer to, and then the rest. Each
 * has a LARGE record (u64 origin, u64 number, u8 list, u64 time at which it is dropped), followed by its PART
 * records (u64 offset, bytes). A snapshot in progress keeps the values that it has yet to write. */
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/legacy/replay/cache_sm_entries.h"

#include "utils/array.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { WALKS_PER_STEP = 1024, COPIES_BYTES = 64 * 1024 * 1024 };
enum { CELL_VALUE_BYTES_MAX = (1 << 28) - 1 /* the most that cell.value_len can hold */ };

static void forget_mark(void *arg, struct cell *c)
{
    c->saved = *(const uint16_t *)arg & (uint32_t)CELL_SAVED;
}

static void write_head(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    size_t at = record_begin(out, REC_HEAD);
    const uint64_t fields[] = {m->index, m->now_ms, m->history, sm_cells_sum(m), m->graves.sum, m->stats.expired, m->stats.flushes_refused};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    buf_put_u32(out, m->n_holders);
    bool has_limits = false; /* Never true below FEATURE_ENGINE, whose snapshots end with the holders. */
    for (uint32_t i = 0; i < m->n_holders; i++) {
        buf_put_u32(out, m->holders[i]);
        has_limits |= m->holder_lease_ms[i] != 0;
    }
    for (uint32_t i = 0; has_limits && i < m->n_holders; i++) {
        buf_put_u32(out, m->holder_lease_ms[i]);
    }
    record_end(out, at);
    if (m->bound != m->opt.memory_bytes || m->node.limit != 0) { /* what a new memory begins with is left out */
        at = record_begin(out, REC_BOUND);
        buf_put_u64(out, m->bound);
        node_memory_put(out, &m->node);
        record_end(out, at);
    }
    if (m->order != m->opt.hash_key) {
        at = record_begin(out, REC_ORDER);
        buf_put_u64(out, m->order);
        record_end(out, at);
    }
    sm_votes_save(m);
    scripts_account_save(m);
    sm_changes_save(m);
    sm_floors_save(m);
    sm_flushes_save(m);
    sm_overdrafts_save(m);
    at = record_begin(out, REC_GRAVES);
    buf_put_u64(out, m->graves.forgotten);
    buf_put_u32(out, 0); /* The graves follow as records of their own. */
    record_end(out, at);
}

static void save_cell(struct cache_sm *m, struct cell *c, struct buf *out)
{
    struct cache_item item = cell_item(c);
    c->saved = m->snap.number & (uint32_t)CELL_SAVED;
    size_t at = record_begin(out, c->detached ? REC_CELL_DETACHED : c->type != 0 ? REC_CELL_TYPED : c->key_bits & CELL_FILLED ? REC_CELL_FILLED : REC_CELL);
    if (c->type != 0) {
        buf_put_u8(out, c->type);
    }
    if (c->detached) {
        buf_put_u8(out, (c->key_bits & CELL_FILLED) != 0);
    }
    buf_put_bytes(out, cell_key(c));
    buf_put_u64(out, c->version);
    cache_put_item(out, &item);
    record_end(out, at);
}

/* Two keys that share an order are told apart by another hash. */
static struct snap_position place_of(const struct cache_sm *m, const struct cell *c)
{
    slice_t key = cell_key(c);
    return (struct snap_position){{(uint64_t)AT_CELLS << 56, table_order(m->snap.walk.of[0], key), grave_hash(key)}};
}

void sm_snap_touch(struct cache_sm *m, struct cell *c)
{
    if (!m->snap_writer.active || c->saved == m->snap.number) {
        return;
    }
    if (m->snap_writer.copied_bytes > COPIES_BYTES && m->opt.members == 0) {
        save_cell(m, c, &m->snap_writer.out);
    } else {
        save_cell(m, c, snap_scratch(&m->snap_writer));
        snap_defer_scratch(&m->snap_writer, place_of(m, c));
    }
}

static void collect(void *arg, struct cell *c)
{
    struct cache_sm *m = arg;
    struct cache_snap *s = &m->snap;
    if (c->saved == s->number) {
        return;
    }
    *array_push(s->group, s->n_group, s->cap_group) = (struct placed_cell){place_of(m, c), c};
}

static int by_place(const void *a, const void *b)
{
    const struct placed_cell *x = a, *y = b;
    return snap_position_before(&x->at, &y->at) ? -1 : snap_position_before(&y->at, &x->at);
}

/* The cells at the cursor: a few. */
static void write_group(struct cache_sm *m)
{
    struct cache_snap *s = &m->snap;
    s->n_group = 0;
    s->cursor = tables_walk(&s->walk, s->cursor, collect, m);
    s->walked = s->cursor == 0;
    if (s->n_group > 1) {
        qsort(s->group, s->n_group, sizeof *s->group, by_place);
    }
    for (size_t i = 0; i < s->n_group; i++) {
        snap_advance_to(&m->snap_writer, s->group[i].at, SIZE_MAX);
        save_cell(m, s->group[i].cell, &m->snap_writer.out);
    }
}

static bool write_cells(struct cache_sm *m, size_t max)
{
    for (int i = 0; !m->snap.walked; i++) {
        if (i == WALKS_PER_STEP || snap_output_full(&m->snap_writer, max)) {
            return false;
        }
        write_group(m);
    }
    return snap_advance_to(&m->snap_writer, (struct snap_position){{(uint64_t)AT_END << 56, 0, 0}}, max);
}

/* True: the table is complete. */
static bool write_table(struct cache_sm *m, size_t max)
{
    struct snap_writer *c = &m->snap_writer;
    switch (m->snap.table) {
    case AT_LARGES: return sm_collections_write(m, max) && sm_larges_write(m, max);
    case AT_GRAVES: return snap_write(c, &table_graves, &m->graves.all, max);
    case AT_FILLS: return snap_write(c, &table_fills, &m->fills.all, max);
    case AT_STALES: return snap_write(c, &table_stales, &m->stales.all, max);
    case AT_CELLS: return write_cells(m, max);
    default: return dedup_write(&m->dedup, m->snap.table - AT_ORIGINS, max);
    }
}

void cache_sm_snapshot_begin(struct cache_sm *m)
{
    struct cache_snap *s = &m->snap;
    snap_begin(&m->snap_writer);
    uint16_t before = s->number;
    s->number = (before + 1) & CELL_SAVED;
    if (s->number == s->complete) { /* after 4095 in a row that were given up: marks of the last time round would look like this one's */
        for (uint32_t i = 0; i < DATABASES; i++) {
            table_each(m->tables.of[i], forget_mark, &before);
        }
        s->complete = before;
    }
    sm_larges_snapshot_begin(m);
    s->table = AT_LARGES;
    s->walk = m->tables;
    s->walked = false;
    s->cursor = 0;
    s->count = tables_count(&m->tables);
    write_head(m);
    sm_collections_snapshot_begin(m);
}

bool cache_sm_snapshot_step(struct cache_sm *m, size_t bytes, struct buf *out)
{
    struct snap_writer *c = &m->snap_writer;
    while (c->active && write_table(m, bytes)) {
        if (++m->snap.table == AT_END) {
            size_t at = record_begin(&c->out, REC_END);
            buf_put_u64(&c->out, m->snap.count);
            record_end(&c->out, at);
            snap_end(c);
            sm_larges_snapshot_end(m);
            sm_collections_snapshot_end(m);
            m->snap.complete = m->snap.number;
        }
    }
    return snap_drain(c, bytes, out);
}

void cache_sm_snapshot_abort(struct cache_sm *m)
{
    snap_abort(&m->snap_writer);
    sm_larges_snapshot_end(m);
    sm_collections_snapshot_end(m);
}

void sm_snapshot_fini(struct cache_sm *m)
{
    free(m->snap.group);
    record_reader_fini(&m->restore.in);
}

static bool load_head(struct cache_sm *m, struct reader *r)
{
    uint64_t *fields[] = {&m->index, &m->now_ms, &m->history, &m->restore.expected_sum, &m->restore.expected_graves, &m->stats.expired,
                          &m->stats.flushes_refused};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(r);
    }
    uint32_t n = reader_u32(r);
    bool ok = r->ok && n <= CACHE_HOLDERS_MAX;
    for (uint32_t i = 0; ok && i < n; i++) {
        uint32_t node = reader_u32(r);
        ok = r->ok && (m->n_holders == 0 || m->holders[m->n_holders - 1] < node) && sm_hold(m, node, 0);
    }
    bool has_limits = ok && reader_left(r) > 0;
    for (uint32_t i = 0; has_limits && i < n; i++) {
        m->holder_lease_ms[i] = reader_u32(r);
    }
    return ok && reader_done(r);
}

static bool load_bound(struct cache_sm *m, struct reader *r)
{
    m->bound = reader_u64(r);
    return node_memory_read(r, &m->node);
}

static bool load_order(struct cache_sm *m, struct reader *r)
{
    uint64_t order = reader_u64(r);
    return reader_done(r) && sm_set_order(m, order);
}

static bool load_cell(struct cache_sm *m, struct reader *r, bool filled, uint8_t type, bool detached)
{
    slice_t key = reader_bytes(r);
    uint64_t version = reader_u64(r);
    struct cache_item item;
    if (!cache_get_item(r, &item) || !reader_done(r) || key.len > LIMIT_STORED_KEY_BYTES || version > m->index || (!item.exists && item.guard.len == 0) ||
        (!item.exists && (filled || item.expire_ms != 0)) || sm_cell(m, key) != NULL) {
        return false;
    }
    if (item.value.len > CELL_VALUE_BYTES_MAX || (detached && !sm_may_detach(m, &item)) || type > CACHE_TYPE_MAX || (type != 0 && (!item.exists || item.large)) ||
        (type >= CACHE_TYPE_LIST && !sm_collection_value_restore(m, type, item.value))) {
        return false;
    }
    item.type = type;
    sm_put_restored(m, key, &item, version, detached);
    if (filled) {
        sm_mark_filled(m, sm_cell(m, key));
    }
    return true;
}

static bool load_end(struct cache_sm *m, struct reader *r)
{
    uint64_t count = reader_u64(r);
    m->restore.done = true;
    return reader_done(r) && sm_larges_restored(m) && sm_collections_restored(m) && count == tables_count(&m->tables) && sm_cells_sum(m) == m->restore.expected_sum && m->graves.sum == m->restore.expected_graves &&
           m->guards.floors_sum == m->restore.expected_floors;
}

static bool load_any(void *arg, uint8_t kind, slice_t body)
{
    struct cache_sm *m = arg;
    struct reader r = reader_of(body);
    if (m->restore.done || (kind == REC_HEAD) == m->restore.head) {
        return false;
    }
    switch (kind) {
    case REC_HEAD: m->restore.head = true; return load_head(m, &r);
    case REC_ORIGIN:
    case REC_RECORD:
    case REC_IDEM: return dedup_restore(&m->dedup, kind - REC_ORIGIN, body, m->now_ms);
    case REC_GRAVES: return graves_restore(&m->graves, &r, m->index);
    case REC_CELL: return load_cell(m, &r, false, 0, false);
    case REC_CELL_TYPED: return load_cell(m, &r, false, reader_u8(&r), false);
    case REC_CELL_FILLED: return load_cell(m, &r, true, 0, false);
    case REC_CELL_DETACHED: return load_cell(m, &r, reader_u8(&r) != 0, 0, true);
    case REC_FILLS: return sm_fills_restore(m, &r);
    case REC_BOUND: return load_bound(m, &r);
    case REC_ORDER: return load_order(m, &r);
    case REC_SCRIPT_ACCOUNT: return scripts_account_restore(m, &r);
    case REC_VOTES: return sm_votes_restore(m, &r);
    case REC_CHANGES: return sm_changes_restore(m, &r);
    case REC_FLOORS: return sm_floors_restore(m, &r);
    case REC_FLUSHED: return sm_flush_restore(m, &r);
    case REC_OVERDRAFT: return sm_overdraft_restore(m, &r);
    case REC_GRAVE: return graves_restore_one(&m->graves, &r, m->index) && reader_done(&r);
    case REC_FILL: return sm_fill_restore(m, &r, true) && reader_done(&r);
    case REC_STALE: return sm_stale_restore(m, &r) && reader_done(&r);
    case REC_LARGE: return sm_large_restore(m, &r);
    case REC_PART: return sm_part_restore(m, &r);
    case REC_COLLECTIONS:
    case REC_COLLECTION:
    case REC_ELEMENTS: return sm_collections_restore(m, kind, &r);
    case REC_END: return load_end(m, &r);
    default: return false;
    }
}

bool cache_sm_restore_piece(struct cache_sm *m, slice_t piece)
{
    return record_reader_feed(&m->restore.in, piece, load_any, m);
}

bool cache_sm_restore_end(const struct cache_sm *m)
{
    return m->restore.done && record_reader_done(&m->restore.in);
}

bool cache_sm_is_ahead(const struct cache_sm *m, uint64_t index, uint64_t key_ms)
{
    return m->index > index || m->now_ms > key_ms;
}
