/* This node's lines (cacher.h), and how they talk with the homes of their keys.
 *
 * Responsible for: carrying messages, many in one; clocks and timers of the cacher. Not for: what a message means (cacher.h, home.h), writes through
 * (keyspace/routing/line_command.c), nor for the groups' memories (cache_node/group_cache.c).
 *
 * Invariant: C1 a message to this node itself is handled in the turn in which it was made. */
#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/base_node/links.h"
#include "nodes/base_node/requests.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/routing/line_command.h"
#include "lua/scripts.h"

#include "communication/resp.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { MESSAGES_BYTES_MAX = 256 * 1024, SELF_ROUNDS_MAX = 1000, ASK_NEXT_MS = 100, TXN_SHIFT = 40 };

static bool for_home(uint8_t kind)
{
    switch (kind) {
    case CACHE_MSG_GETS:
    case CACHE_MSG_GETX:
    case CACHE_MSG_UPGR:
    case CACHE_MSG_FLUSH:
    case CACHE_MSG_ACK:
    case CACHE_MSG_NOTED:
    case CACHE_MSG_LEASE:
    case CACHE_MSG_REPORT: return true;
    default: return false;
    }
}

void cache_send(struct node *n, node_id_t to, const struct cache_msg *m)
{
    if (to == n->opt.self) {
        cache_msg_put(&cache_here(n)->self[0], m);
        return;
    }
    if (id_is_gateway(to)) {
        lending_send(n, to, m);
        return;
    }
    struct node_peer *p = node_peer_of(n, to);
    if (p == NULL || !peer_linked(p)) {
        return; /* lost: whoever waits for the answer asks again */
    }
    struct buf *b = &cache_here(n)->to[p - n->peers];
    struct cache_msg known = *m;
    if (m->kind == CACHE_MSG_LEASE && m->version != 0 && n->link_health.avoids_copies) {
        known.version = n->opt.cache_short_lease_ms; /* Writers wait for this lease each time that this node fails. */
    }
    cache_msg_put(b, &known);
    if (b->len > MESSAGES_BYTES_MAX) {
        cache_flush_links(n);
    }
}

void cache_flush_links(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct buf *b = &cache_here(n)->to[i];
        if (b->len > 0 && !peer_linked(&n->peers[i])) {
            buf_clear(b); /* the link went down in this turn: lost, as above */
        } else if (b->len > 0) {
            struct peer_msg m = {.kind = PEER_CACHE, .u.cache.messages = buf_slice(b)};
            links_send(n, &n->peers[i], &m);
            buf_clear(b);
        }
    }
}

/* A message for a home that is not here: who has none of the group's replicas learns only so that another node leads now. */
static void refer(struct node *n, node_id_t from, struct node_group *g)
{
    struct node_peer *p = node_peer_of(n, from);
    if (p != NULL && peer_linked(p) && g->leader != 0 && g->leader != n->opt.self && g->leader != from) {
        struct buf config = {0};
        struct peer_msg m = {.kind = PEER_PLACEMENT};
        consensus_config_encode(&g->placement, &config);
        m.u.placement = (struct peer_placement){.group = g->id, .leader = g->leader, .term = g->term, .config = buf_slice(&config)};
        links_send(n, p, &m);
        buf_fini(&config);
    }
}

