/* Receives values longer than LIMIT_VALUE_BYTES from clients. The value is split into parts, and each part is proposed
 * as a log entry that changes no key. Once all parts are stored, the command itself runs with a reference in place of
 * the value (docs/internals/large-values.md).
 *
 * Invariants:
 * - A node has at most PARTS_AT_ONCE parts in flight over all clients, which limits how long other entries wait.
 * - A part's full size counts against its connection's memory as soon as its first byte arrives. No part is begun if
 * all clients together would then hold more than half of CLIENT_MEMORY. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/doors/auth/access_check.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { PARTS_AT_ONCE = 4, POLL_MS = 50 };

struct large_upload {
    struct list link; /* in cache_doors.uploads */
    conn_id_t conn;
    uint32_t group, in_flight;
    uint64_t in_flight_bytes;
    bool blocked; /* reading from the client is paused until there is room */
    bool sent;    /* the command that uses the value has been submitted */
    struct cache_large_ref value;
    uint64_t received;
    struct buf part;     /* the bytes received so far of the current part */
    uint64_t part_bytes; /* the full length of the current part, or 0 between parts */
    /* The encoded reference, which replaces the value among the command's arguments. */
    uint8_t arg[CACHE_LARGE_REF_BYTES];
    uint64_t waits_since_ms; /* when it began to wait for CLIENT_MEMORY, or 0 */
};

static struct large_upload *upload_of(const struct conn *c)
{
    return cache_conn(c)->upload;
}

static struct large_upload *find(struct node *n, uint64_t number)
{
    list_each (it, &cache_doors(n)->uploads) {
        struct large_upload *l = CONTAINER_OF(it, struct large_upload, link);
        if (l->value.number == number) {
            return l;
        }
    }
    return NULL;
}

static void upload_free(struct large_upload *l)
{
    list_remove(&l->link);
    buf_fini(&l->part);
    free(l);
}

/* --- Parts */

static void resume(struct node *n, struct large_upload *l, slice_t error)
{
    struct conn *c = conn_find(n, l->conn);
    if (c != NULL) {
        long_arg_resume(n, c, error);
    }
}

/* Resumes one blocked upload for each further part that may be in flight. For fairness, a resumed upload moves to the
 * end of the list. */
static void resume_blocked(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    uint32_t room = d->parts_in_flight < PARTS_AT_ONCE ? PARTS_AT_ONCE - d->parts_in_flight : 0;
    struct list *last = d->uploads.prev;
    for (struct list *it = d->uploads.next, *next; room > 0 && it != &d->uploads; it = next) {
        struct large_upload *l = CONTAINER_OF(it, struct large_upload, link);
        next = it == last ? &d->uploads : it->next;
        if (l->blocked) {
            l->blocked = false;
            list_remove(&l->link);
            list_push_back(&d->uploads, &l->link);
            resume(n, l, SLICE_NONE);
            room--;
        }
    }
}

/* Appends the client's error if the request for a part failed, and nothing if it succeeded. The error is never
 * UNCERTAIN, because a part does not change the key. */
static void put_error(const struct node *n, uint32_t group, struct reply a, struct buf *out)
{
    struct reader in = reader_of(a.bytes);
    if (a.kind == REPLY_UNCERTAIN && group_leader_hint(n, &n->groups[group]) != 0 &&
        members_linked(n) >= members_quorum(n)) {
        resp_error(out, "BUSY", "the disks are too slow for a value of this size: nothing was written, retry later");
    } else if (a.kind == REPLY_UNCERTAIN) {
        route_no_leader(n, out);
    } else if (a.kind == REPLY_REFUSED) {
        buf_append_slice(out, a.bytes);
    } else {
        reader_u32(&in);
        slice_t reply = reader_bytes(&in);
        buf_append_slice(out, reply.len > 0 && reply.ptr[0] == '-' ? reply : SLICE_NONE);
    }
}

static void part_done(struct node *n, struct request *r, struct reply a)
{
    struct large_upload *l = find(n, r->arg);
    struct buf error = {0};
    cache_doors(n)->parts_in_flight--;
    resume_blocked(n);
    if (l != NULL) {
        l->in_flight--;
        l->in_flight_bytes -= r->arg2;
        conn_holds_long(n, conn_find(n, l->conn), -(int64_t)r->arg2);
        put_error(n, l->group, a, &error);
        resume(n, l, buf_slice(&error));
    }
    buf_fini(&error);
}

static void put_part(struct node *n, struct request *r, const struct large_upload *l, slice_t bytes)
{
    buf_reserve(&r->payload, bytes.len + 64);
    cache_put_request_head(n, r, CACHE_ENTRY_PART);
    cache_put_part(&r->payload, l->value.number, l->received - bytes.len, bytes);
}

static void send_part(struct node *n, struct large_upload *l)
{
    struct request *r = request_new(n, l->group, REQUEST_WRITE, false, part_done);
    r->arg = l->value.number;
    r->arg2 = l->part.len;
    r->metric = METRIC_REQUEST_WRITE;
    r->operation = METRIC_OPERATION_CACHE_WRITE;
    r->timeout_extensions = CACHE_PART_PATIENCE;
    put_part(n, r, l, buf_slice(&l->part));
    l->in_flight_bytes += l->part.len;
    l->part_bytes = 0;
    buf_clear(&l->part);
    l->in_flight++;
    cache_doors(n)->parts_in_flight++;
    request_submit(n, r);
}

