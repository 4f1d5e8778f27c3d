/* Manages the implicit session of locks that are acquired with the CONNECTION option. This node keeps the session alive
 * for as long as the connection is open.
 *
 * The connection is closed as soon as its locks may have been granted to other clients: when the session has ended, or
 * when no keepalive has been confirmed for a whole TTL. There is no other way to notify a RESP2 client, and a client
 * that is not notified would continue as if it held the locks. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "communication/resp_values.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/peers/peer_table.h"
#include "communication/resp.h"

/* A gateway may extend the TTL, but renews the session just as often. */
enum { TTL_MS = 10000, RENEW_MS = TTL_MS / 3 };

static struct conn_session *session_of(const struct conn *c)
{
    return &lock_conn(c)->session;
}

/* Closes a connection whose session has ended or may have expired. */
static void close_on_session_loss(struct node *n, struct conn *c)
{
    node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED),
             "closing connection %llu from %s: its session (TTL %d s) has ended or could not be renewed, so other "
             "clients may hold its CONNECTION locks",
             (unsigned long long)c->id, c->remote, (int)(session_of(c)->ttl_ms / 1000));
    bool has_pending = c->first_slot != c->next_slot;
    conn_refuse(n, c, REFUSED_SESSION, "NOSESSION",
                "this connection's session ended or could not be renewed in time, so its CONNECTION locks have "
                "expired: reconnect and take them again");
    if (has_pending) {
        conn_close_now(n, c); /* Do not wait for pending commands, which may block for minutes. */
    }
}

static bool is_error(slice_t reply, const char *prefix)
{
    return reply.len > strlen(prefix) && memcmp(reply.ptr, prefix, strlen(prefix)) == 0;
}

static void done_renewed(struct node *n, struct request *r, struct reply a)
{
    struct conn *c = conn_find(n, r->arg);
    if (c == NULL || session_of(c)->id != r->arg2 || c->closing) {
        return;
    }
    if (a.kind == REPLY_RESULT) {
        session_of(c)->valid_until_ms = r->began_ms + session_of(c)->ttl_ms;
    } else if (is_error(a.bytes, "-NOSESSION ")) {
        close_on_session_loss(n, c);
    }
}

static void renew(struct node *n, struct conn *c)
{
    struct lock_op op = {.kind = LOCK_OP_SESSION_KEEPALIVE, .session = session_of(c)->id};
    route_lock_op(n, 0, &op, done_renewed, c->id, session_of(c)->id);
    session_of(c)->renew_ms = n->now_ms + RENEW_MS;
}

static void end_session(struct node *n, uint64_t session)
{
    struct lock_op op = {.kind = LOCK_OP_SESSION_END, .session = session};
    route_internal(n, 0, &op);
}

/* Handles the reply to the SESSION_CREATE that conn_session_request() sent, and resumes the connection. If the
 * connection has closed in the meantime, ends the new session. */
static void done_conn_session(struct node *n, struct request *r, struct reply a)
{
    struct conn *c = conn_find(n, r->arg);
    struct resp_value v = resp_first_value(a.bytes);
    uint64_t id = 0;
    if (v.type == RT_BULK) {
        digits_u64(v.str, &id);
    }
    if (c == NULL) {
        if (id != 0) {
            end_session(n, id);
        }
        return;
    }
    session_of(c)->id = id;
    session_of(c)->requested = id != 0;
    session_of(c)->failed = id == 0;
    session_of(c)->renew_ms = r->began_ms + RENEW_MS;
    session_of(c)->valid_until_ms = r->began_ms + session_of(c)->ttl_ms;
    doors_wake(n, session_of(c)->renew_ms);
    c->retry = false;
    conn_resume(n, c);
}

void conn_session_request(struct node *n, struct conn *c)
{
    if (session_of(c)->requested) {
        return;
    }
    session_of(c)->requested = true;
    session_of(c)->ttl_ms = gateway_extend_ms(n, TTL_MS);
    struct lock_op op = {.kind = LOCK_OP_SESSION_CREATE,
                         .ttl_ms = session_of(c)->ttl_ms,
                         .owner = SLICE_LIT("connection"),
                         .group = c->db};
    route_lock_op(n, 0, &op, done_conn_session, c->id, 0);
}

/* Returns true if a pause has extended the session's deadline. A node that is cut off cannot rely on that. */
static bool is_in_grace_period(struct node *n, uint64_t deadline_ms)
{
    node_id_t leader = group_reachable_leader(n, &n->groups[0]);
    if (leader == 0 || members_linked(n) < members_quorum(n)) {
        return false;
    }
    /* A Raft leader allows for its own pause, even if this node regards it as slow. */
    const struct node_peer *p = consensus_is_bft(n->opt.protocol) ? NULL : node_peer_of(n, leader);
    return !grace_has_expired(n, deadline_ms) ||
           (p != NULL && p->busy.from_ms <= deadline_ms && n->now_ms < p->busy.heard_ms + GRACE_PERIOD_MS);
}

void conn_session_timers(struct node *n, struct conn *c)
{
    if (c->closing || session_of(c)->id == 0) {
        return;
    }
    uint64_t until_ms = session_of(c)->valid_until_ms;
    if (n->now_ms >= until_ms && is_in_grace_period(n, until_ms)) {
        until_ms = n->now_ms + n->opt.heartbeat_ms;
    }
    if (n->now_ms >= until_ms) {
        close_on_session_loss(n, c);
        return;
    }
    if (n->now_ms >= session_of(c)->renew_ms) {
        renew(n, c);
    }
    doors_wake(n, session_of(c)->renew_ms < until_ms ? session_of(c)->renew_ms : until_ms);
}

void conn_session_closed(struct node *n, struct conn *c)
{
    if (session_of(c)->id != 0) {
        end_session(n, session_of(c)->id);
    }
}
