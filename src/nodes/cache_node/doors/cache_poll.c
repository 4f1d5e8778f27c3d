/* CACHE.STATE and CACHE.INVALIDATE: all nodes are asked about their lines of one key, and for CACHE.STATE its home about memory and the directory.
 *
 * Who has no link is not waited for, nor who loses it meanwhile; who has one and is silent, for POLL_MS. */
#include "nodes/base_node/members.h"
#include "communication/resp_fields.h"
#include "nodes/cache_node/cache_reply_format.h"
#include "nodes/cache_node/doors/cache_door.h"

enum { POLL_MS = 300 };

static void poll_fini(struct gather *g)
{
    struct cache_poll *p = (struct cache_poll *)g;
    list_remove(&p->link);
    buf_fini(&p->key);
    buf_fini(&p->home);
}

static bool can_ask(struct node *n, node_id_t node)
{
    const struct node_peer *p = node_peer_of(n, node);
    return node == n->opt.self || (p != NULL && peer_linked(p));
}

static const char *name_or_unknown(struct node *n, node_id_t id)
{
    return id == n->opt.self || node_peer_of(n, id) != NULL ? node_name_of(n, id) : "unknown";
}

/* epoch, version, exists, directory, owner, sharers: the home's words, or that it said none. */
static void put_home(struct node *n, const struct cache_poll *p, struct buf *out)
{
    struct reader r = reader_of(buf_slice(&p->home));
    reader_u8(&r);
    uint64_t epoch = reader_u64(&r), version = reader_u64(&r);
    bool exists = reader_u8(&r) == 1;
    uint8_t state = reader_u8(&r);
    node_id_t owner = reader_u32(&r);
    uint32_t sharers = reader_u32(&r);
    bool known = r.ok && state < HOME_STATES && reader_left(&r) == (size_t)sharers * 4;
    resp_field_u64(out, "epoch", known ? epoch : p->epoch);
    resp_bulk_str(out, "exists");
    known ? resp_int(out, exists) : resp_null(out);
    resp_bulk_str(out, "version");
    known ? resp_u64(out, version) : resp_null(out);
    resp_field_str(out, "directory", known ? HOME_STATE_NAMES[state] : "unknown");
    resp_bulk_str(out, "owner");
    known && owner != 0 ? resp_bulk_str(out, name_or_unknown(n, owner)) : resp_null(out);
    resp_bulk_str(out, "sharers");
    resp_array(out, known ? sharers : 0);
    for (uint32_t i = 0; known && i < sharers; i++) {
        resp_bulk_str(out, name_or_unknown(n, reader_u32(&r)));
    }
}

static void put_state(struct node *n, const struct cache_poll *p, struct buf *out)
{
    const struct node_group *g = &n->groups[p->group];
    resp_map(out, 10);
    resp_field_bulk(out, "key", buf_slice(&p->key));
    resp_bulk_str(out, "group");
    resp_int(out, p->group);
    resp_bulk_str(out, "home");
    g->leader != 0 && !cache_here(n)->is_bft ? resp_bulk_str(out, node_name_of(n, g->leader)) : resp_null(out);
    put_home(n, p, out);
    resp_bulk_str(out, "nodes");
    resp_array(out, p->n_nodes);
    for (uint32_t i = 0; i < p->n_nodes; i++) {
        enum poll_answer answer = p->nodes[i].answer;
        resp_map(out, 3);
        resp_field_str(out, "node", name_or_unknown(n, p->nodes[i].node));
        resp_field_str(out, "state", answer == POLL_SEEN ? MESI_STATE_NAMES[p->nodes[i].state] : answer == POLL_WAITS ? "unknown" : "unreachable");
        resp_bulk_str(out, "version");
        answer == POLL_SEEN ? resp_u64(out, p->nodes[i].version) : resp_null(out);
    }
}

static void poll_end(struct node *n, struct gather *g, struct buf *out)
{
    const struct cache_poll *p = (struct cache_poll *)g;
    int64_t had = 0;
    uint32_t missing = 0;
    for (uint32_t i = 0; i < p->n_nodes; i++) {
        had += p->nodes[i].answer == POLL_SEEN && p->nodes[i].state != MESI_I;
        /* While the group has a leader, a node that is linked but has not answered yet is only slow. */
        missing += p->nodes[i].answer == POLL_UNREACHABLE || (p->nodes[i].answer == POLL_WAITS && n->groups[p->group].leader == 0);
    }
    if (p->drop && 2 * missing >= p->n_nodes) {
        resp_error(out, "UNCERTAIN", "%u of %u nodes did not answer, so their copies may remain: retry when a majority is reachable", missing, p->n_nodes);
    } else if (p->drop) {
        resp_int(out, had);
    } else {
        put_state(n, p, out);
    }
}

/* The home's result is kept. The answers of the other nodes are empty. */
static void poll_take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    (void)n, (void)number;
    buf_append_slice(&((struct cache_poll *)g)->home, result);
}

static const struct gather_kind POLL = {.size = sizeof(struct cache_poll), .take = poll_take, .end = poll_end, .fini = poll_fini};

/* Answers come in later turns, or at the end of this one: never before all are asked. */
static void done_home(struct node *n, struct request *r, struct reply a)
{
    list_each(it, &cache_doors(n)->polls) {
        struct cache_poll *p = CONTAINER_OF(it, struct cache_poll, link);
        if (p->txn == r->arg && p->home_asked != 0) {
            p->home_asked = 0;
            gather_answer(n, &p->g, 0, a.kind == REPLY_RESULT ? a.bytes : SLICE_NONE);
            return;
        }
    }
}