/* Proposes an empty part, which makes the store drop the unfinished value at once instead of after a timeout. */
static void cancel_upload(struct node *n, const struct large_upload *l)
{
    struct request *r = request_new(n, l->group, REQUEST_WRITE, false, request_done_ignore);
    put_part(n, r, l, SLICE_NONE);
    request_submit(n, r);
}

/* --- The hooks of struct long_arg_ops (nodes/doors/service_api.h) */

static bool accepts(struct call *c, uint64_t bytes)
{
    if (slice_ieq(c->argv[0], "RESTORE")) {
        /* A shorter payload travels in its unit. Where streams are apart, the group is not known at this point. */
        return c->argc == 3 && bytes > LIMIT_ELEMENT_BYTES && bytes <= LIMIT_LARGE_BYTES && !c->n->layout.streams_apart;
    }
    uint32_t at = slice_ieq(c->argv[0], "SETEX") || slice_ieq(c->argv[0], "PSETEX") ? 3 : 2;
    return c->argc == at && bytes <= LIMIT_LARGE_BYTES;
}

static void begin(struct call *c, uint64_t bytes)
{
    struct node *n = c->n;
    struct large_upload *l = xcalloc(1, sizeof *l);
    bound_reached(n->opt.bounds, BOUND_VALUE_BYTES, bytes);
    l->conn = c->conn->id;
    l->group = c->conn->db != 0 ? database_groups(n, SERVICE_CACHE, c->conn->db).first : cache_group(n, c->argv[1]);
    l->value = (struct cache_large_ref){n->origin, (uint64_t)l->group << 48 | ++cache_doors(n)->uploads_begun, bytes};
    l->value.number |= (uint64_t)(c->conn->db != 0 ? c->conn->db : database_of(c->argv[1]))
                       << CACHE_LARGE_DATABASE_SHIFT;
    l->value.number |= access_is_worker(c->conn) ? CACHE_LARGE_OF_WORKER : 0;
    list_push_back(&cache_doors(n)->uploads, &l->link);
    cache_conn(c->conn)->upload = l;
    if (!cache_key_ok(c, c->argv[1])) {
        long_arg_resume(n, c->conn, buf_slice(c->reply));
    }
}

static bool has_room(struct node *n, struct large_upload *l, uint64_t bytes)
{
    bool full = n->opt.client_memory_bytes != 0 && n->doors->owed_bytes + bytes > n->opt.client_memory_bytes / 2;
    l->waits_since_ms = !full ? 0 : l->waits_since_ms != 0 ? l->waits_since_ms : n->now_ms;
    l->blocked = full || cache_doors(n)->parts_in_flight >= PARTS_AT_ONCE;
    if (l->blocked) {
        /* Poll, because the client that holds the memory may be idle and cause no event. */
        doors_wake(n, n->now_ms + POLL_MS);
    }
    return !l->blocked;
}

static size_t consume(struct node *n, struct conn *c, slice_t bytes)
{
    struct large_upload *l = upload_of(c);
    if (l->part_bytes == 0) {
        uint64_t max_bytes = bound_of(n->opt.bounds, BOUND_VALUE_PART_BYTES), left = l->value.bytes - l->received,
                 next = left < max_bytes ? left : max_bytes;
        if (!has_room(n, l, next)) {
            return 0;
        }
        l->part_bytes = next;
        conn_holds_long(n, c, (int64_t)next);
    }
    size_t left = (size_t)l->part_bytes - l->part.len, consumed = bytes.len < left ? bytes.len : left;
    buf_append(&l->part, bytes.ptr, consumed);
    l->received += consumed;
    if (l->part.len == l->part_bytes) {
        bound_reached(n->opt.bounds, BOUND_VALUE_PART_BYTES, l->part_bytes);
        send_part(n, l);
    }
    return consumed;
}

static bool ready(struct node *n, struct conn *c, slice_t *arg)
{
    struct large_upload *l = upload_of(c);
    struct buf b = {0};
    (void)n;
    if (l->in_flight > 0) {
        return false;
    }
    cache_put_large_ref(&b, &l->value);
    memcpy(l->arg, b.ptr, sizeof l->arg);
    buf_fini(&b);
    *arg = slice_of(l->arg, sizeof l->arg);
    return true;
}

void large_upload_sent(struct conn *c)
{
    upload_of(c)->sent = true;
}

static void end(struct node *n, struct conn *c)
{
    struct large_upload *l = upload_of(c);
    cache_conn(c)->upload = NULL;
    conn_holds_long(n, c, -(int64_t)(l->part_bytes + l->in_flight_bytes));
    if (!l->sent) {
        cancel_upload(n, l);
    }
    upload_free(l);
}

const struct long_arg_ops large_upload_ops = {
    .accepts = accepts, .begin = begin, .consume = consume, .ready = ready, .end = end};

/* --- Timers and cleanup */

void large_upload_timers(struct node *n)
{
    list_each_safe (it, &cache_doors(n)->uploads) {
        struct large_upload *l = CONTAINER_OF(it, struct large_upload, link);
        if (l->waits_since_ms != 0 && busy_waited_ms(n, l->waits_since_ms) >= n->opt.request_timeout_ms) {
            l->waits_since_ms = 0;
            resume(n, l,
                   SLICE_LIT("-BUSY this node's clients use too much memory to accept a value of this size "
                             "(CLIENT_MEMORY): nothing was done, retry later\r\n"));
        }
    }
    resume_blocked(n);
}

void large_upload_free(struct cache_doors *d)
{
    list_each_safe (it, &d->uploads) {
        upload_free(CONTAINER_OF(it, struct large_upload, link));
    }
}
