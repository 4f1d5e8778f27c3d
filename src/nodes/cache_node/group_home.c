/* What the home of a group's keys asks its node for (home.h): messages, memory as applied, entries in the log, a round of reads that vouches for it.
 *
 * Not for what follows when such an entry is applied, nor for replies that wait (cache_node/group_cache.c). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/cache_node/machine/write_cause.h"
#include "nodes/base_node/links.h"

#include "utils/hash.h"
#include "utils/mutant.h"

enum { HELD_BYTES_MAX = 8 * 1024 * 1024 };

/* A group does not quiesce between the renewals of short leases: its followers would be slow to notice a frozen leader. */
enum { AWAKE_AFTER_VOUCH_MS = 300 };

/* Flushes are numbered by the cacher, beside the requests of its node. */
static const uint64_t FLUSH_ORIGIN = 1ull << 63;

static void send_held_data(struct node *n, uint64_t to, slice_t bytes)
{
    struct reader r = reader_of(bytes);
    struct cache_msg m;
    bool ok = cache_msg_get(&r, &m);
    syn_assert(ok);
    cache_send(n, (node_id_t)to, &m);
}

/* Returns the version with which a new owner will flush a key. An absent key has that of the merged tombstones, which
 * rises whenever other keys are deleted. Its owner gets the applied index instead, so that the flush does not look late. */
static uint64_t owner_version(struct node_group *g, const struct cache_msg *m)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), m->key, 0, &item, &position);
    return position.cell == NULL && g->applied > m->version ? g->applied : m->version;
}

/* A value leaves once the entry that wrote it is settled. The protocol tolerates late and lost messages, so when too
 * much is held the value is dropped, and the cacher asks again. */
static void home_send(void *arg, node_id_t to, const struct cache_msg *m)
{
    struct group_cache *q = arg;
    struct node_group *g = cache_group_of(q);
    uint64_t reveals = m->item.exists || m->version > q->absence_changed ? m->version : q->absence_changed;
    struct cache_msg completed = *m;
    if (m->kind == CACHE_MSG_DATA && m->grant == CACHE_GRANT_M && !m->item.exists) {
        completed.version = owner_version(g, m);
    } else if (m->kind == CACHE_MSG_INV) {
        completed.txn = q->cause == 0 && m->txn != 0 ? CAUSE_FLUSH : q->cause;
    } else if (m->kind == CACHE_MSG_EPOCH && lending_setting(g) != 0) {
        completed.version = CACHE_EPOCH_LENDS;
    }
    m = &completed;
    if (m->kind != CACHE_MSG_DATA || settled_covers(g, reveals) || MUTANT("SETTLED_VALUE")) {
        cache_send(q->n, to, m);
    } else if (g->settled.held_bytes < HELD_BYTES_MAX) {
        struct buf encoded = {0};
        cache_msg_put(&encoded, m);
        settled_hold(g, reveals, send_held_data, to, buf_slice(&encoded));
        buf_fini(&encoded);
    }
}

static void home_lookup(void *arg, slice_t key, struct cache_item *item, uint64_t *version)
{
    struct group_cache *q = arg;
    uint64_t now = group_clock_read_ms(q->n, cache_group_of(q));
    cache_sm_get(cache_machine(cache_group_of(q)), key, now, item, version);
    if (item->exists && item->large) {
        cache_large_mark_read(cache_sm_editable_large(cache_machine(cache_group_of(q)), item->value));
    }
    item->expire_ms = item->exists && item->expire_ms != 0 ? item->expire_ms - now : 0;
}

bool cache_propose(struct group_cache *q, const struct buf *entry, uint64_t *index)
{
    return group_propose(q->n, cache_group_of(q), buf_slice(entry), index) == PROPOSE_OK;
}

static bool home_flush(void *arg, node_id_t from, const struct cache_msg *m)
{
    struct group_cache *q = arg;
    struct node *n = q->n;
    const struct node_peer *p = node_peer_of(n, from);
    uint64_t origin = from == n->opt.self ? n->origin : p != NULL ? p->origin : 0, index;
    if (origin == 0) {
        return false;
    }
    struct cache_item item = m->item;
    item.expire_ms = item.exists && item.expire_ms != 0 ? item.expire_ms + group_log_now(n, cache_group_of(q)) : 0;
    struct buf e = {0};
    buf_put_u8(&e, SERVICE_CACHE);
    cache_put_head(&e, CACHE_ENTRY_FLUSH, (struct request_id){origin ^ FLUSH_ORIGIN, m->txn}, m->low);
    buf_put_bytes(&e, m->key);
    buf_put_u64(&e, m->version);
    cache_put_item(&e, &item);
    bool ok = cache_propose(q, &e, &index);
    if (ok) {
        buf_put_u64(&q->proposed, index);
        buf_put_u32(&q->proposed, from);
    }
    buf_fini(&e);
    return ok;
}

