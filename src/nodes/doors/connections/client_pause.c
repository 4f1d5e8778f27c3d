/* Implements client_pause.h.
 *
 * Each node keeps the pause in memory, as an epoch and two deadlines. UNPAUSE begins a new epoch. Nodes merge what they
 * receive: the higher epoch wins, and within an epoch the later deadline does. PAUSE sends the state to every member,
 * which confirms it once the writes that it had begun are answered.
 *
 * The state is also sent at the start of every link. A node cannot serve before it has heard from a peer, so one that
 * restarts or joins during a pause is paused too.
 *
 * A member passes each pause on to its linked gateways, and confirms it after them. A gateway that was not linked at
 * that time may have begun writes, which the member holds back until the pause ends. */
#include "nodes/doors/connections/client_pause.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/doors/parked_call.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/number.h"

enum { RESEND_MS = 10 };

enum pause_mode { PAUSE_WRITE, PAUSE_ALL, PAUSE_MODES };

/* ADMIN_CLIENT_PAUSE has a u8 of this type, a u64 round, a u64 epoch, and the u64 milliseconds left of each mode. */
enum pause_message { PAUSE_NOTICE, PAUSE_REQUEST, PAUSE_CONFIRMATION };

struct client_pause {
    uint64_t epoch;
    uint64_t until_ms[PAUSE_MODES];     /* 0 if the mode is off; PAUSE_WRITE lasts at least as long as PAUSE_ALL */
    uint64_t began_ms;                  /* when this node stopped beginning writes */
    uint64_t round;                     /* counts the pauses that this node has asked its peers to confirm */
    uint64_t confirmed[NODE_PEERS_MAX]; /* the latest round that each of node.peers has confirmed */
    struct request_id relayed[NODE_PEERS_MAX]; /* the origin and latest round of each that gateways were asked for */
    uint64_t gateway_round, gateway_resend_ms; /* the round that this node's gateways must confirm */
};

/* A CLIENT PAUSE that waits for its confirmations. */
struct pause_attempt {
    enum pause_mode mode;
    uint64_t duration_ms, epoch, round, resend_ms;
};

struct parked_pause {
    struct parked_call call;
    struct pause_attempt attempt;
};

struct client_pause *client_pause_new(void)
{
    return xcalloc(1, sizeof(struct client_pause));
}

/* --- Which commands wait */

static bool is_paused(const struct node *n, enum pause_mode mode)
{
    return n->doors->pause->until_ms[mode] != 0;
}

static bool uses_keyspace(const struct command *cmd)
{
    return cmd->names[0].kind == NAME_KEY || strcmp(cmd->group, "stream") == 0 ||
           (cmd->exec != NULL && !(cmd->traits & TRAIT_SCRIPTS_ONLY));
}

/* As in Redis, PFCOUNT counts as a write. `first` is the argument after the command's name. */
static bool may_write(struct node *n, const struct command *cmd, slice_t first)
{
    return (cmd->flags & CMD_WRITE || strcmp(cmd->name, "PFCOUNT") == 0) && uses_keyspace(cmd) &&
           !(cmd->traits & TRAIT_RUNS_SCRIPT && predict_read_only_script(n, cmd, first));
}

static bool must_wait(struct node *n, const struct command *cmd, slice_t first)
{
    if (!is_paused(n, PAUSE_ALL)) {
        return may_write(n, cmd, first);
    }
    return uses_keyspace(cmd) || (strcmp(cmd->name, "CLIENT") == 0 && slice_ieq(first, "PAUSE"));
}

static bool transaction_must_wait(struct node *n, const struct multi_state *m)
{
    struct reader r = reader_of(buf_slice(&m->commands));
    bool waits = false;
    for (uint32_t i = 0; i < m->n && !waits; i++) {
        uint32_t argc = reader_u32(&r);
        const struct command *cmd = command_find(n->doors, reader_bytes(&r));
        waits = must_wait(n, cmd, argc > 1 ? reader_bytes(&r) : SLICE_NONE);
        for (uint32_t k = 2; k < argc; k++) {
            reader_bytes(&r);
        }
    }
    return waits;
}

