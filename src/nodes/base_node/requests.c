/* Requests on their way to whoever leads their group, and their answers on the way back.
 *
 * Responsible for: numbering requests, proposing them here or forwarding them, parking them while there is no leader, asking
 * again after a change of leader (the state machine knows a request by its number, so it happens once), giving up with the
 * right word: -LOADING or -NOQUORUM when it certainly was not done, -UNCERTAIN when it may have been. Also for carrying a session to
 * the groups that hold something of it (docs/internals/locks.md, "Sessions over groups"). Not for: what a request means, nor for what a leader does
 * with it (base_node/routing/leader_admission.c).
 *
 * Invariants: Q1 every request is answered exactly once, or cancelled. Q2 a request keeps its number however often it is sent
 * (R15). Q3 only a request that was never sent or proposed is answered "certainly not done". */
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/recovery/switch_refusal.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/base_node/routing/leader_admission.h"
#include "nodes/base_node/routing/write_order.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "communication/resp.h"
#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <stdio.h>

enum { BLOCKING_ATTEMPTS = 8, PARKED_RETRY_MS = 10, SETTLING_RETRY_MS = 2, SETTLING_RETRIES = 8, REQUEST_KEEP_BYTES = 4096 };

/* A request has its own log entry or read, which costs about twice as much as one key in a batch. */
enum { REQUEST_WORK = 2 };

static bool request_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct request, by_seq)->seq == *(const uint64_t *)key;
}

struct request *request_find(struct node *n, uint64_t seq)
{
    struct map_node *m = map_find(&n->requests, hash_u64(seq), &seq, request_eq);
    return m != NULL ? CONTAINER_OF(m, struct request, by_seq) : NULL;
}

struct request *request_new(struct node *n, uint32_t group, enum request_kind kind, bool waits, request_done_fn done)
{
    syn_assert(group < n->opt.groups);
    struct request *r = n->free_requests;
    struct buf payload = {0};
    if (r != NULL) {
        n->free_requests = (struct request *)r->by_seq.next;
        payload = r->payload;
        buf_clear(&payload);
    } else {
        r = xmalloc(sizeof *r);
    }
    *r = (struct request){.seq = n->next_seq++, .group = group, .kind = kind, .waits = waits, .done = done, .began_ms = n->now_ms};
    r->payload = payload;
    timer_init(&r->timer);
    list_init(&r->in_chain);
    map_insert(&n->requests, &r->by_seq, hash_u64(r->seq));
    list_push_back(&n->groups[group].pending[waits], &r->in_group);
    n->n_requests++;
    return r;
}

void request_detach(struct node *n, struct request *r)
{
    map_remove(&n->requests, &r->by_seq);
    list_remove(&r->in_group);
    list_remove(&r->in_chain);
    wheel_cancel(&n->wheel, &r->timer);
    syn_assert(n->n_requests > 0);
    n->n_requests--;
    n->n_resent -= r->tries > 0 && !r->waits;
    n->pending_work -= r->work;
    backoff_request_ended(n, r);
}

void request_free_detached(struct node *n, struct request *r)
{
    if (r->payload.cap > REQUEST_KEEP_BYTES) {
        buf_fini(&r->payload);
    }
    r->by_seq.next = (struct map_node *)n->free_requests;
    n->free_requests = r;
}

void request_finish_detached(struct node *n, struct request *r, struct reply a)
{
    r->done(n, r, a);
    request_free_detached(n, r);
}

static void request_free(struct node *n, struct request *r)
{
    request_detach(n, r);
    request_free_detached(n, r);
}

struct request_id request_id_of(const struct node *n, const struct request *r)
{
    return (struct request_id){.origin = n->origin | (r->waits ? 1u : 0u), .seq = r->seq};
}

uint64_t request_low(const struct node *n, uint32_t group, bool waits)
{
    const struct list *l = &n->groups[group].pending[waits];
    return list_empty(l) ? n->next_seq : CONTAINER_OF(l->next, struct request, in_group)->seq;
}

void request_done_ignore(struct node *n, struct request *r, struct reply a)
{
    (void)n, (void)r, (void)a;
}

