/* Memory behind the cache: its life, how a key's item changes, holders, looking, digest. See cache_sm.h, docs/internals/cache.md.
 *
 * Invariants: K12 nothing here depends on a clock, an address, a hash key or a table's order. MC8 a key's version never falls.
 * M1: sum, bytes and keys are those of the cells in the table; the heap has those with an expiry. cache_sm_check looks. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/cache_node/machine/directory_cost.h"
#include "nodes/replicated/cluster_features.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

void cache_out_init(struct cache_out *o)
{
    *o = (struct cache_out){0};
}

void cache_out_clear(struct cache_out *o)
{
    buf_clear(&o->replies);
    o->n_results = 0;
    o->n_touched = 0;
}

void cache_out_fini(struct cache_out *o)
{
    buf_fini(&o->replies);
    free(o->results);
    free(o->touched);
    *o = (struct cache_out){0};
}

struct cache_sm *cache_sm_new(const struct cache_sm_options *o)
{
    struct cache_sm *m = xcalloc(1, sizeof *m);
    m->opt = *o;
    m->bound = o->memory_bytes;
    m->order = o->hash_key;
    m->tables.used = 1;
    for (uint32_t i = 0; i < DATABASES; i++) {
        sm_database_init(m, i);
    }
    graves_init(&m->graves, &m->snap_writer, o->own_key);
    dedup_init(&m->dedup, o->own_key, o->dedup_ms, o->dedup_count);
    m->dedup.bounds = o->bounds;
    dedup_join(&m->dedup, &m->snap_writer, AT_ORIGINS, REC_ORIGIN);
    sm_fills_init(m);
    sm_larges_init(m);
    sm_collections_init(m);
    sm_votes_init(m);
    map_init(&m->guards.by_cell);
    return m;
}

void cache_sm_free(struct cache_sm *m)
{
    cache_sm_snapshot_abort(m);
    sm_databases_fini(m);
    sm_fills_fini(m);
    sm_larges_fini(m);
    sm_collections_fini(m);
    sm_guards_clear(m);
    graves_fini(&m->graves);
    dedup_fini(&m->dedup);
    sm_snapshot_fini(m);
    buf_fini(&m->change.value);
    buf_fini(&m->names);
    free(m->changes);
    free(m);
}

struct cell *sm_cell(const struct cache_sm *m, slice_t key)
{
    struct cell **at = table_find(sm_table(m, key), key);
    return at != NULL ? *at : NULL;
}

uint64_t sm_version(const struct cache_sm *m, slice_t key, const struct cell *c)
{
    if (c != NULL) {
        return c->version;
    }
    uint64_t deleted = graves_version(&m->graves, grave_hash(key)), flushed = m->flushed_index[database_of(key)];
    return deleted > flushed ? deleted : flushed;
}

struct cache_database cache_sm_database(const struct cache_sm *m, uint32_t database)
{
    return (struct cache_database){m->databases[database].keys, m->databases[database].due.n};
}

uint64_t sm_cells_sum(const struct cache_sm *m)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < m->tables.used; i++) {
        sum += m->databases[i].sum;
    }
    return sum;
}

/* by: 1, or -1 */
static void count(struct cache_sm *m, struct stored_database *db, const struct cell *c, uint64_t by)
{
    uint64_t bytes = cell_cost(c) * by, keys = c->key_bits & CELL_EXISTS ? by : 0, key_bytes = keys * (c->key_bits & CELL_KEY);
    m->stats.bytes += bytes;
    m->stats.keys += keys;
    m->key_bytes += key_bytes;
    db->bytes += bytes;
    db->keys += keys;
    db->key_bytes += key_bytes;
}

static bool is_linked(const struct cell *c)
{
    return c->key_bits & (CELL_GUARD | CELL_LARGE) || (c->type != 0 && (c->type < CACHE_TYPE_LIST || collection_is_handle(cell_value(c))));
}

static void drop(struct cache_sm *m, struct stored_database *db, struct cell *c, slice_t key, uint64_t version)
{
    graves_add(&m->graves, grave_hash(key), version);
    if (c == NULL) {
        return;
    }
    if (c->key_bits & CELL_DUE) {
        due_remove(&db->due, c);
    }
    table_remove(sm_table(m, key), c);
    cell_free(c);
}

/* The simulator lowers BOUND_STRING_BYTES, and thereby gets detached strings of a few bytes. */
bool sm_may_detach(const struct cache_sm *m, const struct cache_item *item)
{
    return item->exists && item->type == 0 && !item->large &&
           (item->value.len > STORE_ATTACHED_BYTES_MAX || item->value.len > bound_of(m->larges.bounds, BOUND_STRING_BYTES) / 4);
}

