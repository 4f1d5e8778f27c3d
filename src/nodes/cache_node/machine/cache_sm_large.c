/* Stores large values, which consist of parts, in the cache's state machine (cache_large.h;
 * docs/internals/large-values.md).
 *
 * Invariants:
 * - A value is in exactly one list: UPLOADING until a key refers to it, REFERENCED while one does, and UNREFERENCED
 * afterwards. A value that no reply can refer to is dropped with its last key.
 * - An UPLOADING value is dropped BOUND_VALUE_IDLE_MS after its last part, by the replicated clock that also expires
 * keys. An UNREFERENCED value is handed to the node at the end of its entry. Before cluster version 9 it is dropped
 * after the same time instead, or when memory is short.
 * - A value does not change while it is held, so a holder can read it at any time, on any thread. */
#include "nodes/cache_node/machine/cache_large_internal.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { PART_COST = 64, PARTS_MAX = 64 * 1024 };

static uint64_t id_hash(const struct cache_sm *m, const struct cache_large_ref *id)
{
    return hash_u64(hash_u64(m->opt.own_key ^ id->origin) ^ id->number);
}

static bool id_eq(const struct map_node *x, const void *key)
{
    const struct cache_large_ref *a = &CONTAINER_OF(x, struct cache_large, by_id)->id, *b = key;
    return a->origin == b->origin && a->number == b->number;
}

struct cache_large *sm_large_find(const struct cache_sm *m, const struct cache_large_ref *id)
{
    struct map_node *x = map_find((struct map *)&m->larges.by_id, id_hash(m, id), id, id_eq);
    return x != NULL ? CONTAINER_OF(x, struct cache_large, by_id) : NULL;
}

struct cache_large *cache_sm_editable_large(struct cache_sm *m, slice_t value)
{
    return (struct cache_large *)cache_sm_find_large(m, value);
}

const struct cache_large *cache_sm_find_large(const struct cache_sm *m, slice_t value)
{
    struct cache_large_ref s;
    return cache_get_large_ref(value, &s) ? sm_large_find(m, &s) : NULL;
}

static uint64_t cost(const struct cache_large *l)
{
    return l->id.bytes + (uint64_t)l->n * PART_COST;
}

static uint32_t upload_database(uint64_t number)
{
    return (number >> CACHE_LARGE_DATABASE_SHIFT) % DATABASES;
}

static void count_upload(struct cache_sm *m, const struct cache_large *l, uint64_t change)
{
    m->larges.uploading[upload_database(l->id.number)] += l->where == UPLOADING ? change : 0;
}

static void move(struct cache_sm *m, struct cache_large *l, enum where to)
{
    count_upload(m, l, to != UPLOADING ? -cost(l) : 0);
    list_remove(&l->link);
    list_push_back(&m->larges.lists[to], &l->link);
    l->where = to;
    l->due_ms = to == REFERENCED ? 0 : m->now_ms + bound_of(m->larges.bounds, BOUND_VALUE_IDLE_MS);
}

struct cache_large *sm_large_new(struct cache_sm *m, const struct cache_large_ref *id, enum where where)
{
    struct cache_large *l = xcalloc(1, sizeof *l);
    l->id = (struct cache_large_ref){id->origin, id->number, 0};
    atomic_init(&l->holders, 1);
    atomic_init(&l->gone, false);
    list_init(&l->link);
    move(m, l, where);
    map_insert(&m->larges.by_id, &l->by_id, id_hash(m, id));
    m->larges.n++;
    return l;
}

void cache_large_free(void *all)
{
    for (struct cache_large *l = all, *next; l != NULL; l = next) {
        next = l->next;
        for (uint32_t i = 0; i < l->n; i++) {
            free(l->parts[i].part);
        }
        free(l->parts);
        free(l);
    }
}

bool cache_large_release(struct cache_large *l)
{
    return atomic_fetch_sub(&l->holders, 1) == 1;
}

bool cache_large_is_gone(const struct cache_large *l)
{
    return atomic_load(&l->gone);
}

struct cache_large *cache_sm_take_released_larges(struct cache_sm *m)
{
    struct cache_large *all = m->larges.gone;
    m->larges.gone = NULL;
    return all;
}