static bool propose_key(struct group_cache *q, enum cache_entry_kind kind, slice_t key)
{
    struct buf e = {0};
    uint64_t index;
    buf_put_u8(&e, SERVICE_CACHE);
    cache_put_head(&e, kind, (struct request_id){0}, 0);
    buf_put_bytes(&e, key);
    bool ok = cache_propose(q, &e, &index);
    buf_fini(&e);
    return ok;
}

static bool home_fence(void *arg, slice_t key)
{
    return propose_key(arg, CACHE_ENTRY_FENCE, key);
}

/* Of keys with one hash both are. */
static bool home_filling(void *arg, slice_t key)
{
    const struct group_cache *q = arg;
    uint64_t hash = hash_bytes(q->n->hash_key, key);
    bool asked = false;
    for (size_t at = 0; at < q->rights_asked.len && !asked; at += sizeof hash) {
        asked = le64_get(q->rights_asked.ptr + at) == hash;
    }
    return asked || cache_sm_filling(cache_machine(cache_group_of(q)), key);
}

static void home_unfill(void *arg, slice_t key)
{
    propose_key(arg, CACHE_ENTRY_UNFILL, key);
}

void cache_unfill(struct node_group *g, slice_t key)
{
    if (group_cache(g)->home != NULL && cache_sm_filling(cache_machine(g), key)) {
        home_unfill(group_cache(g), key);
    }
}

bool cache_propose_node(struct group_cache *q, enum cache_entry_kind kind, node_id_t node, uint32_t lease_ms)
{
    struct buf e = {0};
    uint64_t index;
    buf_put_u8(&e, SERVICE_CACHE);
    cache_put_head(&e, kind, (struct request_id){0}, 0);
    buf_put_u32(&e, node);
    if (lease_ms != 0) {
        buf_put_u32(&e, lease_ms);
    }
    bool ok = cache_propose(q, &e, &index);
    buf_fini(&e);
    return ok;
}

static bool home_hold(void *arg, node_id_t node, uint32_t lease_ms)
{
    return cache_propose_node(arg, CACHE_ENTRY_HOLD, node, lease_ms);
}

/* A read round that begins now: when it is confirmed nobody else led before. */
static void home_vouch(void *arg)
{
    struct group_cache *q = arg;
    struct buf query = {0};
    buf_put_u8(&query, SERVICE_CACHE);
    buf_put_u8(&query, CACHE_QUERY_VOUCH);
    buf_put_u64(&query, q->n->now_ms);
    buf_put_u64(&query, cache_group_of(q)->term);
    cache_group_of(q)->awake_until_ms = q->n->now_ms + AWAKE_AFTER_VOUCH_MS;
    reads_add(q->n, cache_group_of(q), 0, 0, buf_slice(&query));
    buf_fini(&query);
}

void cache_vouched(struct node *n, struct node_group *g, slice_t query)
{
    struct reader r = reader_of(query);
    reader_u8(&r);
    uint64_t begun = reader_u64(&r), term = reader_u64(&r);
    if (r.ok && term == g->term && group_cache(g)->home != NULL) {
        home_clock(group_cache(g)->home, n->now_ms);
        home_vouched(group_cache(g)->home, begun);
    }
}

static void home_settled(void *arg)
{
    struct group_cache *q = arg;
    q->n->parked_retry_ms = 0;
}

static uint64_t home_expiry_awaits(void *arg, slice_t key)
{
    struct group_cache *q = arg;
    struct node_group *g = cache_group_of(q);
    uint64_t now = group_clock_read_ms(q->n, g);
    bool expired = cache_sm_next_due_ms(cache_machine(g)) <= now && cache_sm_expires_between(cache_machine(g), key, g->applied_time, now);
    return expired ? reads_unapplied_index(g) : 0;
}

struct home_io cache_home_asks(struct group_cache *q)
{
    struct home_io io = {.arg = q, .send = home_send, .lookup = home_lookup, .flush = home_flush, .fence = home_fence, .hold = home_hold, .vouch = home_vouch};
    if (q->n->opt.cache_back) {
        io.filling = home_filling;
        io.unfill = home_unfill;
        io.settled = home_settled;
    } else {
        io.waited = lending_log_wait;
        io.expiry_awaits = home_expiry_awaits; /* With write-back, a read waits for every proposed write of its key. */
    }
    return io;
}
