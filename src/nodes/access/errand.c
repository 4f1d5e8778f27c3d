/* See errand.h. A request finds its errand by number: nothing of an errand is held by what is on its way. */
#include "nodes/access/errand.h"

#include "communication/resp.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { TRIES = 32 };

struct access_errand *errand_new(struct node *n, errand_done_fn done)
{
    struct access_here *h = access_here(n);
    struct access_errand *e = xcalloc(1, sizeof *e);
    e->id = ++h->n_errands;
    e->done = done;
    e->change.catalogue = h->catalogue;
    node_dice(n, e->change.dice, sizeof e->change.dice);
    list_push_back(&h->errands, &e->link);
    return e;
}

static struct access_errand *errand_find(const struct node *n, uint64_t id)
{
    list_each (it, &access_here(n)->errands) {
        struct access_errand *e = CONTAINER_OF(it, struct access_errand, link);
        if (e->id == id) {
            return e;
        }
    }
    return NULL;
}

bool errand_is_of(const struct node *n, conn_id_t conn)
{
    list_each (it, &access_here(n)->errands) {
        if (CONTAINER_OF(it, struct access_errand, link)->conn == conn) {
            return true;
        }
    }
    return false;
}

static void errand_free(struct access_errand *e)
{
    list_remove(&e->link);
    access_change_fini(&e->change);
    buf_fini(&e->who);
    buf_fini(&e->told);
    free(e);
}

static void finish(struct node *n, struct access_errand *e, slice_t error)
{
    e->done(n, e, error);
    errand_free(e);
}

static void fail(struct node *n, struct access_errand *e, const char *word, slice_t text)
{
    struct buf b = {0};
    buf_printf(&b, "-%s ", word);
    buf_append_slice(&b, text);
    buf_append_str(&b, "\r\n");
    finish(n, e, buf_slice(&b));
    buf_fini(&b);
}

/* --- 3: written */

static void on_written(struct node *n, struct request *r, struct answer a)
{
    struct access_errand *e = errand_find(n, r->arg);
    if (e == NULL) {
        return;
    }
    if (a.kind != ANSWER_RESULT) {
        finish(n, e, a.bytes);
    } else if (slice_eq(a.bytes, SLICE_LIT(":1\r\n"))) {
        e->until_ms = n->now_ms + n->opt.request_timeout_ms;
    } else if (e->tries == TRIES) {
        fail(n, e, "BUSY", SLICE_LIT("others change users all the time: nothing was done, retry"));
    } else {
        access_change_again(&e->change);
        errand_start(n, e);
    }
}

static void write_change(struct node *n, struct access_errand *e)
{
    struct request *r = request_new(n, 0, REQUEST_WRITE, false, on_written);
    r->arg = e->id;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    access_operation(request_id_of(n, r), e->change.table.version, &e->change.puts, &e->change.drops, &r->payload);
    request_submit(n, r);
}

/* --- 2: worked out */

static void worked_out(struct node *n, struct access_errand *e)
{
    const struct access_change *x = &e->change;
    if (x->error.len > 0) {
        fail(n, e, "ERR", buf_slice(&x->error));
    } else if (x->puts.n + x->drops.n == 0) {
        finish(n, e, SLICE_NONE);
    } else {
        write_change(n, e);
    }
}

/* What the thread has is its own: the errand may end before it does. */
struct working {
    uint64_t errand;
    struct access_change change;
};

static void work(void *what)
{
    access_change_work(&((struct working *)what)->change);
}

static void on_worked(struct node *n, void *what)
{
    struct working *w = what;
    struct access_errand *e = errand_find(n, w->errand);
    if (e != NULL) {
        e->change = w->change;
        w->change = (struct access_change){0};
        worked_out(n, e);
    }
}

static void discard(void *what)
{
    access_change_fini(&((struct working *)what)->change);
    free(what);
}

static void work_out(struct node *n, struct access_errand *e)
{
    if (access_change_is_quick(&e->change)) {
        access_change_work(&e->change);
        worked_out(n, e);
        return;
    }
    struct working *w = xmalloc(sizeof *w);
    *w = (struct working){e->id, e->change};
    e->change = (struct access_change){0};
    node_work(n, &(struct node_work){work, on_worked, discard}, w);
}

/* --- 1: read */

static void on_read(struct node *n, struct request *r, struct answer a)
{
    struct access_errand *e = errand_find(n, r->arg);
    if (e == NULL) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    if (a.kind != ANSWER_RESULT) {
        finish(n, e, a.bytes);
    } else if (!access_table_decode(&e->change.table, &in)) {
        fail(n, e, "ERR",
             SLICE_LIT(
                 "the leader's users cannot be read: do the nodes run different versions? CLUSTER.NODES shows them"));
    } else if (e->reads) {
        finish(n, e, SLICE_NONE);
    } else {
        work_out(n, e);
    }
}

void errand_start(struct node *n, struct access_errand *e)
{
    if (n->rules < RULES_ACCESS && !e->reads) {
        struct buf text = {0};
        buf_printf(&text, "the cluster has version %u, and users need %d: upgrade all nodes, then send CLUSTER.UPGRADE",
                   n->rules, RULES_ACCESS);
        fail(n, e, "ERR", buf_slice(&text));
        buf_fini(&text);
        return;
    }
    if (n->rules < RULES_ACCESS) { /* there is user default, and older programs cannot be asked */
        finish(n, e, SLICE_NONE);
        return;
    }
    e->tries++;
    struct request *r = request_new(n, 0, REQUEST_READ, false, on_read);
    r->arg = e->id;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    buf_put_u8(&r->payload, ACCESS_READ);
    request_submit(n, r);
}

void errands_look(struct node *n)
{
    list_each_safe (it, &access_here(n)->errands) {
        struct access_errand *e = CONTAINER_OF(it, struct access_errand, link);
        if (e->until_ms != 0 && (access_here(n)->version > e->change.table.version || n->now_ms >= e->until_ms)) {
            finish(n, e, SLICE_NONE);
        }
    }
}

void errands_free(struct node *n)
{
    list_each_safe (it, &access_here(n)->errands) {
        errand_free(CONTAINER_OF(it, struct access_errand, link));
    }
}