void request_finish(struct node *n, struct request *r, struct reply a)
{
    if (r->state == REQUEST_PARKED) {
        n->n_parked--;
    }
    if (r->tries > 0 && a.kind == REPLY_RESULT && !services_result_is_final(n, r, &a.bytes)) {
        r->state = REQUEST_PARKED;
        n->n_parked++;
        return;
    }
    if (MUTANT("S67") && a.kind == REPLY_RESULT) {
        a = reply_from_resp(a.bytes);
    }
    syn_assert(a.bytes.len > 0);
    r->done(n, r, a);
    request_free(n, r);
}

static void request_fail(struct node *n, struct request *r, enum reply_kind kind, const char *word, const char *text)
{
    struct buf b;
    buf_init(&b);
    resp_error(&b, word, "%s", text);
    request_finish(n, r, (struct reply){kind, buf_slice(&b)});
    buf_fini(&b);
}

static void request_set_state(struct node *n, struct request *r, enum request_state state)
{
    if (state == REQUEST_PARKED) {
        n->n_parked++;
        n->groups[r->group].held_chains |= (uint8_t)(list_empty(&r->in_chain) ? 0 : 1u << r->chain);
    }
    r->state = state;
}

static bool route_forward(struct node *n, struct request *r, node_id_t to)
{
    struct node_peer *p = node_peer_of(n, to);
    if (p == NULL || !peer_linked(p)) {
        return false;
    }
    struct peer_msg m = {.kind = PEER_FORWARD};
    m.u.forward.kind = (uint8_t)r->kind;
    m.u.forward.group = r->group;
    m.u.forward.req = r->seq;
    m.u.forward.payload = buf_slice(&r->payload);
    links_send(n, p, &m);
    r->sent_to = to;
    backoff_on_send(r);
    r->uncertain += r->kind == REQUEST_WRITE;
    request_set_state(n, r, REQUEST_SENT);
    return true;
}

/* A group that has no replica here that counts: its leader as last heard, else any of its replicas, in turn. */
static node_id_t route_guess(struct node *n, struct node_group *g, struct request *r)
{
    node_id_t leader = group_leader_hint(n, g);
    struct node_peer *p = node_peer_of(n, leader);
    if (p != NULL && peer_linked(p)) {
        return leader;
    }
    for (uint32_t i = 0; i < g->placement.count; i++) {
        node_id_t id = g->placement.members[(r->tries + i) % g->placement.count].id;
        p = node_peer_of(n, id);
        if (p != NULL && peer_linked(p)) {
            return id;
        }
    }
    return 0;
}

/* Returns true if a write that an overloaded leader has refused is tried again. The second half of its timeout is left
 * for the commit, so that lasting overload gives BUSY and not an unknown outcome. A request that may block, such as a
 * lock request with WAIT, also has its waiting time, but only a few attempts, because that time may be unlimited. */
static bool waits_for_room(const struct node *n, const struct request *r)
{
    uint64_t age_ms = n->now_ms - r->began_ms;
    bool has_time = age_ms < n->opt.request_timeout_ms / 2 || r->timeout_extensions > 0 || (r->waits && age_ms < r->wait_ms);
    return has_time && (!r->waits || r->busy_refusals < BLOCKING_ATTEMPTS);
}

/* The leader cannot take it now. "Nothing was done" is an answer only when no earlier attempt may still be done. */
static void route_not_taken(struct node *n, struct request *r, enum forward_status why)
{
    if (r->uncertain > 0 || r->is_cleanup || (why == FORWARD_BUSY && waits_for_room(n, r))) {
        request_set_state(n, r, REQUEST_PARKED);
        if (why == FORWARD_SEALED) { /* No retry could find out what became of the earlier attempt. */
            request_expire(n, r);
        }
        return;
    }
    request_set_state(n, r, REQUEST_PROPOSED);
    if (why == FORWARD_SEALED) {
        request_finish(n, r, (struct reply){REPLY_REFUSED, switch_refusal(n)});
    } else if (why == FORWARD_FULL) {
        struct buf text = {0};
        full_disk_describe(n, &n->groups[r->group], &text);
        buf_append_str(&text, ": nothing was done, make room there and retry");
        buf_put_u8(&text, 0);
        request_fail(n, r, REPLY_REFUSED, "FULL", (const char *)text.ptr);
        buf_fini(&text);
    } else {
        request_fail(n, r, REPLY_REFUSED, "BUSY", ROUTE_BUSY_TEXT);
    }
}

