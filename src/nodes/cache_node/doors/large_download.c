/* Streams replies that contain a large value, or a range of one, as fast as the client reads them. The parts come from
 * this node's replica, or from the leader if the replica lacks them (docs/internals/large-values.md).
 *
 * Invariants:
 * - A client's unread output is at most OUTPUT_BYTES plus one part, however long the value is.
 * - A value does not change while it is read. Once the node has dropped it, it counts as memory held by each
 *   connection that still reads it. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/doors/stats/command_stats.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { POLL_MS = 1000 };

struct large_download {
    struct deferred_reply reply; /* the handle that the connection keeps */
    struct list link;            /* in cache_doors.downloads */
    conn_id_t conn;
    /* `slot` is the reply's place in the connection's order of replies. `number` identifies the download in requests
     * for parts. */
    uint64_t slot, number;
    /* The range that remains to be written. */
    struct cache_large_range left;
    uint64_t from;            /* the offset at which the range began */
    struct cache_large *held; /* the value in this node's replica, or NULL if not found yet */
    uint64_t renew_ms;        /* when to look for it again, or else to ask the leader to keep it */
    uint64_t counted;         /* bytes of the value that are charged to the connection */
    bool begun;               /* the reply is partly written, so no error can replace it */
    /* For an array reply (MGET): the encoded elements between the previous large value and this one, and, in the last
     * download only, the elements after it. */
    struct buf before, after;
    struct large_download *next; /* the array's next large value, or NULL */
};

static uint64_t held_by_client(const struct large_download *o)
{
    return o->counted + o->before.len + o->after.len;
}

static void download_free(struct node *n, struct large_download *o)
{
    struct conn *c = conn_find(n, o->conn);
    if (c != NULL) {
        conn_holds_long(n, c, -(int64_t)held_by_client(o));
    }
    buf_fini(&o->before);
    buf_fini(&o->after);
    if (o->held != NULL && cache_large_release(o->held)) {
        node_discard(n, cache_large_free, o->held);
    }
    list_remove(&o->link);
    free(o);
}

static void discard_download(struct node *n, struct deferred_reply *take_d)
{
    download_free(n, CONTAINER_OF(take_d, struct large_download, reply));
}

static void put_head(const struct node *n, struct conn *c, struct large_download *o)
{
    if (c->kind == DOOR_RESP) {
        buf_append_slice(&c->out, buf_slice(&o->before));
        buf_printf(&c->out, "$%llu\r\n", (unsigned long long)o->left.bytes);
        return;
    }
    const struct door_slot *s = conn_slot(c, o->slot);
    http_value_head(n, s, o->left.bytes, &c->out);
    o->left.bytes = s->http_head ? 0 : o->left.bytes;
}

/* Writes the next bytes of the value, and defers the rest until the client has room. Frees `o` once its range is
 * complete. */
static void write_bytes(struct node *n, struct conn *c, struct large_download *o, slice_t bytes)
{
    size_t len = o->left.bytes < bytes.len ? (size_t)o->left.bytes : bytes.len, from = c->out.len;
    if (o->left.from == o->from) {
        if (conn_slot(c, o->slot)->held && !c->partial_reply) { /* A reply in parts cannot wait for a poll. */
            track_push(n, c, NULL);
            from = c->out.len;
        }
        put_head(n, c, o);
        o->begun = true;
        conn_set_partial_reply(c, true);
    }
    len = o->left.bytes < len ? (size_t)o->left.bytes : len;
    buf_append(&c->out, bytes.ptr, len);
    n->doors->turn_bytes += len;
    o->left.from += len;
    o->left.bytes -= len;
    if (o->left.bytes > 0) {
        conn_touch(n, c);
        conn_defer(n, c, o->slot, false, &o->reply);
        return;
    }
    buf_append(&c->out, "\r\n", c->kind == DOOR_RESP ? 2 : 0);
    if (o->next != NULL) {
        o->next->begun = true;
        conn_touch(n, c);
        conn_defer(n, c, o->slot, false, &o->next->reply);
    } else {
        buf_append_slice(&c->out, buf_slice(&o->after));
        conn_set_partial_reply(c, false);
        conn_written(n, c, o->slot, from);
    }
    download_free(n, o);
}

