/* Keeps a gateway's invalidations behind the replies that they may concern (gateway_tracking.h).
 *
 * Only a command that began before the gateway learned of a change can return the old value. No writer waits for the
 * invalidation, so it can wait for these commands. If they take too long, the client gets a null instead. */
#include "nodes/cache_node/doors/gateway_tracking.h"

#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { DELAY_MS_MAX = 1000, QUEUE_BYTES_MAX = 1024 * 1024, REMEMBERED_WRITES = 128 };

/* This counts towards CLIENT_MEMORY, with its queue. */
struct delayed_invalidations {
    struct list link; /* It is in cache_doors.delaying while the queue is not empty. */
    struct conn *conn;
    /* Each item has the connection's next slot and the time when it was added, u8 has_key, and the key. */
    struct buf queue;
    uint64_t causes[REMEMBERED_WRITES]; /* A ring with the causes of the client's latest writes. */
    uint32_t n_writes;
};

static struct delayed_invalidations *delayed_of(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    if (k->delayed == NULL) {
        k->delayed = xcalloc(1, sizeof *k->delayed);
        k->delayed->conn = c;
        list_init(&k->delayed->link);
        conn_holds_long(n, c, sizeof *k->delayed);
    }
    return k->delayed;
}

static void consume(struct node *n, struct delayed_invalidations *d, size_t bytes)
{
    conn_holds_long(n, d->conn, -(int64_t)bytes);
    if (bytes == d->queue.len) {
        buf_fini(&d->queue);
        list_remove(&d->link);
    } else if (bytes > 0) {
        buf_consume(&d->queue, bytes);
    }
}

static void replace_by_null(struct node *n, struct delayed_invalidations *d)
{
    consume(n, d, d->queue.len);
    track_push(n, d->conn, NULL);
}

void track_delay(struct node *n, struct conn *c, const slice_t *key)
{
    struct delayed_invalidations *d = delayed_of(n, c);
    size_t before = d->queue.len;
    if (before == 0) {
        list_push_back(&cache_doors(n)->delaying, &d->link);
    }
    buf_put_u64(&d->queue, MUTANT("TRACKING_OVERTAKE") ? 0 : c->next_slot);
    buf_put_u64(&d->queue, n->now_ms);
    buf_put_u8(&d->queue, key != NULL);
    buf_put_bytes(&d->queue, key != NULL ? *key : SLICE_NONE);
    conn_holds_long(n, c, (int64_t)(d->queue.len - before));
    uint64_t memory_bytes = n->opt.client_memory_bytes;
    if (d->queue.len > QUEUE_BYTES_MAX || (memory_bytes != 0 && n->doors->owed_bytes > memory_bytes)) {
        replace_by_null(n, d);
    }
}

static void send_due(struct node *n, struct delayed_invalidations *d)
{
    struct conn *c = d->conn;
    struct buf combined = {0};
    size_t sent = 0;
    bool is_overdue = false;
    for (struct reader r = reader_of(buf_slice(&d->queue)); sent < d->queue.len;) {
        uint64_t slot = reader_u64(&r), added_ms = reader_u64(&r);
        bool has_key = reader_u8(&r) != 0;
        slice_t key = reader_bytes(&r);
        /* A blocked command may wait for ever, and the reads behind it have not begun. */
        if (c->first_slot < slot && c->first_slot < c->next_slot && !slot_may_block(conn_slot(c, c->first_slot))) {
            is_overdue = n->now_ms >= added_ms + DELAY_MS_MAX;
            break;
        }
        if (has_key && n->opt.strict_redis && cache_conn(c)->track_bcast) {
            buf_put_bytes(&combined, key);
        } else {
            track_push(n, c, has_key ? &key : NULL);
        }
        sent = d->queue.len - reader_left(&r);
    }
    if (combined.len > 0) {
        bcast_push_by_prefix(n, c, buf_slice(&combined));
        buf_fini(&combined);
    }
    consume(n, d, sent);
    if (is_overdue) {
        replace_by_null(n, d);
    }
}

void track_send_delayed(struct node *n)
{
    list_each_safe (it, &cache_doors(n)->delaying) {
        send_due(n, CONTAINER_OF(it, struct delayed_invalidations, link));
    }
}

void track_remember_write(struct node *n, struct conn *c, uint64_t cause)
{
    if (cache_conn(c)->track_noloop) {
        struct delayed_invalidations *d = delayed_of(n, c);
        d->causes[d->n_writes++ % REMEMBERED_WRITES] = cause;
    }
}

bool track_hides_cause(const struct conn *c, uint64_t cause)
{
    const struct cache_conn *k = cache_conn(c);
    for (uint32_t i = 0; k->track_noloop && k->delayed != NULL && cause != 0 && i < REMEMBERED_WRITES; i++) {
        if (k->delayed->causes[i] == cause) {
            return true;
        }
    }
    return false;
}

void track_forget_delayed(struct node *n, struct conn *c)
{
    struct delayed_invalidations *d = cache_conn(c)->delayed;
    if (d != NULL) {
        consume(n, d, d->queue.len);
        conn_holds_long(n, c, -(int64_t)sizeof *d);
        free(d);
        cache_conn(c)->delayed = NULL;
    }
}
