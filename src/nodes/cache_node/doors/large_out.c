/* Answers with a value in parts, or with some of it: written as their client reads, from this node's replica or, where
 * that has none, from the leader's.
 *
 * Invariants: B3 a client costs what it has not read, at most OUTPUT_BYTES and a part, however long the value is. B4 a
 * value that is being read stays as it was. When no key has it any more its holders here count it as held by their
 * connections. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/cache_node/machine/cache_large.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { LOOK_MS = 1000 };

struct large_out {
    struct deferred answer; /* the first: it is what the doors know of it */
    struct list link;       /* cache_doors.leaving */
    conn_id_t conn;
    uint64_t slot, number; /* a request finds it by that */
    struct cache_extract left;
    uint64_t from;            /* where it began */
    struct cache_large *held; /* in this node's replica; NULL: not found there yet */
    uint64_t counted;         /* of its bytes, as held by the connection */
    bool begun;               /* some of the answer was written: now all of it must come */
    /* Of an array that has such values, as MGET answers: */
    struct buf before,
        behind; /* elements between this value and the one before; behind the last one. As the client gets them */
    struct large_out *next; /* the next value; NULL: this is the last */
};

static uint64_t held_by_client(const struct large_out *o)
{
    return o->counted + o->before.len + o->behind.len;
}

static void out_free(struct node *n, struct large_out *o)
{
    struct conn *c = conn_find(n, o->conn);
    if (c != NULL) {
        conn_holds_long(n, c, -(int64_t)held_by_client(o));
    }
    buf_fini(&o->before);
    buf_fini(&o->behind);
    if (o->held != NULL && cache_large_let_go(o->held)) {
        node_discard(n, cache_large_free, o->held);
    }
    list_remove(&o->link);
    free(o);
}

static void forget(struct node *n, struct deferred *take_d)
{
    out_free(n, CONTAINER_OF(take_d, struct large_out, answer));
}

static void put_head(const struct node *n, struct conn *c, struct large_out *o)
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

/* Some of the value: the rest when the client has room for more. */
static void write_bytes(struct node *n, struct conn *c, struct large_out *o, slice_t bytes)
{
    size_t len = o->left.bytes < bytes.len ? (size_t)o->left.bytes : bytes.len, from = c->out.len;
    if (o->left.from == o->from) {
        put_head(n, c, o);
        o->begun = true;
        conn_answers_long(c, true);
    }
    len = o->left.bytes < len ? (size_t)o->left.bytes : len;
    buf_append(&c->out, bytes.ptr, len);
    n->doors->turn_bytes += len;
    o->left.from += len;
    o->left.bytes -= len;
    if (o->left.bytes > 0) {
        conn_touch(n, c);
        conn_defer(n, c, o->slot, false, &o->answer);
        return;
    }
    buf_append(&c->out, "\r\n", c->kind == DOOR_RESP ? 2 : 0);
    if (o->next != NULL) {
        o->next->begun = true;
        conn_touch(n, c);
        conn_defer(n, c, o->slot, false, &o->next->answer);
    } else {
        buf_append_slice(&c->out, buf_slice(&o->behind));
        conn_answers_long(c, false);
        conn_written(n, c, o->slot, from);
    }
    out_free(n, o);
}

/* A command that writes has done so: GETDEL, SET ... GET. */
static void fail(struct node *n, struct conn *c, struct large_out *o, slice_t error)
{
    if (!o->begun) {
        bool done = conn_slot(c, o->slot)->writes;
        conn_reply(n, c, o->slot,
                   done ? SLICE_LIT("-UNCERTAIN it was done, but the former value, which is the answer, could not be "
                                    "read any more\r\n")
                        : error);
    } else {
        node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED), "closing client %s: the rest of a large value cannot be read: %.*s",
                 c->remote, (int)error.len, (const char *)error.ptr);
        conn_end(n, c);
    }
    for (struct large_out *next; o != NULL; o = next) {
        next = o->next;
        out_free(n, o);
    }
}

static void bytes_came(struct node *n, struct request *r, struct answer a)
{
    struct large_out *o = NULL;
    list_each (it, &cache_doors(n)->leaving) {
        o = CONTAINER_OF(it, struct large_out, link);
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
    slice_t bytes = a.kind == ANSWER_RESULT ? reader_bytes(&in) : SLICE_NONE;
    if (a.kind != ANSWER_RESULT) {
        fail(n, c, o, a.bytes);
    } else if (bytes.len == 0) {
        fail(n, c, o,
             SLICE_LIT(
                 "-BUSY the value was replaced while it was read, and memory has no room for both: read it again\r\n"));
    } else {
        write_bytes(n, c, o, bytes);
    }
}

static void ask(struct node *n, const struct large_out *o)
{
    struct request *r = request_new(n, cache_stand_in_group(&o->left.of), REQUEST_READ, false, bytes_came);
    r->arg = o->number;
    r->patience = CACHE_PART_PATIENCE;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_PART);
    cache_put_stand_in(&r->payload, &o->left.of);
    buf_put_u64(&r->payload, o->left.from);
    request_submit(n, r);
}

