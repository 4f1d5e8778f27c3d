/* Tracks the connections that have not authenticated, and limits what they can cost.
 *
 * Invariant: a connection within MAXCLIENTS is in doors.unauthenticated, oldest first, exactly while its client is not
 * authenticated.
 *
 * At the connection limit, the oldest of them is closed to make room for a new client, so they cannot lock out clients
 * that know the password. conn_set_limits() bounds their input and output, and conn_clock.c bounds their time. */
#include "nodes/doors/door.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/overload.h"

#include "utils/limits.h"

void conn_set_limits(const struct node *n, struct conn *c)
{
    bool authenticated = c->authenticated;
    struct resp_limits l = {
        .args_max = authenticated ? INT32_MAX : LIMIT_PREAUTH_ARGS,
        .bulk_bytes_max =
            authenticated ? (uint32_t)bound_of(n->opt.bounds, BOUND_VALUE_BYTES) : LIMIT_PREAUTH_ARG_BYTES,
        .inline_bytes_max = LIMIT_INLINE_BYTES,
        .command_bytes_max = authenticated ? client_memory_per_request(n) : LIMIT_PREAUTH_BYTES,
        .skip_bytes_max = authenticated ? LIMIT_SKIP_BYTES : 0,
    };
    if (authenticated) {
        l.whole_bytes_max = doors_limits(n)->element_bytes;
        l.args_bytes_max = doors_limits(n)->unit_bytes;
    }
    resp_parser_set_limits(&c->resp, &l);
    c->resp.accepts_long = authenticated;
    c->output_max = authenticated ? n->doors->output_max : LIMIT_PREAUTH_BYTES;
}

void conn_set_authenticated(struct node *n, struct conn *c, bool authenticated)
{
    /* Restart the login deadline only on a logout. A connection that was already unauthenticated keeps its deadline. */
    if (c->authenticated && !authenticated) {
        c->unauthenticated_since_ms = n->now_ms;
    }
    c->authenticated = authenticated;
    if (authenticated) {
        list_remove(&c->unauthenticated);
    } else if (list_empty(&c->unauthenticated) && !c->is_spare) {
        list_push_back(&n->doors->unauthenticated, &c->unauthenticated);
    }
    conn_set_limits(n, c);
}

void log_unauthenticated(struct node *n, const struct conn *c, const char *what)
{
    uint64_t suppressed;
    if (!log_limit_pass(&n->doors->unauthenticated_log, n->now_ms, &suppressed)) {
        metrics_add(&n->metrics, METRIC_LOG_LINES_HELD_BACK_TOTAL, 1);
    } else if (suppressed > 0) {
        node_log(n, LOG_WARN, ABOUT(CLIENT_REFUSED), "%s: %s (earlier events not logged: %llu)", c->remote, what,
                 (unsigned long long)suppressed);
    } else {
        node_log(n, LOG_WARN, ABOUT(CLIENT_REFUSED), "%s: %s", c->remote, what);
    }
}

bool doors_evict_unauthenticated(struct node *n)
{
    if (list_empty(&n->doors->unauthenticated)) {
        return false;
    }
    struct conn *c = CONTAINER_OF(n->doors->unauthenticated.next, struct conn, unauthenticated);
    metrics_refused(&n->metrics, REFUSED_CONNECTIONS);
    log_unauthenticated(n, c, "closed an unauthenticated connection to make room: the connection limit is reached");
    conn_end(n, c);
    return true;
}