bool client_pause_holds(struct call *c)
{
    struct conn *conn = c->conn;
    if (!is_paused(c->n, PAUSE_WRITE)) {
        return false;
    }
    bool is_exec = conn->multi_state != NULL && strcmp(c->cmd->name, "EXEC") == 0;
    conn->held_by_pause = is_exec ? transaction_must_wait(c->n, conn->multi_state)
                                  : must_wait(c->n, c->cmd, c->argc > 1 ? c->argv[1] : SLICE_NONE);
    c->again = conn->held_by_pause;
    return c->again;
}

bool client_pause_refuses(struct call *c)
{
    if (!is_paused(c->n, PAUSE_WRITE) || !may_write(c->n, c->cmd, c->argc > 1 ? c->argv[1] : SLICE_NONE)) {
        return false;
    }
    call_error(c, "BUSY", "writes are paused by CLIENT PAUSE: nothing was done, retry later");
    return true;
}

/* Returns true if a client still waits for a write that began before the pause. Blocked clients do not count. */
static bool has_writes_in_flight(const struct node *n)
{
    const struct doors *d = n->doors;
    if (!is_paused(n, PAUSE_WRITE)) {
        return false;
    }
    list_each (it, &d->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
            const struct door_slot *s = conn_slot(c, slot);
            const struct command *cmd = !s->done && s->stats != NULL ? d->table[s->stats - d->stats] : NULL;
            /* Read-only scripts keep beginning during the pause, so they could delay it for ever. */
            if (cmd != NULL && cmd->flags & CMD_WRITE && uses_keyspace(cmd) && !slot_may_block(s) &&
                (!(cmd->traits & TRAIT_RUNS_SCRIPT) || s->began_ms <= d->pause->began_ms)) {
                return true;
            }
        }
    }
    return exec_has_retries(d);
}

/* --- Beginning and ending a pause */

static void extend(struct node *n, enum pause_mode mode, uint64_t duration_ms)
{
    struct client_pause *p = n->doors->pause;
    if (duration_ms == 0) {
        return;
    }
    if (!is_paused(n, PAUSE_WRITE)) {
        p->began_ms = n->now_ms;
        node_log(n, LOG_WARN, ABOUT(AUDIT), "clients are paused for %llu ms by CLIENT PAUSE",
                 (unsigned long long)duration_ms);
    }
    uint64_t until_ms = n->now_ms + duration_ms;
    for (uint32_t i = 0; i <= mode; i++) {
        p->until_ms[i] = until_ms > p->until_ms[i] ? until_ms : p->until_ms[i];
    }
    doors_wake(n, until_ms);
}

/* Turns a mode off. The commands that the other mode covers are held again when they are resumed. */
static void end_mode(struct node *n, enum pause_mode mode)
{
    n->doors->pause->until_ms[mode] = 0;
    gateways_each (w, n) {
        w->missed_pause &= mode != PAUSE_WRITE;
    }
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->held_by_pause) {
            c->held_by_pause = c->retry = false;
            conn_resume(n, c);
        }
    }
}

static void announce_to_gateways(struct node *n)
{
    gateways_each (w, n) {
        client_pause_announce(n, &w->peer);
    }
}

static void begin_epoch(struct node *n, uint64_t epoch)
{
    n->doors->pause->epoch = epoch;
    end_mode(n, PAUSE_ALL);
    end_mode(n, PAUSE_WRITE);
    announce_to_gateways(n);
}

void client_pause_timers(struct node *n)
{
    for (enum pause_mode mode = PAUSE_WRITE; mode < PAUSE_MODES; mode++) {
        uint64_t until_ms = n->doors->pause->until_ms[mode];
        if (until_ms > n->now_ms) {
            doors_wake(n, until_ms);
        } else if (until_ms != 0) {
            end_mode(n, mode);
        }
    }
}

/* --- Messages between nodes */