/* This replica may still come to it. */
static void make(struct node *n, struct deferred *take_d)
{
    struct large_out *o = CONTAINER_OF(take_d, struct large_out, answer);
    const struct node_group *g = &n->groups[cache_stand_in_group(&o->left.of)];
    struct conn *c = conn_find(n, o->conn);
    if (o->held == NULL && cache_machine(g) != NULL) {
        o->held = cache_sm_hold_large(cache_machine(g), &o->left.of);
    }
    if (o->held != NULL) {
        write_bytes(n, c, o, cache_large_bytes(o->held, o->left.from));
    } else {
        ask(n, o);
    }
}

static struct large_out *out_new(struct node *n, const struct conn *c, uint64_t slot, const struct cache_extract *x)
{
    struct cache_doors *d = cache_doors(n);
    struct large_out *o = xcalloc(1, sizeof *o);
    *o = (struct large_out){.answer = {.make = make, .forget = forget},
                            .conn = c->id,
                            .slot = slot,
                            .number = ++d->answers_begun,
                            .left = *x,
                            .from = x->from};
    list_push_back(&d->leaving, &o->link);
    const struct node_group *g = &n->groups[cache_stand_in_group(&x->of)];
    o->held = cache_machine(g) != NULL ? cache_sm_hold_large(cache_machine(g), &x->of)
                                       : NULL; /* before the key's next value */
    return o;
}

static void refuse(struct node *n, struct conn *c, uint64_t slot)
{
    struct buf error = {0};
    cache_say_large(&error);
    conn_reply(n, c, slot, buf_slice(&error));
    buf_fini(&error);
}

void large_out_begin(struct node *n, struct conn *c, uint64_t slot, const struct cache_extract *x)
{
    struct buf head = {0};
    bool http = c->kind == DOOR_HTTP && http_value_head(n, conn_slot(c, slot), 0, &head);
    buf_fini(&head);
    if ((c->kind != DOOR_RESP && !http) || conn_slot(c, slot)->silent ||
        cache_stand_in_group(&x->of) >= n->opt.groups) {
        refuse(n, c, slot);
        return;
    }
    conn_defer(n, c, slot, false, &out_new(n, c, slot, x)->answer);
    doors_wake(n, n->now_ms + LOOK_MS);
}

void large_out_array(struct node *n, struct conn *c, uint64_t slot, uint32_t count, slice_t elements)
{
    struct large_out *first = NULL, *last = NULL;
    struct buf between = {0};
    if (conn_slot(c, slot)->silent) {
        refuse(n, c, slot);
        return;
    }
    resp_array(&between, count);
    for (size_t at = 0, len; at < elements.len; at += len) {
        slice_t rest = slice_of(elements.ptr + at, elements.len - at);
        struct cache_extract x;
        len = resp_reply_size(rest);
        syn_assert(len > 0 && len <= rest.len);
        if (!cache_get_extract(slice_of(rest.ptr, len), &x) || cache_stand_in_group(&x.of) >= n->opt.groups) {
            resp_convert(&between, slice_of(rest.ptr, len), c->proto);
            continue;
        }
        struct large_out *o = out_new(n, c, slot, &x);
        buf_swap(&o->before, &between);
        *(last != NULL ? &last->next : &first) = o;
        last = o;
    }
    if (last == NULL) { /* none that can be */
        buf_fini(&between);
        refuse(n, c, slot);
        return;
    }
    buf_swap(&last->behind, &between);
    for (const struct large_out *o = first; o != NULL; o = o->next) {
        conn_holds_long(n, c, (int64_t)held_by_client(o));
    }
    conn_defer(n, c, slot, false, &first->answer);
    doors_wake(n, n->now_ms + LOOK_MS);
}

void cache_say_large(struct buf *out)
{
    resp_error(
        out, "LIMIT",
        "the value has more than %d bytes: read it by GET, MGET or GETRANGE of its own, or GET /value/KEY by HTTP",
        LIMIT_VALUE_BYTES);
}

void large_out_timers(struct node *n)
{
    list_each (it, &cache_doors(n)->leaving) {
        struct large_out *o = CONTAINER_OF(it, struct large_out, link);
        if (o->held != NULL && o->counted == 0 && cache_large_is_gone(o->held)) {
            o->counted = o->left.of.bytes;
            conn_holds_long(n, conn_find(n, o->conn), (int64_t)o->counted);
        }
        doors_wake(n, n->now_ms + LOOK_MS);
    }
}

void large_out_closed(struct node *n, const struct conn *c)
{
    list_each_safe (it, &cache_doors(n)->leaving) {
        struct large_out *o = CONTAINER_OF(it, struct large_out, link);
        if (o->conn == c->id) {
            out_free(n, o);
        }
    }
}
