/* Keeps a gateway's invalidations behind the replies that they may concern (gateway_tracking.h).
 *
 * Only a command that began before the gateway learned of a change can return the old value. No writer waits for the
 * invalidation, so it can wait for these commands. If they take too long, the client gets a null instead.
 *
 * A null makes node-redis lose sight of its pending reads. It stores their replies after it has handled all else that
 * came in the same TCP read, so no invalidation in there affects them. Each null is therefore repeated after a pause.
 * Invalidations by name are repeated too, until the reads that were pending at the second null have been answered. */
#include "nodes/cache_node/doors/gateway_tracking.h"

#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { DELAY_MS_MAX = 1000, QUEUE_BYTES_MAX = 1024 * 1024, REMEMBERED_WRITES = 128, REPEAT_MS = 500 };

/* The stages that follow a null. Each lasts for at least REPEAT_MS. */
enum repeat_stage {
    REPEAT_NOTHING,
    REPEAT_NULL,       /* It ends with the second null. */
    REPEAT_COMMANDS,   /* Commands that the client sent before it saw that null may still arrive. */
    REPEAT_REPLIES,    /* It ends when these have been answered. */
    REPEAT_UNREAD,     /* The client may not have read the replies yet. */
    REPEAT_LAST_NAMES, /* No more names are collected. */
};

struct repetition {
    enum repeat_stage stage;
    uint64_t due_ms;
    uint64_t slot;    /* The connection's next slot at the end of REPEAT_COMMANDS. */
    struct buf names; /* Each has a length prefix. */
    size_t due_bytes; /* The names up to here leave at `due_ms`, and the others one period later. */
    bool is_sending;
};

/* This counts towards CLIENT_MEMORY, with its queue. */
struct delayed_invalidations {
    struct list link; /* It is in cache_doors.delaying while anything is queued or to be repeated. */
    struct conn *conn;
    /* Each item has the connection's next slot and the time when it was added, u8 has_key, and the key. */
    struct buf queue;
    size_t hurried_bytes;               /* The items up to here have been sent early, and wait to be sent again. */
    uint64_t causes[REMEMBERED_WRITES]; /* A ring with the causes of the client's latest writes. */
    uint32_t n_writes;
    struct repetition repeat;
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
    d->hurried_bytes -= bytes < d->hurried_bytes ? bytes : d->hurried_bytes;
    if (bytes == d->queue.len) {
        buf_fini(&d->queue);
    } else if (bytes > 0) {
        buf_consume(&d->queue, bytes);
    }
}

static void replace_by_null(struct node *n, struct delayed_invalidations *d)
{
    consume(n, d, d->queue.len);
    track_push(n, d->conn, NULL);
}

static bool is_full(const struct node *n, const struct buf *queue)
{
    uint64_t memory_bytes = n->opt.client_memory_bytes;
    return queue->len > QUEUE_BYTES_MAX || (memory_bytes != 0 && n->doors->owed_bytes > memory_bytes);
}

void track_delay(struct node *n, struct conn *c, const slice_t *key)
{
    struct delayed_invalidations *d = delayed_of(n, c);
    size_t before = d->queue.len;
    if (list_empty(&d->link)) {
        list_push_back(&cache_doors(n)->delaying, &d->link);
    }
    buf_put_u64(&d->queue, MUTANT("TRACKING_OVERTAKE") ? 0 : c->next_slot);
    buf_put_u64(&d->queue, n->now_ms);
    buf_put_u8(&d->queue, key != NULL);
    buf_put_bytes(&d->queue, key != NULL ? *key : SLICE_NONE);
    conn_holds_long(n, c, (int64_t)(d->queue.len - before));
    if (is_full(n, &d->queue)) {
        replace_by_null(n, d);
    }
}

static void send_due(struct node *n, struct delayed_invalidations *d, bool may_wait)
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
        if (may_wait && c->first_slot < slot && c->first_slot < c->next_slot &&
            !slot_may_block(conn_slot(c, c->first_slot))) {
            is_overdue = n->now_ms >= added_ms + DELAY_MS_MAX;
            break;
        }
        bool is_due = may_wait || sent >= d->hurried_bytes;
        if (is_due && has_key && cache_conn(c)->track_bcast) {
            buf_put_bytes(&combined, key);
        } else if (is_due) {
            track_push(n, c, has_key ? &key : NULL);
        }
        sent = d->queue.len - reader_left(&r);
    }
    if (combined.len > 0) {
        bcast_push_by_prefix(n, c, buf_slice(&combined));
        buf_fini(&combined);
    }
    if (may_wait || (d->hurried_bytes == 0 && cache_conn(c)->scripts_end <= c->first_slot)) {
        consume(n, d, sent);
    } else { /* A script may read keys that it does not name, and nothing else repeats those under BCAST. */
        d->hurried_bytes = sent;
    }
    if (is_overdue) {
        replace_by_null(n, d);
    }
}