/* False: nobody who keeps to the protocol sends that. */
static bool dispatch(struct node *n, node_id_t from, const struct cache_msg *m)
{
    struct node_group *g = &n->groups[m->group];
    if (n->opt.is_gateway) {
        return borrowing_receive(n, from, m);
    } else if (id_is_gateway(from)) {
        return lending_receive(n, from, m);
    } else if (m->kind == CACHE_MSG_LOOK || m->kind == CACHE_MSG_SEEN) {
        doors_cache_seen(n, from, m);
    } else if (m->kind == CACHE_MSG_USAGE) {
        return memory_sharing_receive(n, g, from, m);
    } else if (m->kind == CACHE_MSG_USED || m->kind == CACHE_MSG_POLICIES) {
        return eviction_receive(n, m);
    } else if (m->kind == CACHE_MSG_GRANT && switch_refuses_clients(n)) {
        return true; /* This node may have reported that it will acknowledge no further write. */
    } else if (!for_home(m->kind)) {
        cache_here(n)->cause = m->kind == CACHE_MSG_INV || m->kind == CACHE_MSG_NOTE ? m->txn : 0;
        cache_here(n)->cause_key = m->key;
        cache_here(n)->gateway_copies.may_have_lent |= m->kind == CACHE_MSG_EPOCH && m->version == CACHE_EPOCH_LENDS;
        bool ok = cacher_on(cache_here(n)->cacher, m);
        cache_here(n)->cause = 0;
        return ok;
    } else if (group_cache(g)->home != NULL) {
        home_clock(group_cache(g)->home, n->now_ms);
        schedule_mark(n, g->id);
        /* A node with several unreliable links asks only for short leases, but its earlier requests may arrive late. */
        struct cache_msg limited = *m;
        uint64_t short_ms = n->opt.cache_short_lease_ms;
        bool is_long = m->kind == CACHE_MSG_LEASE && short_ms != 0 && m->version > short_ms;
        const struct node_peer *p = is_long ? node_peer_of(n, from) : NULL;
        if (p != NULL && p->health.standing.unreliable_links > 1 &&
            p->health.standing.rank < n->link_health.standing.rank) {
            limited.version = short_ms;
        }
        bool ok = home_on(group_cache(g)->home, from, &limited);
        settled_advance(n, g);
        return ok;
    } else if (m->kind == CACHE_MSG_LEASE && from != n->opt.self) {
        refer(n, from, g);
    }
    return true;
}

/* Believed, it would make this node's lines deaf to all homes that the group will ever have (I38). */
static bool is_out_of_reach(const struct node_group *g, uint64_t epoch)
{
    uint64_t term = g->term > g->heard_term ? g->term : g->heard_term;
    return term > 0 && epoch > term && epoch - term > LIMIT_TERM_JUMP;
}

void cache_on_peer(struct node *n, node_id_t from, slice_t bytes)
{
    struct reader r = reader_of(bytes);
    struct cache_msg m;
    while (reader_left(&r) > 0) {
        if (!cache_msg_get(&r, &m) || m.group >= n->opt.groups || is_out_of_reach(&n->groups[m.group], m.epoch) ||
            (cache_here(n)->is_bft && m.kind != CACHE_MSG_USED)) {
            metrics_refused(&n->metrics, REFUSED_PEER);
            return;
        }
        if (!dispatch(n, from, &m)) {
            metrics_refused(&n->metrics, REFUSED_PEER);
        }
    }
}

/* The leader; who does not know it and has no replica asks one replica after the other, which will refer it. */
static void on_send(void *arg, const struct cache_msg *m)
{
    struct node *n = arg;
    if (n->opt.is_gateway) {
        borrowing_send(n, m);
        return;
    }
    if (m->kind == CACHE_MSG_REPORT && lending_withholds_report(n, m)) {
        return;
    }
    const struct node_group *g = &n->groups[m->group];
    node_id_t to = group_leader_hint(n, g);
    struct node_peer *p = node_peer_of(n, to);
    bool reaches = to == n->opt.self ? g->hosted : p != NULL && peer_linked(p);
    if (!reaches && !group_takes_part(n, g) && g->placement.count > 0) {
        to = g->placement.members[n->now_ms / ASK_NEXT_MS % g->placement.count].id;
    }
    cache_send(n, to, m);
}

static void on_reply(void *arg, uint64_t cookie, slice_t resp)
{
    doors_cache_reply(arg, cookie, resp);
}

static bool on_takes(void *arg, uint64_t cookie, uint32_t group, slice_t key, slice_t op, size_t bytes)
{
    return doors_cache_can_reply(arg, cookie, group, key, op, bytes);
}

static void on_gone(void *arg, uint32_t group, slice_t key)
{
    (void)group;
    doors_cache_gone(arg, key);
}