static void route_here(struct node *n, struct node_group *g, struct request *r)
{
    if (r->kind == REQUEST_READ) {
        bool taken = group_accepts_reads(g) && reads_add(n, g, r->seq, 0, buf_slice(&r->payload));
        request_set_state(n, r, taken ? REQUEST_READING : REQUEST_PARKED);
        return;
    }
    if (r->kind == REQUEST_ADMIN) {
        struct buf reply;
        buf_init(&reply);
        if (admin_execute(n, g, n->opt.self, buf_slice(&r->payload), &reply)) {
            r->state = REQUEST_READING;
            request_finish(n, r, reply_from_resp(buf_slice(&reply)));
        } else {
            request_set_state(n, r, REQUEST_PARKED);
        }
        buf_fini(&reply);
        return;
    }
    /* Its state first: a claim that finds nothing is answered, and the request freed, before this returns. */
    uint64_t seq = r->seq;
    r->uncertain++;
    backoff_on_send(r);
    request_set_state(n, r, REQUEST_PROPOSED);
    enum forward_status st = route_take(n, g, 0, seq, buf_slice(&r->payload));
    if (st == FORWARD_OK) {
        return;
    }
    r->uncertain--;
    backoff_on_refusal(n, r, st);
    if (st == FORWARD_FULL || st == FORWARD_SEALED || st == FORWARD_BUSY) {
        route_not_taken(n, r, st);
    } else {
        r->not_ready = st == FORWARD_NOT_READY;
        request_set_state(n, r, REQUEST_PARKED);
    }
}

/* It waits for a leader, unless it is new and too many do. */
static void route_park(struct node *n, struct request *r)
{
    if (r->tries > 0 || r->uncertain > 0 || r->is_cleanup || !bound_reached(n->opt.bounds, BOUND_PARKED, n->n_parked)) {
        request_set_state(n, r, REQUEST_PARKED);
        return;
    }
    request_set_state(n, r, REQUEST_PROPOSED);
    request_fail(n, r, REPLY_REFUSED, "BUSY", "too many requests wait for a leader: nothing was done, retry later");
}

/* Returns true if `r` may go to node `to` now. Otherwise it has been parked, or answered and freed. */
static bool route_admits(struct node *n, struct request *r, node_id_t to)
{
    enum forward_status st = write_order_holds(n, r, to) ? FORWARD_NOT_READY : r->awaits_room ? backoff_admit(n, r, to) : FORWARD_OK;
    if (st == FORWARD_BUSY) {
        route_not_taken(n, r, st);
    } else if (st != FORWARD_OK) {
        route_park(n, r);
    }
    return st == FORWARD_OK;
}

/* r is in no state here (just made, or taken out of its former one). May answer and free it. */
static void route_try(struct node *n, struct request *r)
{
    struct node_group *g = &n->groups[r->group];
    /* Where replicas may lie a node asks for itself alone: what it cannot reach a quorum for is not asked at all, so that it is certainly not done. */
    if (r->uncertain == 0 && node_is_stalled(n)) {
        route_park(n, r);
        return;
    }
    /* After an outage a gateway first confirms its access rules, so that no reply reaches a user who was deleted meanwhile. */
    if (n->opt.is_gateway && r->tries > 0 && r->payload.ptr[0] != SERVICE_ACCESS && !access_is_confirmed(n)) {
        route_park(n, r);
        return;
    }
    node_id_t source = r->kind == REQUEST_READ ? backup_read_source(n, buf_slice(&r->payload)) : 0;
    if (source == n->opt.self) {
        request_set_state(n, r, REQUEST_READING);
        backup_read_here(n, g, r->seq, 0, buf_slice(&r->payload));
        return;
    }
    if (source != 0 && route_forward(n, r, source)) {
        return;
    }
    if (group_leads(g) || (r->kind == REQUEST_READ && group_accepts_reads(g))) {
        if (route_admits(n, r, n->opt.self)) {
            route_here(n, g, r);
        }
        return;
    }
    node_id_t to = group_takes_part(n, g) && !g->amnesiac ? g->leader : route_guess(n, g, r);
    if (to == n->opt.self || to == 0 || (route_admits(n, r, to) && !route_forward(n, r, to))) {
        route_park(n, r);
    }
}

