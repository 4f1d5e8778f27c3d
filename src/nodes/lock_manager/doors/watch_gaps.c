/* Tells the LOCK.WATCH subscriptions when they may have missed events. To its watchers, a node that is cut off looks
 * like an idle lock. The node therefore probes each watched group with a linearizable read, which needs a quorum. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "nodes/doors/auth/access_check.h"

enum { CHECK_MS = 1000 };

void watches_report_gap(struct node *n, const struct node_group *g)
{
    if (n->doors == NULL) {
        return;
    }
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        list_each_safe (of_conn, &lock_conn(c)->watches) {
            struct watch *w = CONTAINER_OF(of_conn, struct watch, of_conn);
            if (c->proto == 3 && lock_home(n, slice_of(w->name, w->name_len)) == g->id) {
                watch_report_gap(n, c, w);
            }
        }
    }
}

static void done_probe(struct node *n, struct request *r, struct reply a)
{
    group_locks(&n->groups[r->group])->probing = false;
    if (a.kind != REPLY_RESULT) {
        watches_report_gap(n, &n->groups[r->group]);
    }
}

static void probe_if_watched(struct node *n, struct node_group *g)
{
    struct group_locks *l = group_locks(g);
    if (l->watched && !l->probing) {
        struct request *r = request_new(n, g->id, REQUEST_READ, false, done_probe);
        l->probing = true;
        buf_put_u8(&r->payload, SERVICE_LOCKS);
        lock_query_encode(&r->payload, &(struct lock_query){.kind = LOCK_Q_STATS});
        request_submit(n, r);
    }
    l->watched = false;
}

/* A user learns of a withheld event only after regaining the right to the resource. */
static void check_watches(struct node *n, struct conn *c)
{
    list_each_safe (it, &lock_conn(c)->watches) {
        struct watch *w = CONTAINER_OF(it, struct watch, of_conn);
        slice_t stored = slice_of(w->name, w->name_len);
        if (w->missed && c->proto == 3 && access_may_push(n, c, "LOCK.WATCH", &stored)) {
            watch_report_gap(n, c, w);
        } else {
            group_locks(&n->groups[lock_home(n, stored)])->watched = true;
        }
    }
}

void watch_timers(struct node *n)
{
    struct lock_doors *d = lock_doors(n);
    if (d->n_watches == 0) {
        return;
    }
    if (n->now_ms >= d->check_ms) {
        d->check_ms = n->now_ms + CHECK_MS;
        list_each (it, &n->doors->all) {
            check_watches(n, CONTAINER_OF(it, struct conn, all));
        }
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            probe_if_watched(n, &n->groups[i]);
        }
    }
    doors_wake(n, d->check_ms);
}