static void on_lost(void *arg, uint32_t group)
{
    doors_cache_lost(arg, group);
}

static void on_told(void *arg, uint32_t group, slice_t key, bool all)
{
    (void)group;
    doors_cache_told(arg, key, all, 0);
}

static void on_write(void *arg, uint32_t group, slice_t key, slice_t op, uint64_t cookie)
{
    line_command_write(arg, group, key, op, cookie);
}

static void on_moved(void *arg, uint32_t group, slice_t key, enum mesi_state from, enum mesi_state to, const char *bus, const char *why)
{
    cache_trace_line(arg, group, key, &(struct cache_step){from, to, bus, why});
}

enum mesi_state cache_seen(struct node *n, uint32_t group, slice_t key, uint64_t *version)
{
    struct node_group *g = &n->groups[group];
    struct cache_item item;
    if (!cache_here(n)->is_bft) {
        return cacher_state(cache_here(n)->cacher, group, key, version);
    }
    cache_sm_get(cache_machine(g), key, g->applied_time, &item, version);
    *version = item.exists ? *version : 0;
    return MESI_I;
}

/* C1. What is answered here may make further messages and writes: until there are none. */
void cache_turn(struct node *n)
{
    struct node_cache *c = cache_here(n);
    uint32_t rounds = 0;
    memory_sharing_turn(n);
    eviction_send_reports(n);
    while (c->self[0].len > 0) {
        syn_assert(++rounds < SELF_ROUNDS_MAX);
        buf_swap(&c->self[0], &c->self[1]);
        cache_on_peer(n, n->opt.self, buf_slice(&c->self[1]));
        buf_clear(&c->self[1]);
    }
    replaced_values_turn(n);
}

void cache_timers(struct node *n)
{
    cacher_timers(cache_here(n)->cacher);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct home *h = group_cache(&n->groups[i])->home;
        if (h != NULL && home_deadline(h) <= n->now_ms) {
            cache_home_timers(n, &n->groups[i]);
        }
    }
}

uint64_t cache_deadline(const struct node *n)
{
    uint64_t lines_ms = cacher_deadline(cache_here(n)->cacher), eviction_ms = eviction_deadline(n);
    return eviction_ms < lines_ms ? eviction_ms : lines_ms;
}

void cacher_open(struct node *n)
{
    const struct node_options *o = &n->opt;
    struct cacher_options co = {.groups = o->groups, .hash_key = n->hash_key, .back = o->cache_back, .entries_max = o->cache_entries,
                                .bytes_max = o->cache_bytes, .policy = o->cache_s3fifo ? LINES_S3FIFO : LINES_LRU, .lease_ms = o->cache_lease_ms,
                                .short_lease_ms = o->cache_short_lease_ms,
                                .flush_ms = o->cache_flush_ms, .first_txn = o->incarnation << TXN_SHIFT};
    struct cacher_io io = {n, on_send, on_reply, on_write, on_gone, on_lost, on_told, on_moved, on_takes, line_command_run};
    if (o->is_gateway) {
        borrowing_set_options(&co);
    }
    cache_out_init(&cache_here(n)->out);
    cache_here(n)->is_bft = consensus_is_bft(o->protocol);
    cache_here(n)->lacks_copies = cache_here(n)->is_bft || o->is_gateway;
    cache_here(n)->cacher = cacher_new(&co, &io);
    cacher_clock(cache_here(n)->cacher, n->now_ms, n->wall_ms);
}

void cacher_close(struct node *n)
{
    cacher_free(cache_here(n)->cacher);
    eviction_close(n);
    free(cache_here(n)->gateway_copies.former);
    cache_here(n)->gateway_copies = (struct gateway_copies){0};
    replaced_values_fini(n);
    scripts_free(cache_here(n)->scripts);
    cache_out_fini(&cache_here(n)->out);
    buf_fini(&cache_here(n)->self[0]);
    buf_fini(&cache_here(n)->self[1]);
    for (uint32_t i = 0; i < NODE_PEERS_MAX; i++) {
        buf_fini(&cache_here(n)->to[i]);
    }
}