/* True: no log takes it, and it is answered. */
static bool is_too_long(struct node *n, struct request *r)
{
    size_t most = n->faults->request_bytes_max;
    if (r->payload.len <= most) {
        return false;
    }
    char text[128];
    snprintf(text, sizeof text, "this would be %zu bytes in the log, and the most is %zu: nothing was done, do it in parts", r->payload.len, most);
    request_set_state(n, r, REQUEST_PROPOSED);
    request_fail(n, r, REPLY_REFUSED, "LIMIT", text);
    return true;
}

/* True: where replicas may lie a request bears an origin that the protocol gives when it begins. One that was made before would be refused by all replicas. */
static bool is_too_early(struct node *n, struct request *r)
{
    if (r->kind != REQUEST_WRITE || !consensus_is_bft(n->opt.protocol)) {
        return false;
    }
    struct buf b = {0};
    route_no_leader(n, &b);
    request_set_state(n, r, REQUEST_PROPOSED);
    request_finish(n, r, (struct reply){REPLY_REFUSED, buf_slice(&b)});
    buf_fini(&b);
    return true;
}

void request_set_timeout(struct node *n, struct request *r, uint64_t ms)
{
    r->paused_ms = n->busy.paused_ms;
    wheel_set(&n->wheel, &r->timer, n->now_ms + ms);
}

void request_submit(struct node *n, struct request *r)
{
    if (n->groups[r->group].consensus == NULL && is_too_early(n, r)) {
        return;
    }
    if (r->payload.len > LIMIT_COMMAND_BYTES && is_too_long(n, r)) {
        return;
    }
    write_order_enter(n, r);
    if (!r->waits && !r->is_cleanup && r->work == 0) { /* A blocked request may wait for ever, and must not throttle others. */
        r->work = REQUEST_WORK + r->items + (uint32_t)(r->payload.len / WORK_UNIT_BYTES);
        n->pending_work += r->work;
    }
    if (!r->waits || r->wait_ms != WAIT_FOREVER) {
        request_set_timeout(n, r, n->opt.request_timeout_ms + (r->wait_ms != WAIT_FOREVER ? r->wait_ms : 0));
    }
    route_try(n, r);
}

/* Returns true if a write may have been executed so long ago that its group could forget the reply before another copy arrives. Half of the time for which
 * replies are kept is left for that copy's way (is_stale in links.c). */
static bool may_be_forgotten(const struct node *n, const struct request *r)
{
    return r->uncertain > 0 && !r->is_cleanup && n->now_ms - r->began_ms >= bound_of(n->opt.bounds, BOUND_IDEM_MS) / 2;
}

void request_expire(struct node *n, struct request *r)
{
    r->timeout_extensions = 0;
    r->is_cleanup = false;
    r->paused_ms = UINT64_MAX;
    wheel_set(&n->wheel, &r->timer, n->now_ms);
}

static void route_again(struct node *n, struct request *r)
{
    if (may_be_forgotten(n, r)) {
        bool has_ended = !n->opt.is_gateway && n->now_ms - r->began_ms > r->wait_ms; /* A gateway asks for the outcome until its timeout. */
        if (!r->waits || has_ended) { /* It fails in route_timers, because its callback could change a list that the caller walks. */
            request_expire(n, r);
            return;
        }
        services_request_is_late(r); /* A request whose wait has not ended must outlast leaders. */
    }
    if (r->state == REQUEST_PARKED) {
        n->n_parked--;
    }
    n->n_resent += r->tries == 0 && !r->waits;
    r->tries++;
    route_try(n, r);
}

/* All requests of a group once more, oldest first: those sent to a former leader may be lost, Q2 makes asking harmless. */
void route_leader_changed(struct node *n, struct node_group *g)
{
    if (!group_leads(g) && g->leader == 0 && group_leader_hint(n, g) == 0) {
        return;
    }
    g->held_chains = 0;
    g->backoff.ask_ms = 0;
    backoff_forget_room(&g->backoff);
    write_order_resend(n, g, false, route_again);
}

