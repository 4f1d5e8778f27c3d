/* Reads and writes single keys of a group's store for the command engine (cache_sm_store.h). */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/cache_node/machine/memory_policy.h"
#include "nodes/replicated/cluster_features.h"
#include "utils/assert.h"
#include "utils/mutant.h"

void cache_sm_begin(struct cache_sm *m, uint64_t index, uint64_t now_ms)
{
    syn_assert(index >= m->index && now_ms + m->downtime_ms >= m->now_ms);
    m->index = index;
    m->now_ms = now_ms + m->downtime_ms;
    m->collections.bytes_before_entry = sm_collections_bytes(m);
    sm_stale_step(m);
}

void cache_sm_end(struct cache_sm *m)
{
    table_step(m->tables.of[m->index % m->tables.used]);
    while (m->larges.n > 0 && m->cluster_version >= FEATURE_LIVE_MEMORY && sm_large_evict_oldest(m)) {
    }
}

static bool is_present(const struct cache_sm *m, const struct cell *c, uint64_t key_time_ms)
{
    return c != NULL && cell_lives(c, key_time_ms) && (c->type == 0 || !sm_all_fields_expired(m, c, key_time_ms));
}

static void read_cell(const struct cache_sm *m, const struct cell *c, uint64_t now_ms, struct cache_item *item)
{
    if (is_present(m, c, now_ms + m->downtime_ms)) {
        *item = cell_item(c);
        item->expire_ms -= item->expire_ms != 0 ? m->downtime_ms : 0;
    } else if (c != NULL) {
        *item = (struct cache_item){.guard = cell_item(c).guard, .token = cell_item(c).token};
    } else {
        *item = (struct cache_item){0};
    }
}

static struct cell *cell_at(const struct cache_sm *m, slice_t key, const struct store_position *position)
{
    return position != NULL && position->puts == m->puts ? position->cell : sm_cell(m, key);
}

void cache_sm_read(const struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item,
                   struct store_position *position)
{
    *position = (struct store_position){sm_cell(m, key), m->puts};
    read_cell(m, position->cell, now_ms, item);
}

void cache_sm_read_again(const struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item,
                         const struct store_position *position)
{
    read_cell(m, cell_at(m, key, position), now_ms, item);
}

bool cache_sm_expires_between(const struct cache_sm *m, slice_t key, uint64_t from_ms, uint64_t to_ms)
{
    const struct cell *c = sm_cell(m, key);
    from_ms += m->downtime_ms;
    to_ms += m->downtime_ms;
    return is_present(m, c, from_ms) &&
           (!cell_lives(c, to_ms) || (c->type != 0 && sm_field_expires_between(m, c, from_ms, to_ms)));
}

void cache_sm_prefetch(const struct cache_sm *m, const slice_t *keys, uint32_t n)
{
    uint64_t hashes[STORE_PREFETCH_KEYS] = {0};
    syn_assert(n <= STORE_PREFETCH_KEYS);
    /* The keys usually belong to one database. */
    const struct cache_table *table = sm_table(m, n > 0 ? keys[0] : SLICE_NONE);
    for (uint32_t i = 0; i < n; i++) {
        hashes[i] = table_hash(table, keys[i]);
    }
    table_fetch_buckets(table, hashes, n);
    table_fetch_cells(table, hashes, n);
}

uint64_t cache_sm_version(const struct cache_sm *m, slice_t key, const struct store_position *position)
{
    return sm_version(m, key, position->cell);
}

/* Returns true if this entry has already written exactly this item. That happens with the handle of a large collection,
 * which stays the same while its elements change. */
static bool repeats_write(const struct cache_sm *m, const struct cell *c, const struct cache_item *item)
{
    if (c == NULL || c->type < CACHE_TYPE_LIST || c->version != m->index || c->saved != m->snap.number) {
        return false;
    }
    struct cache_item old = cell_item(c);
    return item->exists && item->type == old.type && item->expire_ms == old.expire_ms && item->guard.len == 0 &&
           old.guard.len == 0 && slice_eq(item->value, old.value);
}

static bool has_room(struct cache_sm *m, uint32_t database, uint64_t old_cost, uint64_t new_cost, unsigned flags)
{
    m->beyond = flags & STORE_SLACK ? STORE_SLACK_BYTES : 0;
    bool fits = new_cost <= old_cost ||
                (cache_sm_quota_admits(m, database, new_cost - old_cost) &&
                 (sm_has_room(m, old_cost, new_cost) || sm_reserve_admits(m, database, new_cost - old_cost)));
    m->beyond = 0;
    if (fits && new_cost > old_cost) {
        m->overdrafts[OVERDRAFT_ROW][database] = 0;
    }
    return fits;
}