static void release(struct cache_sm *m, struct cache_large *l)
{
    if (!cache_large_release(l)) {
        return;
    }
    /* One script can create any number of values, so they cannot wait for the end of its entry. */
    if (l->superseded || (l->serial != 0 && l->id.origin == m->index)) {
        cache_large_free(l);
    } else {
        l->next = m->larges.gone;
        m->larges.gone = l;
    }
}

static void drop(struct cache_sm *m, struct cache_large *l)
{
    m->larges.bytes -= cost(l);
    count_upload(m, l, -cost(l));
    m->larges.n--;
    map_remove(&m->larges.by_id, &l->by_id);
    list_remove(&l->link);
    if (l->where == UNREFERENCED && m->cluster_version >= FEATURE_LIVE_MEMORY) {
        l->next = m->larges.replaced;
        m->larges.replaced = l;
    } else {
        atomic_store(&l->gone, true);
        release(m, l);
    }
}

/* --- Parts */

void cache_put_part(struct buf *out, uint64_t number, uint64_t at, slice_t bytes)
{
    buf_put_u64(out, number);
    buf_put_u64(out, at);
    buf_put_bytes(out, bytes);
}

struct part_request {
    uint64_t number, at;
    slice_t bytes;
};

static bool get_part(struct reader r, struct part_request *a)
{
    a->number = reader_u64(&r);
    a->at = reader_u64(&r);
    a->bytes = reader_bytes(&r);
    return reader_done(&r) && a->bytes.len <= LIMIT_VALUE_BYTES && a->at <= LIMIT_LARGE_BYTES - a->bytes.len;
}

bool sm_part_valid(struct reader r)
{
    struct part_request a;
    return get_part(r, &a);
}

/* Returns the index of the first part whose offset is greater than `at`, or l->n if there is none. */
static uint32_t first_after(const struct cache_large *l, uint64_t at)
{
    uint32_t from = 0, to = l->n;
    while (from < to) {
        uint32_t mid = from + (to - from) / 2;
        if (l->parts[mid].at <= at) {
            from = mid + 1;
        } else {
            to = mid;
        }
    }
    return from;
}

static uint32_t first_from(const struct cache_large *l, uint64_t at)
{
    return at > 0 ? first_after(l, at - 1) : 0;
}

uint8_t *sm_large_add(struct cache_sm *m, struct cache_large *l, uint64_t at, uint32_t len)
{
    uint32_t i = first_after(l, at);
    array_reserve(l->parts, l->cap, l->n + 1);
    struct part *p = xmalloc(sizeof *p + len);
    p->len = p->capacity = len;
    memmove(&l->parts[i + 1], &l->parts[i], (l->n - i) * sizeof *l->parts);
    l->parts[i].at = at;
    l->parts[i].index = m->index;
    l->parts[i].part = p;
    l->n++;
    l->id.bytes += len;
    m->larges.bytes += len + PART_COST;
    count_upload(m, l, len + PART_COST);
    return p->bytes;
}

/* Inserts a copy of a part. Parts may arrive in any order, and a duplicate is ignored. */
static void add(struct cache_sm *m, struct cache_large *l, uint64_t at, slice_t bytes)
{
    uint32_t i = first_after(l, at);
    if (i == 0 || l->parts[i - 1].at != at) {
        memcpy(sm_large_add(m, l, at, (uint32_t)bytes.len), bytes.ptr, bytes.len);
    }
}

/* A node has few parts in flight, so they need not wait for the room that is about to be made. Under PBFT a
 * faulty node could send any number. */
static bool part_fits(struct cache_sm *m, uint32_t database, size_t bytes)
{
    return cache_sm_has_room(m, database, bytes + PART_COST, 0) ||
           (cache_sm_room_is_coming(m, database, bytes + PART_COST) &&
            cache_sm_usage(m).bytes < m->bound + LIMIT_LARGE_BYTES);
}

static bool draws_overdraft(struct cache_sm *m, uint64_t number)
{
    bool may_draw = m->cluster_version >= FEATURE_OVERDRAFT && number & CACHE_LARGE_OF_WORKER &&
                    cache_sm_overdraft_level(m, upload_database(number)) < LEVEL_OVERDRAWN;
    if (may_draw) {
        cache_sm_begin_overdraft(m, upload_database(number));
    }
    return may_draw;
}