/* Returns true unless the slot's command is known to be a read. door_slot.writes cannot tell, because it is set only
 * for the writes that later commands of the pipeline must be compared with. */
static bool may_have_written(const struct doors *d, const struct door_slot *s)
{
    return s->stats == NULL || d->table[s->stats - d->stats]->flags & CMD_WRITE;
}

/* Abandons the reply, and frees `o` and the downloads after it. If output has begun, the connection is closed.
 * Otherwise the client gets `error`, or UNCERTAIN if the command is a write, such as GETDEL or SET ... GET. */
static void fail(struct node *n, struct conn *c, struct large_download *o, slice_t error)
{
    if (!o->begun) {
        bool done = may_have_written(n->doors, conn_slot(c, o->slot));
        conn_reply(n, c, o->slot,
                   done ? SLICE_LIT("-UNCERTAIN the command was executed, but its reply, the previous value, can no "
                                    "longer be read\r\n")
                        : error);
    } else {
        node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED), "closing client %s: the rest of a large value cannot be read: %.*s",
                 c->remote, (int)error.len, (const char *)error.ptr);
        conn_end(n, c);
    }
    for (struct large_download *next; o != NULL; o = next) {
        next = o->next;
        download_free(n, o);
    }
}

static void on_part(struct node *n, struct request *r, struct reply a)
{
    struct large_download *o = NULL;
    list_each (it, &cache_doors(n)->downloads) {
        o = CONTAINER_OF(it, struct large_download, link);
        if (o->number == r->arg) {
            break;
        }
        o = NULL;
    }
    struct conn *c = o != NULL ? conn_find(n, o->conn) : NULL;
    if (c == NULL) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    reader_u8(&in);
    slice_t bytes = a.kind == REPLY_RESULT ? reader_bytes(&in) : SLICE_NONE;
    if (a.kind != REPLY_RESULT) {
        fail(n, c, o, a.bytes);
    } else if (bytes.len == 0) {
        fail(n, c, o,
             SLICE_LIT("-BUSY the value was replaced while it was being read, and there is not enough memory to keep "
                       "both versions: retry\r\n"));
    } else {
        write_bytes(n, c, o, bytes);
    }
}

static void request_part(struct node *n, const struct large_download *o, uint64_t from, request_done_fn done)
{
    struct request *r = request_new(n, cache_large_ref_group(&o->left.of), REQUEST_READ, false, done);
    r->arg = o->number;
    r->timeout_extensions = from < o->left.of.bytes ? CACHE_PART_PATIENCE : 0;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_PART);
    cache_put_large_ref(&r->payload, &o->left.of);
    buf_put_u64(&r->payload, from);
    request_submit(n, r);
}

/* Makes sure that a write of the key does not free the value. If this node lacks the value, a request for the empty
 * part at its end makes the leader keep it. */
static void keep_value(struct node *n, struct large_download *o)
{
    o->renew_ms = n->now_ms + POLL_MS;
    o->held = replaced_values_hold(n, &o->left.of);
    if (o->held == NULL) {
        request_part(n, o, o->left.of.bytes, request_done_ignore);
    }
}

/* Writes the next part when the client has room. The local replica is checked each time, because it may have caught up
 * since the last part. */
static void write_next_part(struct node *n, struct deferred_reply *take_d)
{
    struct large_download *o = CONTAINER_OF(take_d, struct large_download, reply);
    struct conn *c = conn_find(n, o->conn);
    if (o->held == NULL) {
        o->held = replaced_values_hold(n, &o->left.of);
    }
    if (o->held != NULL) {
        write_bytes(n, c, o, cache_large_bytes(o->held, o->left.from));
    } else {
        request_part(n, o, o->left.from, on_part);
    }
}

