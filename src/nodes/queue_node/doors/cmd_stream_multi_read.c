/* XREADGROUP of several streams: a command for each of them, whose answers are put together.
 *
 * At first none of these waits. When there is nothing anywhere and BLOCK allows it, all wait, and the first that has
 * something ends the others. What a stream gave is answered whatever became of the others: a consumer has it pending,
 * or with NOACK it is gone from the stream. Streams that are slow, or whose group has no leader, are left out after
 * LATE_MS; what still comes from them is given back, and comes with the next command. */
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/doors/queue_door.h"

#include "communication/resp.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { LATE_MS = 100, ARGS_MAX = 12 };

struct multi_read {
    struct gather g;
    struct list link;           /* queue_doors.several */
    struct deferred_call *call; /* owned: what `o` points to */
    struct read_options o;
    uint64_t until_ms;    /* BLOCK; UINT64_MAX: for ever */
    uint64_t late_ms;     /* something is here, and the others are not waited for beyond this; 0: nothing is here */
    bool waits;           /* the second time: all wait */
    bool over, unblocked; /* no further time */
    uint32_t found;
    struct buf error; /* of the first stream that has one: the answer when none has anything */
    uint32_t error_of;
    uint64_t *slots;     /* owned; of each stream's command, 0: it is answered */
    struct buf *replies; /* owned */
};

static void multi_read_fini(struct gather *g)
{
    struct multi_read *x = (struct multi_read *)g;
    list_remove(&x->link);
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        buf_fini(&x->replies[i]);
    }
    deferred_call_free(x->call);
    buf_fini(&x->error);
    free(x->slots);
    free(x->replies);
}

/* Each is a command of its own, in a reply place of its own. */
static void read_one(struct node *n, struct multi_read *x, struct conn *conn, uint32_t i)
{
    char count[16], ms[24];
    uint64_t left = x->until_ms == UINT64_MAX ? 0 : x->until_ms > n->now_ms ? x->until_ms - n->now_ms : 1;
    slice_t argv[ARGS_MAX] = {x->call->call.argv[0], SLICE_LIT("GROUP"), x->o.group, x->o.consumer, SLICE_LIT("COUNT")};
    uint32_t argc = 5;
    argv[argc++] = slice_of(count, (size_t)snprintf(count, sizeof count, "%u", x->o.count));
    if (x->waits) {
        argv[argc++] = SLICE_LIT("BLOCK");
        argv[argc++] = slice_of(ms, (size_t)snprintf(ms, sizeof ms, "%llu", (unsigned long long)left));
    }
    if (x->o.no_ack) {
        argv[argc++] = SLICE_LIT("NOACK");
    }
    argv[argc++] = SLICE_LIT("STREAMS");
    argv[argc++] = x->call->call.argv[x->o.keys_at + i];
    argv[argc++] = x->call->call.argv[x->o.keys_at + x->o.n_keys + i];
    struct buf reply = {0};
    struct deferred_call begins = {.since_ms = n->now_ms}; /* it waits for no other command of its connection */
    struct call c = {.n = n,
                     .conn = conn,
                     .cmd = x->call->call.cmd,
                     .argc = argc,
                     .argv = argv,
                     .reply = &reply,
                     .deferred = &begins,
                     .began_ms = n->now_ms};
    c.slot = x->slots[i] = conn_alloc_part_slot(conn, &x->g, i);
    c.cmd->fn(&c);
    if (!c.later) {
        conn_reply(n, conn, c.slot, buf_slice(&reply));
    }
    buf_fini(&reply);
}

static void read_all(struct node *n, struct multi_read *x, struct conn *conn)
{
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        read_one(n, x, conn, i);
    }
}

/* Nobody waits for more than what is here. True: nothing is left to wait for. */
static bool hurry(struct node *n, struct multi_read *x)
{
    const struct conn *conn = conn_find(n, x->g.conn);
    bool all = true;
    x->over = true;
    for (uint32_t i = 0; conn != NULL && i < x->o.n_keys; i++) {
        if (x->slots[i] != 0) {
            bool takes = consume_hurry(n, conn, x->slots[i]);
            all = all && !(takes && x->slots[i] != 0); /* with NOACK it may still bring something */
        }
    }
    return all;
}

static void multi_read_on_reply(struct node *n, struct gather *g, uint32_t i, slice_t reply)
{
    struct multi_read *x = (struct multi_read *)g;
    x->slots[i] = 0;
    if (reply.len > 0 && reply.ptr[0] == '-') {
        if (x->error.len == 0 || i < x->error_of) {
            x->error_of = i;
            buf_clear(&x->error);
            buf_append_slice(&x->error, reply);
        }
    } else if (reply.len > 0 && (reply.ptr[0] == '*' || reply.ptr[0] == '%')) {
        buf_append_slice(&x->replies[i], reply);
        x->found++;
    }
    if (x->found > 0 && x->late_ms == 0) {
        x->late_ms = n->now_ms + LATE_MS;
        doors_wake(n, x->late_ms);
    }
    if ((x->found > 0 || x->error.len > 0) && x->waits && !x->over) {
        hurry(n, x);
    }
}