static struct cell *create(const struct cache_sm *m, slice_t key, const struct cache_item *item, bool detached)
{
    return cell_new(key, item, !detached ? NULL : m->sharing ? string_block_hold(item->value.ptr) : string_block_new(item->value));
}

/* The cell with the item, in place or as another cell in the same place. */
static struct cell *rewrite(struct cache_sm *m, struct stored_database *db, struct cell *c, slice_t key, const struct cache_item *item, bool in_place, bool detached)
{
    uint64_t expire_ms = item->exists ? item->expire_ms : 0;
    bool moves = cell_expire_ms(c) != expire_ms;
    if (moves && (c->key_bits & CELL_DUE)) {
        due_remove(&db->due, c);
    }
    struct cell *now = c;
    if (in_place) {
        cell_write(c, item);
    } else {
        now = create(m, key, item, detached);
        *table_find(sm_table(m, key), key) = now;
        if (!moves && expire_ms != 0) {
            due_replace(&db->due, c, now);
        }
        cell_free(c);
    }
    if (moves && expire_ms != 0) {
        due_add(&db->due, now);
        m->expiries_added++;
    }
    return now;
}

void sm_exchange_references(struct cache_sm *m, const struct cell *c, const struct cache_item *item)
{
    struct cache_large_ref had;
    bool leaves = c != NULL && c->key_bits & CELL_LARGE && cache_get_large_ref(cell_value(c), &had);
    if (c != NULL && c->type != 0 && !m->moving && !(item->exists && item->type == c->type && slice_eq(item->value, cell_value(c)))) {
        if (c->type >= CACHE_TYPE_LIST) {
            sm_collection_release(m, cell_value(c));
        } else {
            m->opt.release(m->opt.other_arg, c->type, cell_value(c));
        }
    }
    if (item->exists && item->large) {
        sm_large_ref(m, item->value);
    }
    if (leaves) {
        sm_large_unref(m, &had);
    }
}

/* Returns the length of the item's value if that is stored in parts, and otherwise 0. */
static uint64_t large_bytes(struct cache_item item)
{
    struct cache_large_ref ref;
    return item.exists && item.large && cache_get_large_ref(item.value, &ref) ? ref.bytes : 0;
}

static struct cell *put(struct cache_sm *m, struct cell *c, slice_t key, const struct cache_item *item, uint64_t version, bool detached)
{
    bool filled = c != NULL && c->key_bits & CELL_FILLED;
    /* The counts of keys and bytes stay as they are if the cell is overwritten in place. */
    bool in_place = c != NULL && cell_fits(c, item) && c->detached == detached && (!m->sharing || item->value.ptr == cell_value(c).ptr);
    uint64_t key_digest = cell_key_digest(key);
    uint32_t database = database_of(key);
    struct stored_database *db = &m->databases[database];
    bool is_indexed = c != NULL && is_linked(c);
    m->puts++;
    if (item->large || (c != NULL && (c->type != 0 || c->key_bits & CELL_LARGE))) {
        db->large_bytes += (item->large ? large_bytes(*item) : 0) - (c != NULL && c->key_bits & CELL_LARGE ? large_bytes(cell_item(c)) : 0);
        sm_exchange_references(m, c, item);
    }
    if (m->fills.n > 0 && version == m->index) {
        cache_sm_end_fill(m, key); /* F2; a key that is due keeps its version, and whoever fills it */
    }
    if (c != NULL) {
        syn_assert(version >= c->version); /* MC8 */
        if (m->snap_writer.active) {
            sm_snap_touch(m, c);
        }
        db->sum -= cell_hash(c, key_digest);
        if (!in_place) {
            count(m, db, c, UINT64_MAX);
        }
        if (is_indexed && !in_place) {
            table_remove(&db->linked, c);
            is_indexed = false;
        }
        if (!(c->key_bits & CELL_EXISTS)) {
            sm_guard_unlink(m, c);
        }
        if (filled && !item->exists) {
            sm_stale_keep(m, c);
        }
    }
    if (m->stales.n > 0 && item->exists) {
        sm_stale_drop(m, key); /* F4 */
    }
    if (!item->exists && item->guard.len == 0) {
        drop(m, db, c, key, version);
        return NULL;
    }
    if (c != NULL) {
        c = rewrite(m, db, c, key, item, in_place, detached);
    } else {
        c = create(m, key, item, detached);
        table_insert(m->tables.of[database], c);
        m->tables.used = database < m->tables.used ? m->tables.used : database + 1;
        if (c->key_bits & CELL_DUE) {
            due_add(&db->due, c);
            m->expiries_added++;
        }
    }
    c->key_bits = CELL_BITS & (uint32_t)((c->key_bits & ~CELL_FILLED) | (filled && item->exists && item->type == 0 ? CELL_FILLED : 0));
    c->version = version;
    c->saved = m->snap.number & (uint32_t)CELL_SAVED;
    db->sum += cell_hash(c, key_digest);
    if (!in_place) {
        count(m, db, c, 1);
    }
    if (is_linked(c) != is_indexed) {
        (is_indexed ? table_remove : table_insert)(&db->linked, c);
    }
    if (c->key_bits & CELL_GUARD) {
        sm_guard_stored(m, c);
    }
    if (c->type >= CACHE_TYPE_LIST) {
        sm_collection_stored(m, c);
    }
    return c;
}