void route_peer_lost(struct node *n, node_id_t peer)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        for (int w = 0; w < 2; w++) {
            list_each(it, &n->groups[i].pending[w]) {
                struct request *r = CONTAINER_OF(it, struct request, in_group);
                if (r->state == REQUEST_SENT && r->sent_to == peer) {
                    request_set_state(n, r, REQUEST_PARKED);
                }
            }
        }
    }
}

void route_no_leader(const struct node *n, struct buf *b)
{
    uint32_t up = members_linked(n), all = n->opt.n_members;
    uint32_t need = members_quorum(n);
    if (up < need) {
        resp_error(b, "NOQUORUM", "this node reaches %u of %u members and needs %u: nothing was done, retry or ask another node", up, all, need);
    } else {
        resp_error(b, "LOADING", "no leader yet, or it did not answer in time: nothing was done, retry; synaxis status says what is missing");
    }
}

/* Was it told to come again when others have given up what it needs? Also said by a leader that has just begun. */
static bool is_settling(const struct request *r)
{
    return r->not_ready && r->kind == REQUEST_WRITE && services_write_is_retryable(buf_slice(&r->payload));
}

static void request_give_up(struct node *n, struct request *r)
{
    if (r->uncertain) {
        services_request_failed(n, r);
        request_fail(n, r, REPLY_UNCERTAIN, "UNCERTAIN", "no answer in time: it may have been done or not. Look first, or repeat it with the same IDEM id (of a message: ID)");
    } else if ((r->met_busy_leader || (r->awaits_room && n->groups[r->group].backoff.is_answered && !is_settling(r))) &&
               group_leader_hint(n, &n->groups[r->group]) != 0) {
        request_fail(n, r, REPLY_REFUSED, "BUSY", ROUTE_BUSY_TEXT);
    } else if (r->not_ready && n->groups[r->group].hosted && restored_awaits_replicas(n, &n->groups[r->group])) {
        request_fail(n, r, REPLY_REFUSED, "NOQUORUM", "the cluster was just restored, and accepts writes once more replicas have joined: "
                                                       "nothing was done, start the other nodes and retry");
    } else if (is_settling(r) && group_leader_hint(n, &n->groups[r->group]) != 0) {
        request_fail(n, r, REPLY_REFUSED, "BUSY", "another node holds unflushed writes of a key and did not give it up in time, the leader is new, "
                                                   "or long scripts keep the group busy: nothing was done, retry");
    } else {
        struct buf b = {0};
        route_no_leader(n, &b);
        request_finish(n, r, (struct reply){REPLY_REFUSED, buf_slice(&b)});
        buf_fini(&b);
    }
}

static void route_retry_parked(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        n->groups[i].held_chains = write_order_waiting_chains(&n->groups[i]);
        write_order_resend(n, &n->groups[i], true, route_again);
    }
}

static bool waits_on(struct node *n, struct request *r)
{
    if (r->is_cleanup && r->state == REQUEST_SENT) {
        request_set_state(n, r, REQUEST_PARKED);
    }
    uint64_t extension_ms = r->is_cleanup || reply_transfers_delay(n, r) ? n->opt.request_timeout_ms : busy_request_extension_ms(n, r);
    if (extension_ms > 0) {
        request_set_timeout(n, r, extension_ms);
        return true;
    }
    if (r->timeout_extensions == 0 || group_leader_hint(n, &n->groups[r->group]) == 0 || members_linked(n) < members_quorum(n)) {
        return false;
    }
    r->timeout_extensions--;
    request_set_timeout(n, r, n->opt.request_timeout_ms);
    return true;
}

void route_timers(struct node *n)
{
    struct list due;
    list_init(&due);
    if (n->now_ms >= n->transfers.check_ms) {
        reply_transfers_timers(n);
    }
    wheel_advance(&n->wheel, n->now_ms, &due);
    while (!list_empty(&due)) {
        struct request *r = CONTAINER_OF(due.next, struct request, timer.link);
        list_remove(due.next);
        if (!waits_on(n, r)) {
            request_give_up(n, r);
        }
    }
    if (n->n_parked > 0 && n->now_ms >= n->parked_retry_ms) {
        n->parked_retry_ms = n->now_ms + PARKED_RETRY_MS;
        route_retry_parked(n);
    }
}