/* In the order in which the streams were named; each answer is that of one, with a head of its own. */
static void put_all(const struct node *n, const struct multi_read *x, struct buf *reply)
{
    const struct conn *c = conn_find(n, x->g.conn);
    struct buf one = {0};
    int proto = c != NULL ? c->proto : 3;
    put_streams_head(&one, proto, 1);
    put_streams_head(reply, proto, x->found);
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        if (x->replies[i].len > 0) {
            buf_append(reply, x->replies[i].ptr + one.len, x->replies[i].len - one.len);
        }
    }
    buf_fini(&one);
}

static void multi_read_end(struct node *n, struct gather *g, struct buf *reply)
{
    struct multi_read *x = (struct multi_read *)g;
    struct conn *conn = conn_find(n, g->conn);
    if (x->found > 0) {
        put_all(n, x, reply);
    } else if (x->error.len > 0) {
        buf_append_slice(reply, buf_slice(&x->error));
    } else if (x->o.block && !x->over && conn != NULL && n->now_ms < x->until_ms) {
        x->waits = true;
        read_all(n, x, conn);
    } else if (x->unblocked) {
        buf_append_slice(reply, UNBLOCKED_REPLY);
    } else {
        resp_null(reply);
    }
}

static const struct gather_kind MULTI_READ = {
    .size = sizeof(struct multi_read), .take = multi_read_on_reply, .end = multi_read_end, .fini = multi_read_fini};

void multi_read_begin(struct call *c, const struct read_options *o)
{
    struct multi_read *x = gather_new(c->n, &MULTI_READ, c);
    uint32_t group = 0, consumer = 0;
    for (uint32_t i = 1; i < o->keys_at; i++) {
        group = c->argv[i].ptr == o->group.ptr ? i : group;
        consumer = c->argv[i].ptr == o->consumer.ptr ? i : consumer;
    }
    x->call = deferred_call_new(c);
    x->o = *o;
    x->o.group = x->call->call.argv[group];
    x->o.consumer = x->call->call.argv[consumer];
    x->until_ms = o->block && o->block_ms > 0 ? x->g.began_ms + o->block_ms : UINT64_MAX;
    x->slots = xcalloc(o->n_keys, sizeof *x->slots);
    x->replies = xcalloc(o->n_keys, sizeof *x->replies);
    list_push_back(&queue_doors(c->n)->multi_reads, &x->link);
    c->conn->alone = true; /* its streams have reply places behind its own */
    read_all(c->n, x, c->conn);
    gather_go(c->n, &x->g);
}

bool multi_read_is_late(const struct call *c)
{
    const struct gather *g = conn_slot(c->conn, c->slot)->part_of;
    return g != NULL && g->over;
}

void multi_read_timers(struct node *n)
{
    list_each_safe (it, &queue_doors(n)->multi_reads) {
        struct multi_read *x = CONTAINER_OF(it, struct multi_read, link);
        if (x->late_ms == 0 || x->g.over) {
            continue;
        }
        if (n->now_ms < x->late_ms) {
            doors_wake(n, x->late_ms);
            continue;
        }
        x->late_ms = n->now_ms + LATE_MS;
        doors_wake(n, x->late_ms);
        gather_expect(&x->g, 1);               /* it lives until this is done */
        if (hurry(n, x) && x->g.awaited > 1) { /* what is left has taken nothing, and will not (multi_read_is_late) */
            struct buf reply = {0};
            put_all(n, x, &reply);
            gather_reply(n, &x->g, buf_slice(&reply));
            buf_fini(&reply);
        }
        gather_go(n, &x->g);
    }
}

bool multi_read_unblock(struct node *n, const struct conn *c, uint64_t slot, enum unblock how)
{
    struct multi_read *x = NULL;
    list_each (it, &queue_doors(n)->multi_reads) {
        struct multi_read *of = CONTAINER_OF(it, struct multi_read, link);
        x = of->g.conn == c->id && of->g.slot == slot && of->waits && !of->over ? of : x;
    }
    if (x == NULL || how == UNBLOCK_PROBE) {
        return x != NULL;
    }
    x->unblocked = how == UNBLOCK_ERROR;
    gather_expect(&x->g, 1);
    hurry(n, x);
    gather_go(n, &x->g);
    return true;
}