struct cell *sm_put(struct cache_sm *m, struct cell *c, slice_t key, const struct cache_item *item, uint64_t version)
{
    return put(m, c, key, item, version, m->cluster_version >= FEATURE_DETACHED_STRINGS && sm_may_detach(m, item));
}

struct cell *sm_put_restored(struct cache_sm *m, slice_t key, const struct cache_item *item, uint64_t version, bool detached)
{
    return put(m, NULL, key, item, version, detached);
}

void sm_mark_filled(struct cache_sm *m, struct cell *c)
{
    syn_assert(c->key_bits & CELL_EXISTS);
    uint64_t key_digest = cell_key_digest(cell_key(c));
    struct stored_database *db = &m->databases[database_of(cell_key(c))];
    db->sum -= cell_hash(c, key_digest);
    c->key_bits |= CELL_FILLED;
    db->sum += cell_hash(c, key_digest);
}

uint64_t cache_sm_bound(const struct cache_sm *m)
{
    return m->bound;
}

/* Of keys there may be more than that already: they stay, and what they take may only become less. */
void sm_set_bound(struct cache_sm *m, uint64_t bytes)
{
    m->bound = bytes;
    sm_stale_fit(m);
    if (m->cluster_version >= FEATURE_ENGINE && m->stales.n > 0) {
        sm_has_room(m, 0, 1); /* Last values give way to the keys of other groups too. */
    }
}

/* Returns the bytes of the objects, such as streams, to which keys hold handles. */
static uint64_t external_bytes(const struct cache_sm *m)
{
    bool has_streams = m->cluster_version >= FEATURE_ENGINE && m->opt.external_bytes != NULL;
    return sm_collections_bytes(m) + (has_streams ? m->opt.external_bytes(m->opt.other_arg) : 0);
}

struct cache_usage cache_sm_usage(const struct cache_sm *m)
{
    struct cache_usage usage = {.bytes = m->stats.bytes + m->fills.bytes + m->larges.bytes + external_bytes(m)};
    if (m->cluster_version >= FEATURE_ENGINE && m->opt.directory_keys > 0) {
        usage.directory_keys = m->stats.keys;
        usage.directory_bytes = m->stats.keys * DIRECTORY_ENTRY_BYTES + m->key_bytes;
    }
    return usage;
}

/* Returns the memory that a leader's directory needs for this many keys, whose names have key_bytes together.
 * Every replica counts it, because each may become the leader, and because all must refuse the same writes.
 * From FEATURE_ENGINE on, the directories are deducted before a group's bound is set (memory_sharing.c). */
static uint64_t directory_cost(const struct cache_sm *m, uint64_t keys, uint64_t key_bytes)
{
    if (m->cluster_version < FEATURE_DIRECTORY_COST || m->cluster_version >= FEATURE_ENGINE || keys == 0) {
        return 0;
    }
    uint64_t entries = m->opt.directory_keys;
    uint64_t cost = keys <= entries ? keys * DIRECTORY_ENTRY_BYTES + key_bytes
                                    : entries * (DIRECTORY_ENTRY_BYTES + key_bytes / keys);
    return m->bound == 0 || cost < m->bound / DIRECTORY_SHARE ? cost : m->bound / DIRECTORY_SHARE;
}