void sm_part_run(struct cache_sm *m, uint64_t origin, struct reader r, struct buf *error)
{
    struct part_request a;
    bool ok = get_part(r, &a);
    syn_assert(ok);
    struct cache_large_ref id = {.origin = origin, .number = a.number};
    struct cache_large *l = sm_large_find(m, &id);
    if (a.bytes.len == 0) {
        if (l != NULL && l->where == UPLOADING) {
            drop(m, l);
        }
        return;
    }
    uint32_t database = upload_database(a.number);
    if ((l != NULL && (l->where != UPLOADING || l->n == PARTS_MAX)) ||
        !(part_fits(m, database, a.bytes.len) || draws_overdraft(m, a.number))) {
        sm_say_full(error);
        cache_sm_refuse(m, database, a.bytes.len, error);
        return;
    }
    l = l != NULL ? l : sm_large_new(m, &id, UPLOADING);
    move(m, l, UPLOADING);
    add(m, l, a.at, a.bytes);
}

/* Returns true if the parts cover the value without gaps or overlaps. */
static bool is_complete(const struct cache_large *l)
{
    uint64_t at = 0;
    for (uint32_t i = 0; i < l->n; i++) {
        if (l->parts[i].at != at) {
            return false;
        }
        at += l->parts[i].part->len;
    }
    return at == l->id.bytes;
}

/* --- References from keys */

bool cache_sm_has_large(const struct cache_sm *m, slice_t value)
{
    struct cache_large_ref s;
    const struct cache_large *l = cache_get_large_ref(value, &s) ? sm_large_find(m, &s) : NULL;
    return l != NULL && l->id.bytes == s.bytes && (l->where != UPLOADING || is_complete(l));
}

void sm_large_ref(struct cache_sm *m, slice_t value)
{
    struct cache_large_ref s;
    bool ok = cache_get_large_ref(value, &s);
    syn_assert(ok);
    struct cache_large *l = sm_large_find(m, &s);
    /* While a snapshot is restored, a key's record may come before the record of its value, if the key changed while
     * the snapshot was written. An empty value is then created here and filled later. */
    bool restored_later = l == NULL && m->restore.head && !m->restore.done;
    syn_assert(l != NULL || restored_later);
    l = restored_later ? sm_large_new(m, &s, REFERENCED) : l;
    if (l->where != REFERENCED) {
        move(m, l, REFERENCED);
    }
    l->keys++;
}

static void retire(struct cache_sm *m, struct cache_large *l)
{
    if (sm_large_may_have_readers(m, l)) {
        move(m, l, UNREFERENCED);
    } else {
        drop(m, l);
    }
}

void sm_large_unref(struct cache_sm *m, const struct cache_large_ref *s)
{
    struct cache_large *l = sm_large_find(m, s);
    syn_assert(l != NULL && l->keys > 0);
    if (--l->keys == 0) {
        retire(m, l);
    }
}

void cache_sm_discard_large(struct cache_sm *m, slice_t value)
{
    struct cache_large *l = cache_sm_editable_large(m, value);
    if (l != NULL && l->where == UPLOADING) {
        drop(m, l);
    }
}

void sm_larges_clear(struct cache_sm *m)
{
    while (!list_empty(&m->larges.lists[REFERENCED])) {
        struct cache_large *l = CONTAINER_OF(m->larges.lists[REFERENCED].next, struct cache_large, link);
        l->keys = 0;
        retire(m, l);
    }
}

/* --- Expiry and eviction of values without a key */

static struct cache_large *oldest(const struct cache_sm *m, enum where where)
{
    const struct list *all = &m->larges.lists[where];
    return list_empty(all) ? NULL : CONTAINER_OF(all->next, struct cache_large, link);
}

uint64_t sm_larges_due_ms(const struct cache_sm *m)
{
    const struct cache_large *a = oldest(m, UPLOADING), *b = oldest(m, UNREFERENCED);
    uint64_t first = a != NULL ? a->due_ms : UINT64_MAX;
    return b != NULL && b->due_ms < first ? b->due_ms : first;
}