static void send_state(struct node *n, struct node_peer *to, enum pause_message type, uint64_t round)
{
    const struct client_pause *p = n->doors->pause;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_CLIENT_PAUSE);
    buf_put_u8(&op, (uint8_t)type);
    buf_put_u64(&op, round);
    buf_put_u64(&op, p->epoch);
    for (uint32_t i = 0; i < PAUSE_MODES; i++) {
        buf_put_u64(&op, p->until_ms[i] > n->now_ms ? p->until_ms[i] - n->now_ms : 0);
    }
    admin_notify(n, to, 0, buf_slice(&op));
    buf_fini(&op);
}

void client_pause_announce(struct node *n, struct node_peer *to)
{
    if (gateway_of(to) != NULL) {
        gateway_of(to)->missed_pause = is_paused(n, PAUSE_WRITE);
    }
    if (n->doors->pause->epoch != 0 || is_paused(n, PAUSE_WRITE) || gateway_of(to) != NULL) {
        send_state(n, to, PAUSE_NOTICE, 0);
    }
}

/* Returns a linked gateway that has not confirmed the pause, or 0. Such gateways are asked again from time to time. */
static node_id_t ask_gateways(struct node *n)
{
    struct client_pause *p = n->doors->pause;
    node_id_t missing = 0;
    bool due = n->now_ms >= p->gateway_resend_ms;
    gateways_each (w, n) {
        if (peer_linked(&w->peer) && w->pause_confirmed < p->gateway_round) {
            missing = w->peer.member.id;
            if (due) {
                send_state(n, &w->peer, PAUSE_REQUEST, p->gateway_round);
            }
        }
    }
    p->gateway_resend_ms = due ? n->now_ms + RESEND_MS : p->gateway_resend_ms;
    return missing;
}

bool client_pause_on_gateway(struct node *n, struct gateway *w, struct reader *r)
{
    bool confirms = reader_u8(r) == PAUSE_CONFIRMATION;
    uint64_t round = reader_u64(r);
    if (confirms && round == n->doors->pause->gateway_round) {
        w->pause_confirmed = round;
    }
    return confirms && r->ok;
}

/* Passes a peer's request on to the gateways. Returns true once they have all confirmed it. */
static bool relay_request(struct node *n, const struct node_peer *from, uint64_t round)
{
    struct client_pause *p = n->doors->pause;
    struct request_id *relayed = &p->relayed[from - n->peers];
    if (relayed->origin != from->origin || round > relayed->seq) {
        *relayed = (struct request_id){from->origin, round};
        p->gateway_round++;
    }
    return ask_gateways(n) == 0;
}

void client_pause_receive(struct node *n, struct node_peer *from, struct reader *r)
{
    struct client_pause *p = n->doors->pause;
    uint8_t type = reader_u8(r);
    uint64_t round = reader_u64(r), epoch = reader_u64(r), write_ms = reader_u64(r), all_ms = reader_u64(r);
    if (!r->ok || write_ms > INT64_MAX || all_ms > write_ms) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    /* A gateway outlives the restart of all members, after which their epochs begin again. */
    if (epoch > p->epoch || (type == PAUSE_NOTICE && gateway_has_one_member(n))) {
        begin_epoch(n, epoch);
    }
    if (n->opt.is_gateway && type == PAUSE_REQUEST) {
        p->epoch = epoch;
    }
    if (type == PAUSE_CONFIRMATION) {
        uint64_t *confirmed = &p->confirmed[from - n->peers];
        *confirmed = round > *confirmed ? round : *confirmed;
        doors_wake(n, n->now_ms);
    } else if (epoch == p->epoch) {
        bool is_news = type == PAUSE_NOTICE && !is_paused(n, PAUSE_WRITE);
        extend(n, PAUSE_WRITE, write_ms);
        extend(n, PAUSE_ALL, all_ms);
        if (is_news) {
            announce_to_gateways(n);
        }
    }
    if (type == PAUSE_REQUEST && relay_request(n, from, round) && !has_writes_in_flight(n)) {
        send_state(n, from, PAUSE_CONFIRMATION, round);
    }
}

