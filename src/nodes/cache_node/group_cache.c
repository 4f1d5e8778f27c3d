/* One group's part of the cache: its memory as entries make it, and, while this node leads the group, the home of its keys.
 *
 * Responsible for: applying entries, telling the home of them, keeping replies back until it says that nobody can read what was before. Not for: what the home asks
 * for (cache_node/group_home.c), lines and messages (node_cacher.c), nor for what is decided (home.h, cache_sm.h).
 *
 * Invariants: H1 a write is answered by the leader alone, and only by a home that is active (MC11). H2 each key of a write is told to the home when it is proposed,
 * when it is applied and when its reply leaves, once each. H3 a home sees every entry of the cache that is applied while it lives. */
#include "nodes/base_node/links.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/cache_reply_format.h"
#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/command_writes.h"

#include "lua/scripts.h"
#include "nodes/cache_node/machine/cache_sm_expiry.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { PROPOSED_BYTES = 12, EXPIRIES_PER_DUE = CACHE_DUE_MAX / 2, EXTRA_DUES_MAX = 4096 };
void cache_held_free(struct cache_held *h)
{
    list_remove(&h->link);
    buf_fini(&h->keys);
    buf_fini(&h->reply);
    buf_fini(&h->written);
    buf_fini(&h->causes);
    free(h);
}

void cache_drop_held(struct group_cache *q)
{
    list_each_safe(it, &q->held) {
        cache_held_free(CONTAINER_OF(it, struct cache_held, link));
    }
}

void cache_leader_changed(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    q->due = q->bound = q->order = q->refill = (struct leader_entry){0};
    buf_clear(&q->proposed);
    buf_clear(&q->rights_asked);
    cache_drop_held(q);
    cache_end_home(q);
    cacher_home_changed(cache_here(n)->cacher, g->id);
}

/* --- replies that wait */

node_id_t cache_node_of_origin(const struct node *n, uint64_t origin)
{
    if (origin == n->origin) {
        return n->opt.self;
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].origin == origin) {
            return n->peers[i].member.id;
        }
    }
    return 0;
}

static void home_release(void *arg, uint64_t ticket)
{
    struct group_cache *q = arg;
    list_each(it, &q->held) {
        struct cache_held *h = CONTAINER_OF(it, struct cache_held, link);
        if (h->ticket == ticket) {
            cache_commands_release(q, h);
            return;
        }
    }
}

/* Those keys of a held write that have another version than before. */
static void home_written(void *arg, uint64_t ticket, struct home_written *w)
{
    struct group_cache *q = arg;
    struct cache_held *h = NULL;
    list_each(it, &q->held) {
        h = CONTAINER_OF(it, struct cache_held, link);
        if (h->ticket == ticket) {
            break;
        }
        h = NULL;
    }
    if (h != NULL) {
        *w = (struct home_written){.writer = h->writer, .all = h->cleared, .n = h->n_written, .n_others = h->n_others, .keys = buf_slice(&h->written),
                                   .causes = buf_slice(&h->causes)};
    }
}

/* The key of a LEASE, which changes none and so keeps nobody's copy back; an owner may know more than memory, and goes first. */
static bool right_key(slice_t op, slice_t *key)
{
    struct reader r = reader_of(op);
    uint8_t kind = reader_u8(&r);
    reader_u64(&r), reader_u64(&r), reader_u64(&r);
    *key = reader_bytes(&r);
    return r.ok && kind == CACHE_ENTRY_LEASE;
}

/* From its proposal on nobody becomes an owner of the key, who could write without a word to memory. */
static void right_proposed(struct node *n, struct group_cache *q, slice_t key)
{
    if (n->opt.cache_back) {
        buf_put_u64(&q->rights_asked, hash_bytes(n->hash_key, key));
        home_unreserve(q->home, key);
    }
}

static void right_applied(struct node *n, struct group_cache *q, slice_t op)
{
    slice_t key;
    if (right_key(op, &key) && q->rights_asked.len > 0) {
        syn_assert(le64_get(q->rights_asked.ptr) == hash_bytes(n->hash_key, key));
        buf_consume(&q->rights_asked, sizeof(uint64_t));
    }
}

static struct buf number_entry(const struct node *n, enum cache_entry_kind kind, uint64_t v)
{
    struct buf e = {0};
    buf_put_u8(&e, SERVICE_CACHE);
    cache_put_head(&e, kind, (struct request_id){.origin = n->origin}, 0);
    buf_put_u64(&e, v);
    return e;
}

bool cache_propose_number(struct group_cache *q, struct leader_entry *o, enum cache_entry_kind kind, uint64_t v)
{
    struct buf e = number_entry(q->n, kind, v);
    bool proposed = leader_entry_propose(q->n, cache_group_of(q), o, buf_slice(&e));
    buf_fini(&e);
    return proposed;
}