void sm_larges_due(struct cache_sm *m, uint64_t until_ms)
{
    for (enum where w = UPLOADING; w <= UNREFERENCED && !MUTANT("G2"); w++) {
        for (struct cache_large *l = oldest(m, w); l != NULL && l->due_ms <= until_ms; l = oldest(m, w)) {
            drop(m, l);
        }
    }
}

bool sm_large_evict_oldest(struct cache_sm *m)
{
    struct cache_large *l = oldest(m, UNREFERENCED);
    if (l != NULL) {
        drop(m, l);
    }
    return l != NULL;
}

/* --- Readers */

struct cache_large *cache_large_hold_if(struct cache_large *l, const struct cache_large_ref *s)
{
    if (!id_eq(&l->by_id, s) || l->id.bytes != s->bytes || !is_complete(l)) {
        return NULL;
    }
    atomic_fetch_add(&l->holders, 1);
    return l;
}

struct cache_large *cache_sm_hold_large(struct cache_sm *m, const struct cache_large_ref *s)
{
    struct cache_large *l = sm_large_find(m, s);
    return l != NULL ? cache_large_hold_if(l, s) : NULL;
}

struct cache_large *cache_sm_take_replaced(struct cache_sm *m)
{
    struct cache_large *l = m->larges.replaced;
    if (l != NULL) {
        m->larges.replaced = l->next;
        l->next = NULL;
    }
    return l;
}

bool cache_large_has_readers(const struct cache_large *l)
{
    return atomic_load(&l->holders) > 1;
}

bool cache_large_abandon(struct cache_large *l)
{
    atomic_store(&l->gone, true);
    return cache_large_release(l);
}

void cache_large_mark_read(struct cache_large *l)
{
    l->was_read = true;
}

bool cache_large_was_read(const struct cache_large *l)
{
    return l->was_read;
}

slice_t cache_large_bytes(const struct cache_large *l, uint64_t from)
{
    syn_assert(from < l->id.bytes);
    const struct stored_part *p = &l->parts[first_after(l, from) - 1];
    uint64_t in = from - p->at;
    return slice_of(p->part->bytes + in, p->part->len - (size_t)in);
}

uint64_t cache_sm_idle_larges(const struct cache_sm *m)
{
    uint64_t n = 0;
    for (enum where w = UPLOADING; w <= UNREFERENCED; w++) {
        list_each (it, &m->larges.lists[w]) {
            n++;
        }
    }
    return n;
}

/* --- Snapshots. Large values are written before the keys, each with the parts that it had when the snapshot began. */

void sm_larges_snapshot_begin(struct cache_sm *m)
{
    struct larges_snap *s = &m->snap.larges;
    *s = (struct larges_snap){.index = m->index, .all = m->larges.n > 0 ? xmalloc(m->larges.n * sizeof *s->all) : NULL};
    for (enum where w = REFERENCED; w <= UNREFERENCED; w++) {
        list_each (it, &m->larges.lists[w]) {
            struct cache_large *l = CONTAINER_OF(it, struct cache_large, link);
            syn_assert(s->all != NULL);
            atomic_fetch_add(&l->holders, 1);
            s->all[s->n++] = (struct snap_large){l, l->due_ms, (uint8_t)w};
        }
    }
}

void sm_larges_snapshot_end(struct cache_sm *m)
{
    struct larges_snap *s = &m->snap.larges;
    for (; s->at < s->n; s->at++) {
        release(m, s->all[s->at].large);
    }
    free(s->all);
    *s = (struct larges_snap){0};
}

static void save_head(const struct snap_large *x, struct buf *out)
{
    size_t at = record_begin(out, REC_LARGE);
    buf_put_u64(out, x->large->id.origin);
    buf_put_u64(out, x->large->id.number);
    buf_put_u8(out, x->where);
    buf_put_u64(out, x->due_ms);
    record_end(out, at);
}

static void save_part(const struct stored_part *p, struct buf *out)
{
    size_t at = record_begin(out, REC_PART);
    buf_put_u64(out, p->at);
    buf_put_bytes(out, slice_of(p->part->bytes, p->part->len));
    record_end(out, at);
}