static struct large_download *download_new(struct node *n, const struct conn *c, uint64_t slot,
                                           const struct cache_large_range *x)
{
    struct cache_doors *d = cache_doors(n);
    struct large_download *o = xcalloc(1, sizeof *o);
    *o = (struct large_download){.reply = {.make = write_next_part, .discard = discard_download},
                                 .conn = c->id,
                                 .slot = slot,
                                 .number = ++d->downloads_begun,
                                 .left = *x,
                                 .from = x->from};
    list_push_back(&d->downloads, &o->link);
    keep_value(n, o);
    return o;
}

static void refuse(struct node *n, struct conn *c, uint64_t slot)
{
    struct buf error = {0};
    cache_put_too_large_error(&error);
    conn_reply(n, c, slot, buf_slice(&error));
    buf_fini(&error);
}

void large_download_begin(struct node *n, struct conn *c, uint64_t slot, const struct cache_large_range *x)
{
    struct buf head = {0};
    bool http = c->kind == DOOR_HTTP && http_value_head(n, conn_slot(c, slot), 0, &head);
    buf_fini(&head);
    if ((c->kind != DOOR_RESP && !http) || conn_slot(c, slot)->silent ||
        cache_large_ref_group(&x->of) >= n->opt.groups) {
        refuse(n, c, slot);
        return;
    }
    conn_defer(n, c, slot, false, &download_new(n, c, slot, x)->reply);
    doors_wake(n, n->now_ms + POLL_MS);
}

void large_download_array(struct node *n, struct conn *c, uint64_t slot, uint32_t count, slice_t elements)
{
    struct large_download *first = NULL, *last = NULL;
    struct buf between = {0};
    if (conn_slot(c, slot)->silent) {
        refuse(n, c, slot);
        return;
    }
    resp_array(&between, count);
    for (size_t at = 0, len; at < elements.len; at += len) {
        slice_t rest = slice_of(elements.ptr + at, elements.len - at);
        struct cache_large_range x;
        len = resp_reply_size(rest);
        syn_assert(len > 0 && len <= rest.len);
        if (!cache_get_large_range(slice_of(rest.ptr, len), &x) || cache_large_ref_group(&x.of) >= n->opt.groups) {
            resp_convert(&between, slice_of(rest.ptr, len), c->proto);
            continue;
        }
        struct large_download *o = download_new(n, c, slot, &x);
        buf_swap(&o->before, &between);
        *(last != NULL ? &last->next : &first) = o;
        last = o;
    }
    if (last == NULL) { /* no element was a valid reference to a large value */
        buf_fini(&between);
        refuse(n, c, slot);
        return;
    }
    buf_swap(&last->after, &between);
    for (const struct large_download *o = first; o != NULL; o = o->next) {
        conn_holds_long(n, c, (int64_t)held_by_client(o));
    }
    conn_defer(n, c, slot, false, &first->reply);
    doors_wake(n, n->now_ms + POLL_MS);
}

void cache_put_too_large_error(struct buf *out)
{
    resp_error(
        out, "LIMIT",
        "the value has more than %d bytes: read it with a separate GET, MGET or GETRANGE, or HTTP: GET /value/KEY",
        LIMIT_VALUE_BYTES);
}

void large_download_timers(struct node *n)
{
    list_each (it, &cache_doors(n)->downloads) {
        struct large_download *o = CONTAINER_OF(it, struct large_download, link);
        if (o->held == NULL && n->now_ms >= o->renew_ms) {
            keep_value(n, o);
        }
        if (o->held != NULL && o->counted == 0 && cache_large_is_gone(o->held)) {
            o->counted = o->left.of.bytes;
            conn_holds_long(n, conn_find(n, o->conn), (int64_t)o->counted);
        }
        doors_wake(n, n->now_ms + POLL_MS);
    }
}

void large_download_closed(struct node *n, const struct conn *c)
{
    list_each_safe (it, &cache_doors(n)->downloads) {
        struct large_download *o = CONTAINER_OF(it, struct large_download, link);
        if (o->conn == c->id) {
            download_free(n, o);
        }
    }
}
