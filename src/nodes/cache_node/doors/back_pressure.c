/* Back-pressure of write-back: while dirty lines that wait for their flush fill the cache beyond its bound, writes are put off until memory has taken some.
 *
 * Responsible for: whose command is put off (nothing of it was done, and what its client sent behind it waits, too), and when it goes on. Not for: which
 * lines go (cacher.h). MC9: dirty lines stay, so who would make more of them waits. A flush that does not end, for want of a quorum say, ends the waiting with
 * an error after REQUEST_TIMEOUT; what stands behind it in a pipeline has waited as long, and is refused with it. */
#include "nodes/cache_node/doors/cache_door.h"

bool cache_has_no_room(struct call *c)
{
    struct cache_doors *d = cache_doors(c->n);
    struct conn *conn = c->conn;
    struct cache_conn *k = cache_conn(conn);
    if (!(c->cmd->flags & CMD_WRITE) || c->transaction != NULL || conn->kind != DOOR_RESP || !cacher_is_crowded(cache_here(c->n)->cacher)) {
        k->no_room_since_ms = 0;
        return false;
    }
    if (k->no_room_since_ms == 0) {
        k->no_room_since_ms = c->n->now_ms;
    } else if (busy_waited_ms(c->n, k->no_room_since_ms) >= c->n->opt.request_timeout_ms) {
        call_error(c, "BUSY", "too many writes of this node are not flushed yet: nothing was done, retry later or ask another node");
        return true;
    }
    list_push_back(&d->no_room, &k->no_room);
    doors_wake(c->n, k->no_room_since_ms + c->n->opt.request_timeout_ms);
    c->again = true;
    return true;
}

static void go_on(struct node *n, struct conn *c)
{
    list_remove(&cache_conn(c)->no_room);
    c->retry = false;
    conn_resume(n, c);
}

/* The end of a turn: who was put off is looked at again, in the order of their coming. */
void back_pressure_turn(struct node *n)
{
    struct list *waits = &cache_doors(n)->no_room;
    if (!list_empty(waits) && !cacher_is_crowded(cache_here(n)->cacher)) {
        list_each_safe(it, waits) {
            go_on(n, CONTAINER_OF(it, struct cache_conn, no_room)->conn);
        }
    }
}

void back_pressure_timers(struct node *n)
{
    list_each_safe(it, &cache_doors(n)->no_room) {
        struct conn *c = CONTAINER_OF(it, struct cache_conn, no_room)->conn;
        uint64_t end_ms = busy_deadline_ms(n, cache_conn(c)->no_room_since_ms, n->opt.request_timeout_ms);
        if (n->now_ms >= end_ms) {
            go_on(n, c); /* and is refused */
        } else {
            doors_wake(n, end_ms);
        }
    }
}
