/* What connections do with time: clients without a password and half commands that take too long, wrong passwords in a row.
 *
 * Invariants: D11 a connection that has not authenticated goes after LIMIT_PREAUTH_MS (I9). D5 a command that was begun comes to its
 * end, or the connection does, LIMIT_RESP_STALL_MS after its last byte (I9); between commands a client may be silent for ever. D6 a
 * wrong password waits for its answer, the longer the more of them came from that address (I14); a right one never waits, so that
 * nobody can lock out others by guessing. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/client_pause.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/server/cmd_waitaof.h"
#include "nodes/doors/parked_call.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/connections/spare_connections.h"

#include "utils/hash.h"
#include "utils/limits.h"

enum { HTTP_TIMER_MS = 1000, FAILED_MS = 1000, FAILED_MAX = 1000 };

/* Running the timers visits every connection, so it pauses for a millisecond for every so many of them. That keeps its
 * share of the loop small, however many there are. */
enum { CONNECTIONS_PER_PAUSE_MS = 500 };

void doors_wake(struct node *n, uint64_t at_ms)
{
    struct doors *d = n->doors;
    d->next_timer_ms = at_ms < d->next_timer_ms ? at_ms : d->next_timer_ms;
}

void conn_clock_opened(struct node *n, struct conn *c)
{
    if (c->kind == DOOR_HTTP) {
        doors_wake(n, n->now_ms + HTTP_TIMER_MS);
    } else if (!c->authenticated) {
        doors_wake(n, c->unauthenticated_since_ms + LIMIT_PREAUTH_MS);
    }
}

/* When the connection has taken too long, UINT64_MAX: it owes nothing. Bytes that wait because we do not read are no debt. */
static uint64_t overdue_ms(const struct node *n, const struct conn *c)
{
    if (c->kind == DOOR_HTTP || c->closing || (n->opt.is_gateway && c->admission.held)) {
        return UINT64_MAX;
    }
    if (!c->authenticated) {
        return busy_deadline_ms(n, c->unauthenticated_since_ms, LIMIT_PREAUTH_MS);
    }
    bool begun = c->seen_bytes > 0 || !resp_parser_is_idle(&c->resp); /* of what is skipped nothing is kept */
    return begun && !c->paused && !c->input_unparsed ? busy_deadline_ms(n, c->last_ms, LIMIT_RESP_STALL_MS) : UINT64_MAX;
}

void conn_clock_data(struct node *n, struct conn *c)
{
    doors_wake(n, overdue_ms(n, c));
}

slice_t conn_host(const struct conn *c)
{
    slice_t address = slice_str(c->remote);
    while (address.len > 0 && address.ptr[address.len - 1] != ':') {
        address.len--; /* the port is new each time */
    }
    return address;
}

static struct failed_logins *failed_logins_of(struct node *n, const struct conn *c)
{
    struct failed_logins *g = &n->doors->failed_logins[hash_bytes(n->hash_key, conn_host(c)) % LOGIN_BUCKETS];
    uint64_t forgiven = (n->now_ms - g->at_ms) / FAILED_MS;
    g->count -= forgiven < g->count ? (uint32_t)forgiven : g->count;
    g->at_ms += forgiven * FAILED_MS;
    return g;
}

uint32_t conn_failed_logins(struct node *n, const struct conn *c)
{
    return failed_logins_of(n, c)->count;
}

bool conn_login_failed(struct node *n, struct conn *c, uint64_t slot)
{
    struct failed_logins *g = failed_logins_of(n, c);
    metrics_refused(&n->metrics, REFUSED_AUTH);
    log_unauthenticated(n, c, "wrong user or password");
    g->count += g->count < FAILED_MAX;
    if (g->count <= LIMIT_FREE_LOGIN_FAILURES) {
        return false;
    }
    uint64_t wait = (uint64_t)FAILED_MS * (g->count / LIMIT_FREE_LOGIN_FAILURES);
    c->login_answer_ms = n->now_ms + (wait < LIMIT_LOGIN_DELAY_MS ? wait : LIMIT_LOGIN_DELAY_MS);
    c->login_slot = slot;
    conn_pause(n, c);
    doors_wake(n, c->login_answer_ms);
    return true;
}

static void login_answer(struct node *n, struct conn *c)
{
    if (login_overdue(n, c)) {
        return;
    }
    c->login_answer_ms = 0;
    if (c->kind == DOOR_HTTP) {
        http_door_wrong_password(n, c, c->login_slot);
    } else {
        conn_reply(n, c, c->login_slot, SLICE_LIT("-" WRONG_PASSWORD "\r\n"));
    }
    conn_resume(n, c);
}

static void conn_timers(struct node *n, struct conn *c)
{
    if (c->close_ms != 0) {
        if (n->now_ms >= c->close_ms) {
            conn_close_now(n, c);
        }
        doors_wake(n, c->close_ms);
        return;
    }
    if (c->login_answer_ms != 0 && n->now_ms >= c->login_answer_ms) {
        login_answer(n, c);
    }
    if (c->kind == DOOR_HTTP) {
        http_door_timers(n, c);
        doors_wake(n, n->now_ms + HTTP_TIMER_MS);
    } else if (n->now_ms >= overdue_ms(n, c)) {
        if (c->authenticated) {
            conn_refuse(n, c, REFUSED_SLOW, "ERR", "Protocol error: the command was not complete within 60 s");
        } else {
            log_unauthenticated(n, c, "not authenticated within 5 s");
            conn_refuse(n, c, REFUSED_NOAUTH, "NOAUTH", "not authenticated within 5 s: connect again and begin with AUTH");
        }
    }
    if (c->is_spare) {
        spare_timers(n, c);
    }
    admission_timers(n, c);
    if (c->unblock_due) {
        blocked_end_all(n, c, UNBLOCK_NONE);
    }
    sentinel_check_subscriber(n, c);
    apis_call(conn_timers, n, c);
    if (c->login_answer_ms != 0) {
        doors_wake(n, c->login_answer_ms);
    }
    doors_wake(n, overdue_ms(n, c));
}

void doors_timers(struct node *n)
{
    struct doors *d = n->doors;
    if (n->now_ms < d->next_timer_ms) {
        return;
    }
    d->next_timer_ms = UINT64_MAX;
    if (n->now_ms < d->next_scan_ms) {
        doors_wake(n, d->next_scan_ms);
    } else {
        d->next_scan_ms = n->now_ms + d->n_conns / CONNECTIONS_PER_PAUSE_MS;
        list_each(it, &d->all) {
            conn_timers(n, CONTAINER_OF(it, struct conn, all));
        }
    }
    client_pause_timers(n);
    parked_calls_run(n, &d->put_off);
    waitaof_timers(n);
    apis_call(timers, n);
}

uint64_t doors_deadline(const struct node *n)
{
    const struct doors *d = n->doors;
    bool waits = !list_empty(&d->ready) || !list_empty(&d->parts) || (d->n_output_chains > 0 && !list_empty(&d->dirty));
    services_each(s) {
        waits = waits || ((*s)->api != NULL && (*s)->api->has_pending_work != NULL && (*s)->api->has_pending_work(n));
    }
    uint64_t at = throttle_deadline_ms(n);
    for (const struct input_gate *g = d->gates; g < d->gates + 2; g++) {
        at = !list_empty(&g->waiting) && g->check_ms < at ? g->check_ms : at;
    }
    at = d->next_timer_ms < at ? d->next_timer_ms : at;
    return waits && d->pause_until_ms < at ? d->pause_until_ms : at; /* 0: at once */
}