static void reset_repetition(struct node *n, struct delayed_invalidations *d, enum repeat_stage stage)
{
    conn_holds_long(n, d->conn, -(int64_t)d->repeat.names.len);
    buf_fini(&d->repeat.names);
    d->repeat = (struct repetition){.stage = stage, .due_ms = n->now_ms + REPEAT_MS};
}

void track_note_sent(struct node *n, struct conn *c, const slice_t *key)
{
    struct delayed_invalidations *d = delayed_of(n, c);
    struct repetition *p = &d->repeat;
    if (p->is_sending || (key != NULL && (p->stage == REPEAT_NOTHING || p->stage == REPEAT_LAST_NAMES))) {
        return;
    }
    if (key == NULL || is_full(n, &p->names)) {
        reset_repetition(n, d, REPEAT_NULL);
    } else {
        buf_put_bytes(&p->names, *key);
        conn_holds_long(n, c, (int64_t)(sizeof(uint32_t) + key->len));
    }
    if (list_empty(&d->link)) {
        list_push_back(&cache_doors(n)->delaying, &d->link);
    }
    doors_wake(n, p->due_ms);
}

/* Sends the repetitions that are due, and begins the next period. */
static void repeat_due(struct node *n, struct delayed_invalidations *d)
{
    struct repetition *p = &d->repeat;
    p->is_sending = true;
    if (p->stage == REPEAT_NULL) {
        track_send(n, d->conn, NULL);
    } else if (p->due_bytes > 0) {
        for (struct reader r = reader_of(slice_of(p->names.ptr, p->due_bytes)); reader_left(&r) > 0;) {
            slice_t key = reader_bytes(&r);
            track_send(n, d->conn, &key);
        }
        conn_holds_long(n, d->conn, -(int64_t)p->due_bytes);
        buf_consume(&p->names, p->due_bytes);
    }
    p->is_sending = false;
    p->due_bytes = p->names.len;
    p->due_ms = n->now_ms + REPEAT_MS;
    p->slot = p->stage == REPEAT_COMMANDS ? d->conn->next_slot : p->slot;
    if (p->stage == REPEAT_LAST_NAMES) {
        reset_repetition(n, d, REPEAT_NOTHING);
    } else if (p->stage != REPEAT_REPLIES || d->conn->first_slot >= p->slot) {
        p->stage++;
    }
}

void track_send_delayed(struct node *n)
{
    list_each_safe (it, &cache_doors(n)->delaying) {
        struct delayed_invalidations *d = CONTAINER_OF(it, struct delayed_invalidations, link);
        if ((cache_conn(d->conn)->tracked_databases | 1u << d->conn->db) & cache_doors(n)->hurried_databases) {
            track_send_all_delayed(n, d->conn);
        }
        if (d->queue.len > 0) {
            send_due(n, d, true);
        }
        if (d->repeat.stage != REPEAT_NOTHING && n->now_ms >= d->repeat.due_ms) {
            repeat_due(n, d);
        }
        if (d->repeat.stage != REPEAT_NOTHING) {
            doors_wake(n, d->repeat.due_ms);
        } else if (d->queue.len == 0) {
            list_remove(&d->link);
        }
    }
    cache_doors(n)->hurried_databases = 0;
}

void track_send_all_delayed(struct node *n, struct conn *c)
{
    if (cache_conn(c)->delayed != NULL && cache_conn(c)->delayed->queue.len > cache_conn(c)->delayed->hurried_bytes) {
        send_due(n, cache_conn(c)->delayed, false);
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
        reset_repetition(n, d, REPEAT_NOTHING);
        list_remove(&d->link);
        conn_holds_long(n, c, -(int64_t)sizeof *d);
        free(d);
        cache_conn(c)->delayed = NULL;
    }
}