bool sm_larges_write(struct cache_sm *m, size_t max)
{
    struct larges_snap *s = &m->snap.larges;
    for (; s->at < s->n; s->at++, s->from = 0, s->begun = false) {
        const struct snap_large *x = &s->all[s->at];
        if (!s->begun) {
            save_head(x, &m->snap_writer.out);
            s->begun = true;
        }
        for (uint32_t i = first_from(x->large, s->from); i < x->large->n; i++) {
            const struct stored_part *p = &x->large->parts[i];
            if (snap_output_full(&m->snap_writer, max)) {
                return false;
            }
            s->from = p->at + 1;
            if (p->index <= s->index) { /* skips parts that arrived after the snapshot began */
                save_part(p, &m->snap_writer.out);
            }
        }
        release(m, x->large);
    }
    return true;
}

bool sm_large_restore(struct cache_sm *m, struct reader *r)
{
    struct cache_large_ref id = {.origin = reader_u64(r)};
    id.number = reader_u64(r);
    uint8_t where = reader_u8(r);
    uint64_t due_ms = reader_u64(r);
    if (!reader_done(r) || where > UNREFERENCED) {
        return false;
    }
    struct cache_large *l = sm_large_find(m, &id);
    if (l != NULL && (l->n > 0 || l->where != (enum where)where)) {
        return false;
    }
    l = l != NULL ? l : sm_large_new(m, &id, (enum where)where);
    l->due_ms = due_ms;
    m->restore.large = l;
    return true;
}

bool sm_part_restore(struct cache_sm *m, struct reader *r)
{
    uint64_t at = reader_u64(r);
    slice_t bytes = reader_bytes(r);
    struct cache_large *l = m->restore.large;
    if (!reader_done(r) || l == NULL || l->n == PARTS_MAX || bytes.len == 0 || bytes.len > LIMIT_VALUE_BYTES ||
        at > LIMIT_LARGE_BYTES - bytes.len) {
        return false;
    }
    uint32_t had = l->n;
    add(m, l, at, bytes);
    return l->n > had;
}

bool sm_larges_restored(const struct cache_sm *m)
{
    for (enum where w = REFERENCED; w <= UNREFERENCED; w++) {
        uint64_t due_ms = 0;
        list_each (it, &m->larges.lists[w]) {
            const struct cache_large *l = CONTAINER_OF(it, struct cache_large, link);
            /* Expiry checks only the first value of a list, so each list must be sorted by due_ms. */
            if (l->due_ms < due_ms || (w == REFERENCED && (l->keys == 0 || !is_complete(l)))) {
                return false;
            }
            due_ms = l->due_ms;
        }
    }
    return true;
}

/* --- Initialization, cleanup and invariants */

void sm_larges_init(struct cache_sm *m)
{
    m->larges.bounds = bounds_or_default(m->opt.bounds);
    map_init(&m->larges.by_id);
    for (enum where w = REFERENCED; w <= UNREFERENCED; w++) {
        list_init(&m->larges.lists[w]);
    }
}

void sm_larges_fini(struct cache_sm *m)
{
    for (enum where w = REFERENCED; w <= UNREFERENCED; w++) {
        for (struct cache_large *l = oldest(m, w); l != NULL; l = oldest(m, w)) {
            drop(m, l);
        }
    }
    for (struct cache_large *l; (l = cache_sm_take_replaced(m)) != NULL;) {
        cache_large_free(cache_large_abandon(l) ? l : NULL);
    }
    cache_large_free(cache_sm_take_released_larges(m));
    map_fini(&m->larges.by_id);
}

void sm_larges_check(const struct cache_sm *m, uint64_t keys)
{
    uint64_t n = 0, bytes = 0, had = 0;
    for (enum where w = REFERENCED; w <= UNREFERENCED; w++) {
        uint64_t due_ms = 0;
        list_each (it, &m->larges.lists[w]) {
            const struct cache_large *l = CONTAINER_OF(it, struct cache_large, link);
            syn_assert(l->where == w && (l->keys > 0) == (w == REFERENCED) && l->due_ms >= due_ms);
            due_ms = l->due_ms;
            had += l->keys;
            bytes += cost(l);
            n++;
        }
    }
    syn_assert(n == m->larges.n && bytes == m->larges.bytes && had == keys);
}
