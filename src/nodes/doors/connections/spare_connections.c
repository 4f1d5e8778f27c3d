/* Implements spare_connections.h. */
#include "nodes/doors/connections/spare_connections.h"

#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/doors.h"
#include "utils/limits.h"

#define FULL_TEXT "max number of clients reached"

static bool is_administrator(const struct node *n, const struct conn *c)
{
    const slice_t kill = SLICE_LIT("KILL");
    return access_may(n, c, "CLIENT", &kill);
}

static bool is_client_command(const struct call *c, const char *subcommand)
{
    return c->argc > 1 && slice_ieq(c->argv[0], "CLIENT") && slice_ieq(c->argv[1], subcommand);
}

/* Returns true for a HELLO or CLIENT that ends with SETNAME and ADMIN_CLIENT_NAME. */
static bool takes_admin_name(const struct call *c)
{
    return c->argc > 2 && (slice_ieq(c->argv[0], "HELLO") || is_client_command(c, "SETNAME")) &&
           slice_ieq(c->argv[c->argc - 2], "SETNAME") && slice_eq(c->argv[c->argc - 1], SLICE_LIT(ADMIN_CLIENT_NAME));
}

static void note_refusal(struct node *n, struct conn *c)
{
    metrics_refused(&n->metrics, REFUSED_CONNECTIONS);
    log_unauthenticated(n, c, FULL_TEXT ": close connections with CLIENT KILL, or raise MAXCLIENTS");
    conn_close(n, c);
}

static void refuse_call(struct call *c)
{
    call_error(c, "ERR", FULL_TEXT);
    note_refusal(c->n, c->conn);
}

static void refuse_connection(struct node *n, struct conn *c)
{
    if (c->kind == DOOR_HTTP) {
        http_door_refuse(n, c, 503, FULL_TEXT);
    } else {
        conn_answer(n, c, conn_alloc_slot(c), SLICE_LIT("-ERR " FULL_TEXT "\r\n"));
    }
    note_refusal(n, c);
}

bool spare_refuses_command(struct call *c)
{
    bool shows_purpose = slice_eq(buf_slice(&c->conn->name), SLICE_LIT(ADMIN_CLIENT_NAME)) ||
                         is_client_command(c, "LIST") || is_client_command(c, "KILL");
    if (shows_purpose && is_administrator(c->n, c->conn)) {
        c->conn->spare_is_in_use = true;
    } else if (!slice_ieq(c->argv[0], "AUTH") && !takes_admin_name(c)) {
        refuse_call(c);
        return true;
    }
    return false;
}

void spare_check_login(struct call *c)
{
    if (c->conn->authenticated && !c->conn->closing && !is_administrator(c->n, c->conn)) {
        refuse_call(c);
    }
}

bool spare_refuses_request(struct node *n, struct conn *c, const struct http_request *r)
{
    static const char *const PATHS[] = {"/",       "/health",     "/cluster",        "/connections",
                                        "/events", "/raft/state", "/consensus/state"};
    bool allowed = access_path_is_open(r) || access_path_is_metrics(r);
    for (size_t i = 0; i < sizeof PATHS / sizeof *PATHS; i++) {
        allowed = allowed || slice_eq(r->path, slice_str(PATHS[i]));
    }
    c->spare_is_in_use = allowed;
    if (!allowed) {
        refuse_connection(n, c);
    }
    return !allowed;
}

void spare_timers(struct node *n, struct conn *c)
{
    if (c->closing) {
        return;
    }
    if (c->paused || c->first_slot < c->next_slot || c->watcher != NULL) {
        c->last_ms = n->now_ms; /* The client is waiting for this node. */
    }
    uint64_t due_ms = busy_deadline_ms(n, c->last_ms, c->spare_is_in_use ? LIMIT_SPARE_IDLE_MS : LIMIT_SPARE_WAIT_MS);
    if (n->now_ms < due_ms) {
        doors_wake(n, due_ms);
    } else if (c->spare_is_in_use) {
        conn_close(n, c);
    } else {
        refuse_connection(n, c);
    }
}

void doors_evict_spare(struct node *n, enum door_kind kind)
{
    struct conn *victim = NULL;
    int victim_rank = -1;
    list_each (it, &n->doors->spares) {
        struct conn *c = CONTAINER_OF(it, struct conn, spares);
        int rank = c->closing ? 2 : !c->spare_is_in_use;
        if (c->kind == kind && rank > victim_rank) {
            victim = c;
            victim_rank = rank;
        }
    }
    if (victim != NULL) {
        if (!victim->closing && !victim->spare_is_in_use) {
            refuse_connection(n, victim);
        }
        conn_flush_and_end(n, victim);
    }
}

bool doors_are_full(const struct node *n)
{
    uint64_t ordinary = n->doors->n_conns;
    list_each (it, &n->doors->spares) {
        ordinary--;
    }
    return ordinary >= clients_limit(n);
}