static void ask_home(struct node *n, struct cache_poll *p)
{
    node_id_t home = cache_here(n)->is_bft ? n->opt.self : n->groups[p->group].leader;
    if (home == 0 || !can_ask(n, home)) {
        return;
    }
    struct request *r = request_new(n, p->group, REQUEST_READ, false, done_home);
    r->arg = p->txn;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_STATE);
    buf_put_bytes(&r->payload, buf_slice(&p->key));
    p->home_asked = home;
    gather_expect(&p->g, 1);
    request_submit(n, r);
}

static void add_node(struct node *n, struct cache_poll *p, node_id_t node)
{
    bool known = cache_here(n)->is_bft, asked = !known && can_ask(n, node); /* it has no line */
    p->nodes[p->n_nodes].node = node;
    p->nodes[p->n_nodes++].answer = known ? POLL_SEEN : asked ? POLL_WAITS : POLL_UNREACHABLE;
    gather_expect(&p->g, asked);
    if (asked) {
        struct cache_msg m = {.kind = CACHE_MSG_LOOK, .group = p->group, .txn = p->txn, .dirty = p->drop, .key = buf_slice(&p->key)};
        cache_send(n, node, &m);
    }
}

static void done_unfill(struct node *n, struct request *r, struct reply a)
{
    door_done(n, r, a.kind == REPLY_RESULT ? reply_from_resp(cache_get_copy_count(a.bytes)) : a);
}

/* Without lines: there are no copies, and the right to fill the key ends. */
static void unfill(struct call *c, slice_t key)
{
    struct request *r = call_request(c, cache_group(c->n, key), REQUEST_WRITE, false);
    r->done = done_unfill;
    cache_put_request_head(c->n, r, CACHE_ENTRY_UNFILL);
    buf_put_bytes(&r->payload, key);
    call_submit(c, r);
}

void cache_poll_begin(struct call *c, slice_t key, bool drop)
{
    struct node *n = c->n;
    if (drop && cache_here(n)->lacks_copies) {
        unfill(c, key);
        return;
    }
    struct cache_poll *p = gather_new(n, &POLL, c);
    p->txn = ++cache_doors(n)->next_txn;
    p->until_ms = n->now_ms + POLL_MS;
    p->drop = drop;
    p->group = cache_group(n, key);
    p->epoch = n->groups[p->group].term;
    buf_append_slice(&p->key, key);
    list_push_back(&cache_doors(n)->polls, &p->link);
    doors_wake(n, p->until_ms);
    add_node(n, p, n->opt.self); /* its answer comes at the end of the turn */
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (node_is_member(n, n->peers[i].member.id)) {
            add_node(n, p, n->peers[i].member.id);
        }
    }
    if (!drop) {
        ask_home(n, p);
    }
    gather_go(n, &p->g);
}

/* Another node looks at our line, and may have it dropped when it is clean. */
static void on_look(struct node *n, node_id_t from, const struct cache_msg *m)
{
    struct cache_msg a = {.kind = CACHE_MSG_SEEN, .group = m->group, .txn = m->txn, .key = m->key};
    cacher_clock(cache_here(n)->cacher, n->now_ms, n->wall_ms);
    a.grant = (uint8_t)cacher_state(cache_here(n)->cacher, m->group, m->key, &a.version);
    a.epoch = n->groups[m->group].term;
    if (m->dirty) {
        cacher_drop(cache_here(n)->cacher, m->group, m->key);
        cache_unfill(&n->groups[m->group], m->key);
    }
    cache_send(n, from, &a);
}

void doors_cache_seen(struct node *n, node_id_t from, const struct cache_msg *m)
{
    if (m->kind == CACHE_MSG_LOOK) {
        on_look(n, from, m);
        return;
    }
    list_each(it, &cache_doors(n)->polls) {
        struct cache_poll *p = CONTAINER_OF(it, struct cache_poll, link);
        for (uint32_t i = 0; p->txn == m->txn && i < p->n_nodes; i++) {
            if (p->nodes[i].node == from && p->nodes[i].answer == POLL_WAITS && m->grant < MESI_STATES) {
                p->nodes[i].answer = POLL_SEEN;
                p->nodes[i].state = m->grant;
                p->nodes[i].version = m->version;
                p->epoch = m->epoch > p->epoch ? m->epoch : p->epoch;
                gather_answer(n, &p->g, 0, SLICE_NONE);
                return;
            }
        }
    }
}

void doors_cache_unlinked(struct node *n, node_id_t peer)
{
    list_each_safe(it, &cache_doors(n)->polls) {
        struct cache_poll *p = CONTAINER_OF(it, struct cache_poll, link);
        uint32_t gone = p->home_asked == peer;
        p->home_asked = gone ? 0 : p->home_asked;
        for (uint32_t i = 0; i < p->n_nodes; i++) {
            if (p->nodes[i].node == peer && p->nodes[i].answer == POLL_WAITS) {
                p->nodes[i].answer = POLL_UNREACHABLE;
                gone++;
            }
        }
        gather_cancel(n, &p->g, gone);
    }
}

void cache_polls_timers(struct node *n)
{
    list_each_safe(it, &cache_doors(n)->polls) {
        struct cache_poll *p = CONTAINER_OF(it, struct cache_poll, link);
        uint64_t until_ms = busy_extended_ms(n, p->until_ms, POLL_MS);
        if (n->now_ms >= until_ms) {
            gather_cancel(n, &p->g, p->g.awaited);
        } else {
            doors_wake(n, until_ms);
        }
    }
}