/* --- The commands */

/* Returns a member that has not confirmed the pause, or 0. Such members are asked again from time to time. */
static node_id_t ask_members(struct node *n, struct pause_attempt *a)
{
    node_id_t missing = has_writes_in_flight(n) ? n->opt.self : ask_gateways(n);
    bool due = n->now_ms >= a->resend_ms;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (node_is_member(n, n->peers[i].member.id) && n->doors->pause->confirmed[i] < a->round) {
            missing = n->peers[i].member.id;
            if (due) {
                send_state(n, &n->peers[i], PAUSE_REQUEST, a->round);
            }
        }
    }
    a->resend_ms = due ? n->now_ms + RESEND_MS : a->resend_ms;
    return missing;
}

static void await_members(struct call *c, struct parked_call *parked)
{
    struct node *n = c->n;
    struct pause_attempt *a = &((struct parked_pause *)parked)->attempt;
    /* An UNPAUSE that arrives now may have been acknowledged before this command was sent, so the pause starts again.
     */
    if (a->round == 0 || a->epoch != n->doors->pause->epoch) {
        a->epoch = n->doors->pause->epoch;
        a->round = ++n->doors->pause->round;
        n->doors->pause->gateway_round++;
        extend(n, a->mode, a->duration_ms);
    }
    node_id_t missing = ask_members(n, a);
    if (missing == 0) {
        resp_simple(c->reply, "OK");
    } else if (busy_waited_ms(n, parked->began_ms) >= n->opt.request_timeout_ms) {
        call_error(c, "UNCERTAIN",
                   "%s has not confirmed the pause and may still accept writes, while other nodes are paused: repeat "
                   "the command, or send CLIENT UNPAUSE",
                   node_name_of(n, missing));
    } else {
        ((struct parked_pause *)call_park(c, parked->kind, &n->doors->put_off))->attempt = *a;
        doors_wake(n, a->resend_ms);
    }
}

void client_pause(struct call *c)
{
    static const struct parked_kind kind = {.size = sizeof(struct parked_pause), .run = await_members};
    enum pause_mode mode = c->argc == 4 && slice_ieq(c->argv[3], "WRITE") ? PAUSE_WRITE : PAUSE_ALL;
    int64_t duration_ms;
    if (c->argc == 4 && mode == PAUSE_ALL && !slice_ieq(c->argv[3], "ALL")) {
        call_error(c, "ERR", "CLIENT PAUSE mode must be WRITE or ALL");
    } else if (!number_parse(c->argv[2], &duration_ms)) {
        call_error(c, "ERR", "timeout is not an integer or out of range");
    } else if (duration_ms < 0) {
        call_error(c, "ERR", "timeout is negative");
    } else if (consensus_is_bft(c->n->opt.protocol)) {
        call_error(c, "ERR",
                   "CLIENT PAUSE is not supported with CONSENSUS_TYPE=pbft, where no single node may stop the others: "
                   "stop the writers instead");
    } else if (!call_alone(c)) {
        return;
    } else if (members_linked(c->n) < c->n->opt.n_members) {
        call_error(c, "ERR",
                   "a member is unreachable, and its clients could keep writing: nothing was paused, start or remove "
                   "that node (see CLUSTER.NODES)");
    } else {
        struct parked_pause *parked = parked_call_new(c, &kind);
        parked->attempt = (struct pause_attempt){.mode = mode, .duration_ms = (uint64_t)duration_ms};
        c->later = true;
        parked_call_run(c->n, &parked->call);
    }
}

void client_unpause(struct call *c)
{
    struct node *n = c->n;
    if (!consensus_is_bft(n->opt.protocol)) {
        begin_epoch(n, n->doors->pause->epoch + 1);
        for (uint32_t i = 0; i < n->n_peers; i++) {
            client_pause_announce(n, &n->peers[i]);
        }
    }
    resp_simple(c->reply, "OK");
}