bool sm_has_room(struct cache_sm *m, uint64_t old_cost, uint64_t new_cost)
{
    if (m->bound == 0 || m->has_room || new_cost <= old_cost) {
        return true;
    }
    uint64_t need = m->stats.bytes + external_bytes(m) - old_cost + new_cost, most = m->bound + m->beyond;
    bool adds_key = old_cost == 0;
    need += directory_cost(m, m->stats.keys + adds_key, m->key_bytes + (adds_key ? LIMIT_KEY_BYTES : 0));
    while (need + m->fills.bytes + m->stales.bytes + m->larges.bytes > most && (sm_stale_give_way(m) || sm_large_evict_oldest(m))) {
    }
    return need + m->fills.bytes + m->stales.bytes + m->larges.bytes <= most;
}

/* The cells are freed on another thread (cache_sm_take_cleared), once no snapshot reads them. */
void sm_clear(struct cache_sm *m)
{
    sm_databases_replace(m);
    graves_clear(&m->graves, m->index);
    sm_guards_clear(m);
    sm_fills_fini(m);
    sm_fills_init(m);
    sm_larges_clear(m);
    sm_collections_clear(m);
    if (m->opt.release_all != NULL) {
        m->opt.release_all(m->opt.other_arg);
    }
}

bool cache_sm_wants_order(const struct cache_sm *m)
{
    return m->order == m->opt.hash_key && tables_count(&m->tables) == 0;
}

/* A snapshot that is under way goes on with the table that it began with. Whoever may lie knows the secret in any case, but shall not have it changed again and again. */
bool sm_set_order(struct cache_sm *m, uint64_t order)
{
    bool settled = m->opt.members > 0 && m->order != m->opt.hash_key;
    if (tables_count(&m->tables) > 0 || settled) {
        return false;
    }
    m->order = order;
    sm_databases_replace(m);
    return true;
}

static uint32_t holder_place(const struct cache_sm *m, uint32_t node)
{
    uint32_t i = 0;
    while (i < m->n_holders && m->holders[i] < node) {
        i++;
    }
    return i;
}

bool cache_sm_holds(const struct cache_sm *m, uint32_t node)
{
    uint32_t i = holder_place(m, node);
    return i < m->n_holders && m->holders[i] == node;
}

uint32_t cache_sm_holder_lease_ms(const struct cache_sm *m, uint32_t node)
{
    return cache_sm_holds(m, node) ? m->holder_lease_ms[holder_place(m, node)] : 0;
}

bool sm_hold(struct cache_sm *m, uint32_t node, uint32_t lease_ms)
{
    sm_unhold(m, node);
    if (m->n_holders == CACHE_HOLDERS_MAX) {
        return false;
    }
    uint32_t i = holder_place(m, node);
    memmove(&m->holders[i + 1], &m->holders[i], (m->n_holders - i) * sizeof m->holders[0]);
    memmove(&m->holder_lease_ms[i + 1], &m->holder_lease_ms[i], (m->n_holders - i) * sizeof m->holder_lease_ms[0]);
    m->holders[i] = node;
    m->holder_lease_ms[i] = lease_ms;
    m->n_holders++;
    return true;
}

void sm_unhold(struct cache_sm *m, uint32_t node)
{
    if (cache_sm_holds(m, node)) {
        uint32_t i = holder_place(m, node);
        m->n_holders--;
        memmove(&m->holders[i], &m->holders[i + 1], (m->n_holders - i) * sizeof m->holders[0]);
        memmove(&m->holder_lease_ms[i], &m->holder_lease_ms[i + 1], (m->n_holders - i) * sizeof m->holder_lease_ms[0]);
    }
}

uint32_t cache_sm_holders(const struct cache_sm *m, uint32_t *out)
{
    memcpy(out, m->holders, m->n_holders * sizeof *out);
    return m->n_holders;
}

void cache_sm_set_downtime(struct cache_sm *m, uint64_t downtime_ms)
{
    m->downtime_ms = downtime_ms;
}

const char *sm_other_type(const struct cache_sm *m, slice_t key)
{
    return m->opt.other_type != NULL ? m->opt.other_type(m->opt.other_arg, key) : NULL;
}

void cache_sm_get(struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item, uint64_t *version)
{
    struct store_position position;
    cache_sm_read(m, key, now_ms, item, &position);
    *version = cache_sm_version(m, key, &position);
    if (!item->exists || item->type != 0) {
        *item = (struct cache_item){.other = item->exists || sm_other_type(m, key) != NULL, .guard = item->guard, .token = item->token};
    }
}

