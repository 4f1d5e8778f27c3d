/* Transactions that are begun by no command of their connection: those of HTTP, and those that begin anew, since a
 * topic is not what this node took it for. */
#include "nodes/doors/transaction.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { AGAIN_MS = 5 };

struct put_off {
    struct list link; /* doors.put_off */
    conn_id_t conn;
    uint64_t slot;
    struct bundle bundle;
};

void bundle_fini(struct bundle *m)
{
    buf_fini(&m->words);
    buf_fini(&m->watched);
}

/* False: it must come again; m is still needed. */
static bool run(struct node *n, struct conn *conn, uint64_t slot, struct bundle *m)
{
    struct call c = {.n = n,
                     .conn = conn,
                     .cmd = command_find(n->doors, SLICE_LIT("EXEC")),
                     .slot = slot,
                     .reply = &n->doors->scratch};
    buf_clear(c.reply);
    conn->db = conn_slot(conn, slot)->db; /* it may have been put off */
    exec_begin(&c, m);
    if (!c.later && !c.again) {
        conn_reply(n, conn, slot, buf_slice(c.reply));
    }
    return !c.again;
}

static void keep(struct node *n, struct put_off *p)
{
    list_push_back(&n->doors->put_off, &p->link);
    doors_wake(n, n->now_ms + AGAIN_MS);
}

void exec_put_off(struct node *n, conn_id_t conn, uint64_t slot, struct bundle *take_m)
{
    struct put_off *p = xcalloc(1, sizeof *p);
    *p = (struct put_off){.conn = conn, .slot = slot, .bundle = *take_m};
    *take_m = (struct bundle){0};
    keep(n, p);
}

void exec_run(struct node *n, struct conn *conn, uint64_t slot, struct bundle *take_m)
{
    if (run(n, conn, slot, take_m)) {
        bundle_fini(take_m);
    } else {
        exec_put_off(n, conn->id, slot, take_m);
    }
}

void transactions_put_off_timers(struct node *n)
{
    struct list now;
    list_init(&now);
    while (!list_empty(&n->doors->put_off)) {
        struct list *it = n->doors->put_off.next;
        list_remove(it);
        list_push_back(&now, it);
    }
    while (!list_empty(&now)) {
        struct put_off *p = CONTAINER_OF(now.next, struct put_off, link);
        struct conn *conn = conn_find(n, p->conn);
        list_remove(&p->link);
        if (conn != NULL && !run(n, conn, p->slot, &p->bundle)) {
            keep(n, p);
            continue;
        }
        bundle_fini(&p->bundle);
        free(p);
    }
}

void transactions_put_off_free(struct doors *d)
{
    while (!list_empty(&d->put_off)) {
        struct put_off *p = CONTAINER_OF(d->put_off.next, struct put_off, link);
        list_remove(&p->link);
        bundle_fini(&p->bundle);
        free(p);
    }
}