/* The order of keys, which SCAN shows and all replicas share, is made from the settings at first. A client that guesses them can choose keys that all collide: before
 * there are any, and again when there are none, a leader gives the group a secret instead. */
void cache_propose_scan_order(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    if (leader_entry_can_propose(n, g, &q->order) && cache_sm_wants_order(cache_machine(g))) {
        cache_propose_number(q, &q->order, CACHE_ENTRY_ORDER, hash_u64(hash_u64(n->hash_key ^ g->id) ^ hash_u64(n->hash_key + g->term)));
    }
}

enum forward_status cache_take(struct node *n, struct node_group *g, slice_t payload)
{
    struct group_cache *q = group_cache(g);
    if (q->home == NULL || !home_is_active(q->home)) {
        return FORWARD_NOT_READY;
    }
    slice_t op = slice_of(payload.ptr + 1, payload.len - 1);
    slice_t key;
    home_clock(q->home, n->now_ms);
    if (op.len > 0 && (op.ptr[0] == CACHE_ENTRY_PART || op.ptr[0] == CACHE_ENTRY_UNFILL)) { /* no key changes */
        return FORWARD_OK;
    }
    /* Commands on keys arrive as batches of the engine, so any other entry is refused. */
    return right_key(op, &key) && (!n->opt.cache_back || home_settle(q->home, key)) ? FORWARD_OK : FORWARD_NOT_READY;
}

void cache_proposed(struct node *n, struct node_group *g, slice_t payload)
{
    slice_t op = slice_of(payload.ptr + 1, payload.len - 1);
    slice_t key;
    if (right_key(op, &key)) {
        right_proposed(n, group_cache(g), key);
    }
}

/* --- applying */

static node_id_t take_proposed(struct group_cache *q, uint64_t index)
{
    struct reader r = reader_of(buf_slice(&q->proposed));
    while (reader_left(&r) > 0) {
        uint64_t at = reader_u64(&r);
        uint32_t node = reader_u32(&r);
        if (at == index) {
            buf_consume(&q->proposed, PROPOSED_BYTES);
            return node;
        }
        syn_assert(at > index);
        break;
    }
    return 0;
}

/* Tells the home the version that a flush has stored. It is 0 for a duplicate, for which the home may also wait. */
static void flush_done(struct group_cache *q, uint64_t index, slice_t op, uint64_t version)
{
    node_id_t node = take_proposed(q, index);
    struct reader r = reader_of(op);
    reader_u8(&r), reader_u64(&r);
    uint64_t txn = reader_u64(&r);
    reader_u64(&r);
    slice_t key = reader_bytes(&r);
    if (r.ok && node != 0) {
        home_flushed(q->home, node, key, txn, version);
    }
}

static void flush_applied(struct group_cache *q, uint64_t index, slice_t op, const struct cache_result *res)
{
    struct reader a = reader_of(slice_of(cache_here(q->n)->out.replies.ptr + res->reply_off, res->reply_len));
    reader_u32(&a), reader_bytes(&a), reader_u64(&a);
    flush_done(q, index, op, reader_u64(&a));
}

/* Lines count a time to live by themselves; who tracks a key, or listens, wants to hear of its end. */
static void due_applied(struct node *n, struct group_cache *q, uint64_t index, const struct cache_result *res)
{
    if (home_is_listened(q->home) && res->n_touched > 0) {
        struct cache_held *h = xcalloc(1, sizeof *h);
        h->ticket = index;
        h->n_written = res->n_touched;
        for (uint32_t i = 0; i < res->n_touched; i++) {
            buf_put_bytes(&h->written, cache_here(n)->out.touched[res->first_touched + i].key);
        }
        list_push_back(&q->held, &h->link);
    }
    for (uint32_t i = 0; i < res->n_touched; i++) {
        home_applied(q->home, cache_here(n)->out.touched[res->first_touched + i].key, index);
    }
    home_close(q->home, index);
}

static void notify_held(struct group_cache *q, node_id_t node)
{
    home_held(q->home, node, cache_sm_holder_lease_ms(cache_machine(cache_group_of(q)), node));
}