enum store_result cache_sm_write(struct cache_sm *m, slice_t key, const struct cache_item *item,
                                 const struct store_position *position, unsigned flags)
{
    struct cell *c = cell_at(m, key, position);
    struct cache_item stored = *item;
    stored.expire_ms += stored.expire_ms != 0 ? m->downtime_ms : 0;
    if (repeats_write(m, c, &stored)) {
        sm_collection_stored(m, c);
        return STORE_CHANGED;
    }
    if (item->large && !cache_sm_has_large(m, item->value)) {
        return STORE_PARTS_MISSING;
    }
    if (!(flags & STORE_UNBOUNDED)) {
        uint64_t old_cost = c != NULL ? cell_cost(c) : 0, new_cost = item_cost(key, item);
        if (new_cost > old_cost) {
            uint32_t database = database_of(key);
            if (!has_room(m, database, old_cost, new_cost, flags)) {
                return STORE_NO_MEMORY;
            }
            m->overdrafts[0][database] = 0; /* In version 11, the next use of this allowance ends the others. */
        }
    }
    bool created = !is_present(m, c, m->now_ms) || c->type != item->type;
    if (c != NULL && c->key_bits & CELL_EXISTS && !cell_lives(c, m->now_ms) && m->opt.expired != NULL) {
        m->opt.expired(m->opt.other_arg, key, false, false);
    }
    /* The table of changes is consulted only for clients that have watched an absent key. Overwriting a string without
     * an expiry needs no record there: any such client began to watch before the write that created the string or
     * removed its expiry, and that write was recorded. */
    bool is_noted = !created && item->exists && c->type == 0 && !(c->key_bits & CELL_DUE);
    m->moving = flags & STORE_MOVED;
    m->sharing = flags & STORE_SHARED;
    c = sm_put(m, c, key, &stored, m->index);
    m->moving = m->sharing = false;
    if (flags & STORE_FILLED && item->exists) {
        sm_mark_filled(m, c);
    }
    if (!is_noted && !MUTANT("STORE_WATCH")) {
        sm_changes_note(m, key, m->index);
    }
    return created ? STORE_CREATED : STORE_CHANGED;
}

bool cache_sm_is_detached(const struct store_position *position)
{
    return position->cell != NULL && position->cell->detached;
}

/* The preceding write has set the key's version, and has saved its old value for a snapshot in progress. */
slice_t cache_sm_edit(struct cache_sm *m, const struct store_position *position, uint64_t offset, slice_t bytes)
{
    struct cell *c = position->cell;
    syn_assert(position->puts == m->puts && c->detached && c->version == m->index && c->saved == m->snap.number);
    uint64_t key_digest = cell_key_digest(cell_key(c)), end = offset + bytes.len;
    struct stored_database *db = &m->databases[database_of(cell_key(c))];
    db->sum -= cell_hash(c, key_digest);
    if (end > c->value_len) {
        m->stats.bytes += end - c->value_len;
        db->bytes += end - c->value_len;
        cell_extend(c, (uint32_t)end);
    }
    string_block_write(cell_block(c), offset, bytes);
    db->sum += cell_hash(c, key_digest);
    return cell_value(c);
}

void cache_sm_note_edit(const struct store_position *position, uint64_t node_ms)
{
    cell_block(position->cell)->edited_ms = node_ms;
}

uint64_t cache_sm_edited_ms(const struct cache_sm *m, slice_t key)
{
    const struct cell *c = sm_cell(m, key);
    return c != NULL && c->detached ? cell_block(c)->edited_ms : 0;
}

void cache_sm_clear(struct cache_sm *m)
{
    m->puts += !MUTANT("STORE_POSITION");
    sm_clear(m);
}

bool cache_sm_has_room(struct cache_sm *m, uint32_t database, uint64_t bytes, unsigned flags)
{
    return has_room(m, database, 0, bytes, flags);
}

uint64_t cache_sm_growth(const struct cache_sm *m, slice_t key, const struct cache_item *item,
                         const struct store_position *position)
{
    const struct cell *c = cell_at(m, key, position);
    uint64_t old_cost = c != NULL ? cell_cost(c) : 0, new_cost = item_cost(key, item);
    return new_cost > old_cost ? new_cost - old_cost : 0;
}

bool cache_sm_bound_is_provisional(const struct cache_sm *m)
{
    return m->cluster_version >= FEATURE_LONG_COMMANDS && memory_bound_is_provisional(m->bound);
}

/* An absent key has two upper bounds for its last change: its version, which is exact for recent deletions but rises
 * for all keys with FLUSHALL, and that of its hash bucket, which rises with other keys. It has changed only if both say
 * so. With write-back, an owner may have written the key without the store ever seeing it, so only the version counts.
 */
bool cache_sm_changed_since(const struct cache_sm *m, slice_t key, uint64_t now_ms, uint64_t index, uint8_t was)
{
    const struct cell *c = sm_cell(m, key);
    bool existed = was & CACHE_WAS_THERE, exists = is_present(m, c, now_ms + m->downtime_ms);
    return existed != exists || (exists && sm_fields_expired_after(m, c, index, now_ms + m->downtime_ms)) ||
           (sm_version(m, key, c) > index && (exists || was & CACHE_WAS_OWNED || sm_changed_after(m, key, index)));
}

bool cache_sm_is_fenced(const struct cache_sm *m, slice_t key, slice_t resource, uint64_t token)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(m, key, 0, &item, &position);
    return item.guard.len > 0 ? slice_eq(item.guard, resource) && token < item.token
                              : token < cache_sm_fence_floor(m, key, resource);
}

uint64_t cache_sm_secret(const struct cache_sm *m)
{
    return m->order;
}