uint64_t route_deadline(const struct node *n)
{
    return n->n_parked > 0 && n->parked_retry_ms < n->transfers.check_ms ? n->parked_retry_ms : n->transfers.check_ms;
}

void request_answer(struct node *n, uint64_t seq, struct reply a)
{
    struct request *r = request_find(n, seq);
    if (r != NULL) {
        request_finish(n, r, a);
    }
}

void request_refuse(struct node *n, uint64_t seq, slice_t error)
{
    struct request *r = request_find(n, seq);
    if (r == NULL) {
        return;
    }
    if (r->uncertain > 0) {
        request_give_up(n, r);
    } else {
        request_finish(n, r, (struct reply){REPLY_REFUSED, error});
    }
}

void route_note_leader(const struct node *n, struct node_group *g, node_id_t leader)
{
    if (!g->hosted && leader != 0) {
        g->leader = leader;
    } else if (leader != n->opt.self) {
        g->heard_leader = leader; /* 0: who was said to lead does not, and knows no better */
    }
}

void request_refused(struct node *n, uint64_t seq, enum forward_status status, node_id_t leader, node_id_t from)
{
    struct request *r = request_find(n, seq);
    if (r == NULL) {
        return;
    }
    struct node_group *g = &n->groups[r->group];
    bool own = from == n->opt.self;
    bool current = own ? r->state == REQUEST_PROPOSED : r->state == REQUEST_SENT && r->sent_to == from;
    if (own && !current) {
        return; /* our replica has seen what the leader says itself: one word counts for one attempt */
    }
    r->uncertain -= r->uncertain > 0 && r->kind == REQUEST_WRITE;
    if (current) {
        backoff_on_refusal(n, r, status);
    }
    switch (status) {
    case FORWARD_NOT_LEADER:
        route_note_leader(n, g, leader);
        /* fall through */
    case FORWARD_NOT_READY:
        if (current) {
            r->not_ready = status == FORWARD_NOT_READY;
            request_set_state(n, r, REQUEST_PARKED);
            uint64_t soon = n->now_ms + SETTLING_RETRY_MS; /* an owner takes one round and one flush */
            if (is_settling(r) && r->tries < SETTLING_RETRIES && soon < n->parked_retry_ms) {
                n->parked_retry_ms = soon;
            }
        }
        return;
    case FORWARD_BUSY:
    case FORWARD_FULL:
    case FORWARD_SEALED:
        if (current) {
            route_not_taken(n, r, status);
        }
        return;
    case FORWARD_NEED_ATTACH:
        if (current) {
            if (!services_register_session(n, r)) {
                request_not_understood(n, r);
            }
        }
        return;
    default: return;
    }
}

void request_again(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r != NULL) {
        route_again(n, r);
    }
}

void request_park(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r != NULL && r->state == REQUEST_READING) {
        request_set_state(n, r, REQUEST_PARKED);
    }
}

bool request_group(struct node *n, uint64_t seq, uint32_t *group)
{
    struct request *r = request_find(n, seq);
    if (r != NULL) {
        *group = r->group;
    }
    return r != NULL;
}

void request_cancel(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r == NULL) {
        return;
    }
    r->conn = 0;
    services_request_abandoned(n, r);
}

void request_drop(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r != NULL) {
        n->n_parked -= r->state == REQUEST_PARKED;
        request_free(n, r);
    }
}

void route_fini(struct node *n)
{
    struct map_node *m;
    while ((m = map_first(&n->requests)) != NULL) {
        struct request *r = CONTAINER_OF(m, struct request, by_seq);
        map_remove(&n->requests, m);
        buf_fini(&r->payload);
        free(r);
    }
}

void request_pool_fini(struct node *n)
{
    while (n->free_requests != NULL) {
        struct request *r = n->free_requests;
        n->free_requests = (struct request *)r->by_seq.next;
        buf_fini(&r->payload);
        free(r);
    }
}