static void notify_home(struct node *n, struct group_cache *q, uint64_t index, slice_t op, const struct cache_result *res)
{
    struct reader r = reader_of(op);
    home_clock(q->home, n->now_ms);
    switch (reader_u8(&r)) {
    case CACHE_ENTRY_PART:
    case CACHE_ENTRY_LEASE:
        right_applied(n, q, op);
        settled_reply(n, cache_group_of(q), index, res->req,
                       reply_result(slice_of(cache_here(n)->out.replies.ptr + res->reply_off, res->reply_len)));
        break;
    case CACHE_ENTRY_FLUSH: flush_applied(q, index, op, res); break;
    case CACHE_ENTRY_FENCE:
        reader_u64(&r), reader_u64(&r), reader_u64(&r);
        home_fenced(q->home, reader_bytes(&r));
        break;
    case CACHE_ENTRY_DUE: due_applied(n, q, index, res); break;
    case CACHE_ENTRY_UNFILL: /* who waits for the right hears of it by its line's end */
        reader_u64(&r), reader_u64(&r), reader_u64(&r);
        home_applied(q->home, reader_bytes(&r), index);
        home_close(q->home, index);
        break;
    case CACHE_ENTRY_HOLD: notify_held(q, reader_u32(&r)); break;
    case CACHE_ENTRY_UNHOLD: home_unheld(q->home, reader_u32(&r)); break;
    default: break;
    }
}

/* A write that nobody waits for any more: it was answered long ago. */
static void write_dropped(struct node *n, struct group_cache *q, uint64_t index, slice_t op)
{
    home_clock(q->home, n->now_ms);
    right_applied(n, q, op);
    if (op.len > 0 && op.ptr[0] == CACHE_ENTRY_FLUSH) {
        flush_done(q, index, op, 0);
    }
}

/* Sends the result of an entry in the format that a Raft leader uses. The coherence fields are 0,
 * because no node owns a cached copy under PBFT. */
static void send_result(struct node *n, struct node_group *g, struct request_id req, slice_t replies)
{
    struct buf *out = &group_cache(g)->written;
    struct reader r = reader_of(replies);
    uint32_t count = reader_u32(&r);
    buf_clear(out);
    buf_put_u64(out, 0);
    buf_put_u32(out, count);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_bytes(out, reader_bytes(&r));
        buf_put_u64(out, reader_u64(&r));
        buf_put_u64(out, reader_u64(&r));
        buf_put_u8(out, reader_u8(&r));
        buf_put_u8(out, 0);
        buf_put_u64(out, 0);
    }
    group_send_result(n, g, req, buf_slice(out));
}

/* Under PBFT, wakes this node's clients that wait for a lease to fill, and replies to its own requests. */
static void bft_applied(struct node *n, struct node_group *g, slice_t op, const struct cache_result *res)
{
    struct reader r = reader_of(op);
    uint8_t kind = reader_u8(&r);
    if (kind == CACHE_ENTRY_UNFILL && doors_cache_waits(n)) {
        reader_u64(&r), reader_u64(&r), reader_u64(&r);
        doors_cache_gone(n, reader_bytes(&r));
    }
    if ((res->req.origin & ~(uint64_t)1) == n->origin) {
        slice_t replies = slice_of(cache_here(n)->out.replies.ptr + res->reply_off, res->reply_len);
        (kind == CACHE_ENTRY_LEASE || kind == CACHE_ENTRY_PART ? group_send_result : send_result)(n, g, res->req, replies);
    }
}

/* H3 */
void cache_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    uint64_t index = e->index;
    slice_t op = e->op;
    struct group_cache *q = group_cache(g);
    struct cache_out *out = &cache_here(n)->out;
    cache_out_clear(out);
    q->applying = e;
    uint64_t work_before = scripts_work_done(cache_here(n)->scripts);
    cache_sm_apply(cache_machine(cache_group_of(q)), index, g->applied_time, op, out);
    costly_add_work(n, scripts_work_done(cache_here(n)->scripts) - work_before);
    q->applying = NULL;
    for (uint32_t i = 0; i < out->n_touched; i++) {
        const struct cache_touched *t = &out->touched[i];
        t->exists ? eviction_key_used(n, t->key, false) : eviction_key_deleted(n, t->key);
        change_log_add(q, (struct key_change){.index = index, .key = t->key});
    }
    struct cache_large_ref kept;
    if (out->n_results > 0 && op.ptr[0] == CACHE_ENTRY_KEEP && cache_get_large_ref(slice_of(op.ptr + 1, op.len - 1), &kept)) {
        replaced_values_renew(n, &kept);
    }
    if (n->observer.on_output != NULL) {
        n->observer.on_output(n->observer.arg, g->id, e, out, 0);
    }
    if (q->home != NULL && out->n_results > 0) {
        const struct cache_result *res = &out->results[0];
        if (op.ptr[0] == CACHE_ENTRY_UNFILL && res->req.origin != 0) { /* A gateway has sent CACHE.INVALIDATE. */
            buf_clear(&q->written);
            cache_put_copy_count(&q->written, q->home, op);
            group_send_result(n, g, res->req, buf_slice(&q->written));
        }
        notify_home(n, q, index, op, res);
    } else if (q->home != NULL) {
        write_dropped(n, q, index, op);
    } else if (cache_here(n)->is_bft && out->n_results > 0) {
        bft_applied(n, g, op, &out->results[0]);
    }
    leader_entry_applied(g, &q->due);
    leader_entry_applied(g, &q->bound);
    leader_entry_applied(g, &q->order);
    leader_entry_applied(g, &q->refill);
    cache_discard_released(n, g);
}

