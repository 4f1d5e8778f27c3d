/* Runs transactions outside the handler of EXEC: those sent over HTTP, and those that are retried because this node's
 * cached information about a topic was stale. */
#include "nodes/doors/transactions/multi.h"

#include "nodes/doors/parked_call.h"

enum { RETRY_MS = 5 };

struct parked_exec {
    struct parked_call call;
    struct multi_state multi;
};

void multi_state_fini(struct multi_state *m)
{
    buf_fini(&m->commands);
    buf_fini(&m->watched);
}

static void run(struct call *c, struct parked_call *p)
{
    struct multi_state *m = &((struct parked_exec *)p)->multi;
    bool is_held = m->is_held, was_refused = c->conn->multi_refused;
    uint8_t db = c->conn->db;
    c->conn->db = conn_slot(c->conn, c->slot)->db; /* An earlier attempt may have run a SELECT. */
    exec_begin(c, m);
    if (is_held) { /* The connection's later commands may have selected a database, or begun a transaction. */
        c->conn->db = db;
        c->conn->multi_refused = was_refused;
    }
    if (c->again) {
        exec_put_off(c->n, c->conn, c->slot, m);
        c->later = true;
    }
}

static void fini(struct parked_call *p)
{
    multi_state_fini(&((struct parked_exec *)p)->multi);
}

static struct parked_call *parked_exec_new(struct node *n, struct conn *conn, uint64_t slot, struct multi_state *take_m)
{
    static const struct parked_kind KIND = {.size = sizeof(struct parked_exec), .run = run, .fini = fini};
    struct call c = {.n = n, .conn = conn, .cmd = command_find(n->doors, SLICE_LIT("EXEC")), .slot = slot};
    struct parked_exec *x = parked_call_new(&c, &KIND);
    x->multi = *take_m;
    *take_m = (struct multi_state){0};
    return &x->call;
}

void exec_put_off(struct node *n, struct conn *conn, uint64_t slot, struct multi_state *take_m)
{
    list_push_back(&n->doors->put_off, &parked_exec_new(n, conn, slot, take_m)->link);
    doors_wake(n, n->now_ms + RETRY_MS);
}

void exec_run(struct node *n, struct conn *conn, uint64_t slot, struct multi_state *take_m)
{
    parked_call_run(n, parked_exec_new(n, conn, slot, take_m));
}

bool exec_has_retries(const struct doors *d)
{
    list_each (it, &d->put_off) {
        if (CONTAINER_OF(it, struct parked_call, link)->kind->run == run) {
            return true;
        }
    }
    return false;
}