uint64_t cache_sm_next_due_ms(const struct cache_sm *m)
{
    const struct due_entry *first = sm_first_due(m);
    uint64_t key = first != NULL ? first->at_ms : UINT64_MAX, large = sm_larges_due_ms(m);
    key = sm_fields_due_ms(m) < key ? sm_fields_due_ms(m) : key;
    uint64_t at = sm_guards_are_due(m) ? 0 : key < large ? key : large;
    return at == UINT64_MAX ? at : at > m->downtime_ms ? at - m->downtime_ms : 0;
}

void cache_sm_stats(const struct cache_sm *m, struct cache_sm_stats *s)
{
    *s = m->stats;
    s->bytes += m->larges.bytes + sm_collections_bytes(m) + directory_cost(m, m->stats.keys, m->key_bytes);
    s->bound = m->bound;
    for (uint32_t i = 0; i < m->tables.used; i++) {
        s->with_expiry += m->databases[i].due.n;
    }
    s->fills = m->fills.n;
    s->stales = m->stales.n;
    s->fill_bytes = m->fills.bytes + m->stales.bytes;
}

void cache_sm_reset_digest(struct cache_sm *m)
{
    m->history = 0;
}

uint64_t cache_sm_digest(const struct cache_sm *m)
{
    uint64_t h = hash_u64(m->history ^ hash_u64(sm_cells_sum(m)));
    for (uint32_t i = 0; i < DATABASES; i++) {
        h += m->flushed_index[i] * (2 * i + 1);
    }
    h += sm_overdrafts_digest(m);
    h = hash_u64(h ^ m->graves.sum ^ hash_u64(m->graves.forgotten));
    for (uint32_t i = 0; i < m->n_holders; i++) {
        h = hash_u64(h ^ m->holders[i] ^ (uint64_t)m->holder_lease_ms[i] << 32);
    }
    return hash_u64(h ^ m->index ^ hash_u64(m->stats.bytes) ^ m->fills.sum ^ m->stales.sum ^ m->larges.bytes ^ m->guards.floors_sum ^ sm_collections_digest(m));
}

static void check_cell(void *arg, struct cell *c)
{
    struct cache_sm *seen = arg;
    struct cache_item item = cell_item(c);
    syn_assert(item.exists || (item.guard.len > 0 && item.value.len == 0 && item.expire_ms == 0));
    syn_assert(cell_cost(c) == item_cost(cell_key(c), &item));
    syn_assert(c->version <= seen->index);
    if (c->detached) {
        syn_assert(cell_block(c)->len == c->value_len);
        string_block_check(cell_block(c));
    }
    struct stored_database *db = &seen->databases[database_of(cell_key(c))];
    count(seen, db, c, 1);
    db->large_bytes += large_bytes(item);
    db->linked.count += is_linked(c);
    db->sum += cell_hash(c, cell_key_digest(cell_key(c)));
    db->due.n += c->key_bits & CELL_DUE ? 1 : 0;
    seen->guards.bytes += item.exists ? 0 : cell_cost(c);
    seen->larges.n += c->key_bits & CELL_LARGE ? 1 : 0;
}

void cache_sm_check(const struct cache_sm *m)
{
    struct cache_sm seen = {.index = m->index};
    for (uint32_t i = 0; i < DATABASES; i++) {
        const struct stored_database *db = &m->databases[i], *found = &seen.databases[i];
        table_check(m->tables.of[i]);
        table_check(&db->linked);
        table_each(m->tables.of[i], check_cell, &seen);
        due_check(&db->due);
        syn_assert(found->sum == db->sum && found->bytes == db->bytes && found->keys == db->keys && found->due.n == db->due.n); /* M1 */
        syn_assert(found->key_bytes == db->key_bytes && found->linked.count == db->linked.count && found->large_bytes == db->large_bytes);
    }
    syn_assert(seen.stats.bytes == m->stats.bytes && seen.stats.keys == m->stats.keys);
    syn_assert(seen.key_bytes == m->key_bytes && seen.guards.bytes == m->guards.bytes);
    graves_check(&m->graves);
    sm_fills_check(m);
    sm_collections_check(m);
    sm_larges_check(m, seen.larges.n);
    for (uint32_t i = 1; i < m->n_holders; i++) {
        syn_assert(m->holders[i - 1] < m->holders[i]);
    }
}

bool cache_sm_has(const struct cache_sm *m, slice_t key, uint64_t now_ms)
{
    const struct cell *c = sm_cell(m, key);
    return c != NULL && c->type == 0 && cell_lives(c, now_ms + m->downtime_ms);
}