void cache_lead(struct node *n, struct node_group *g)
{
    if (!g->may.grant_leases) {
        return;
    }
    struct group_cache *q = group_cache(g);
    syn_assert(q->home == NULL);
    node_id_t holders[CACHE_HOLDERS_MAX];
    uint32_t count = cache_sm_holders(cache_machine(cache_group_of(q)), holders);
    struct home_options o = {.group = g->id, .epoch = g->term, .lease_ms = n->opt.cache_lease_ms, .hash_key = n->hash_key, .back = n->opt.cache_back, .unholds = true,
                             .gateway_slots = (uint32_t)bound_of(bounds_or_default(n->opt.bounds), BOUND_GATEWAY_SLOTS)};
    struct home_io io = cache_home_asks(q);
    io.release = home_release;
    io.written = home_written;
    q->home = home_new(&o, &io, n->now_ms, holders, count);
    home_suspend_leases(q->home, g->switch_state.phase != SWITCH_NONE);
    for (uint32_t i = 0; i < count; i++) {
        notify_held(q, holders[i]);
    }
    home_timers(q->home);
    memory_sharing_update(n);
}

/* --- duties */

uint64_t cache_next_due_ms(const struct node_group *g)
{
    return group_cache(g)->due.index == 0 ? cache_sm_next_due_ms(cache_machine(g)) : UINT64_MAX;
}

uint64_t cache_wake_ms(const struct node *n, const struct node_group *g)
{
    const struct group_cache *q = group_cache(g);
    uint64_t due = leader_entry_wake_ms(n, g, &q->due, cache_next_due_ms(g));
    uint64_t home = q->home != NULL ? home_deadline(q->home) : UINT64_MAX;
    return home < due ? home : due;
}

void cache_propose_due(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    uint64_t now = group_duty_now(n, g);
    if (!leader_entry_can_propose(n, g, &q->due) || cache_sm_next_due_ms(cache_machine(g)) > now || !leader_entry_has_room(n, &q->due)) {
        return;
    }
    /* Writes that add expiry times while expiry is behind earn it twice as much work, so that no write rate outruns it. */
    uint64_t added = cache_sm_expiries_added(cache_machine(g));
    uint64_t earned = added > q->expiries_served ? (added - q->expiries_served) / EXPIRIES_PER_DUE : 0;
    uint32_t most = LEADER_ENTRY_BURST + (uint32_t)(earned < EXTRA_DUES_MAX ? earned : EXTRA_DUES_MAX);
    struct buf e = number_entry(n, CACHE_ENTRY_DUE, now);
    if (leader_entry_propose_burst(n, g, &q->due, buf_slice(&e), cache_sm_next_due_ms(cache_machine(g)), most)) {
        q->expiries_served = q->due.burst < LEADER_ENTRY_BURST ? added : q->expiries_served + (uint64_t)(q->due.burst - LEADER_ENTRY_BURST) * EXPIRIES_PER_DUE;
    }
    buf_fini(&e);
}

void cache_home_timers(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    home_clock(q->home, n->now_ms);
    home_timers(q->home);
    for (node_id_t node; (node = home_to_forget(q->home)) != 0;) {
        cache_propose_node(q, CACHE_ENTRY_UNHOLD, node, 0);
    }
    settled_advance(n, g);
}

/* The leader stops waiting for a removed or unreachable node once its leases have expired. */
void cache_housekeeping(struct node *n, struct node_group *g)
{
    if (group_cache(g)->home != NULL) {
        cache_propose_scan_order(n, g);
        lending_check_neighbours(n, g);
        home_clock(group_cache(g)->home, n->now_ms);
        if (n->opt.cache_short_lease_ms != 0) {
            home_limit_idle_holders(group_cache(g)->home, n->opt.cache_short_lease_ms);
        }
    }
    node_id_t holders[CACHE_HOLDERS_MAX];
    uint32_t count = group_cache(g)->home != NULL ? cache_sm_holders(cache_machine(g), holders) : 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct node_peer *p = node_peer_of(n, holders[i]);
        if (p != NULL && !peer_linked(p)) {
            home_unreachable(group_cache(g)->home, holders[i]);
        } else if (p == NULL && holders[i] != n->opt.self) {
            home_left(group_cache(g)->home, holders[i]);
        }
    }
}
