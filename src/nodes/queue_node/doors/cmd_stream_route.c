/* Routes an XREAD or XREADGROUP: to the engine, to the handlers in cmd_stream_read.c, or to one subcommand for each of
 * its streams (docs/internals/engine.md, "Streams"). */
#include "nodes/queue_node/doors/cmd_stream.h"

#include "communication/resp.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Returns true if the engine should try the command first. It leaves all errors in the arguments to the handlers. */
static bool suits_engine(struct call *c, bool grouped, struct read_options *o)
{
    struct command_context args = {.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
    bool suits = o->n_keys <= STREAMS_IN_FLIGHT;
    uint32_t only_new = 0;
    o->knows_last = true;
    for (uint32_t i = 0; suits && i < o->n_keys; i++) {
        slice_t key = c->argv[o->keys_at + i];
        struct stream_id after;
        bool is_new;
        suits = stream_read_id(&args, o, i, &after, &is_new) && key.len > 0 && KEY_FITS(doors_limits(c->n), key) &&
                !(grouped && is_new && call_names_queue(c, key)) &&
                node_stream_group(c->n, key) == node_stream_group(c->n, c->argv[o->keys_at]);
        only_new += is_new;
    }
    buf_clear(c->reply);
    if (!suits || !grouped) {
        return suits;
    }
    /* By itself, a claim is cheaper in its handler, where only the leader reads the entries. */
    bool pipelined = c->more_input || c->conn->first_slot < c->slot;
    return only_new == 0 ? pipelined || o->n_keys == 1 : pipelined && only_new == o->n_keys;
}

bool stream_read_route(struct call *c, bool grouped)
{
    if (c->transaction != NULL) {
        engine_handle(c);
        return true;
    }
    struct read_options o = {0};
    struct command_context args = {.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
    bool is_valid = stream_read_options(&args, doors_limits(c->n), grouped, &o);
    buf_clear(c->reply);
    if (is_valid && o.block) {
        call_may_block(c, BLOCKED_PLACING);
    }
    bool uses_engine = is_valid && c->deferred == NULL && c->handed_back == NULL && suits_engine(c, grouped, &o);
    if (!call_take_turn(c, uses_engine)) {
        return true;
    }
    if (uses_engine) {
        struct engine_call e = engine_call_of(c);
        e.may_hand_back = true;
        e.may_block = o.block;
        engine_submit(c, &e);
    }
    return uses_engine;
}

/* --- XREADGROUP over several streams runs one subcommand for each stream, and merges their replies.
 *
 * In the first round no subcommand blocks. If all streams are empty and BLOCK was given, all block in a second round,
 * and the first that receives entries ends the others. Entries that a stream has delivered are returned even if other
 * streams fail, because they are already pending for the consumer or, with NOACK, will not be delivered again.
 *
 * A command that may block leaves out streams that are slow or have no leader, LATE_MS after the first entries arrive.
 * Entries that they deliver later are marked as undelivered again, so that the next command can read them. Any other
 * command waits for all streams, because its client takes a missing stream to mean that there is nothing to read. */

enum { LATE_MS = 100, ARGS_MAX = 12 };

struct multi_read {
    struct gather g;
    struct list link;           /* in queue_doors.multi_reads */
    struct deferred_call *call; /* an owned copy of the command, which `o` points into */
    struct read_options o;
    uint64_t until_ms; /* when BLOCK times out; UINT64_MAX for never */
    uint64_t late_ms;  /* when to stop waiting for slow streams; 0 until some stream has entries */
    bool waits;        /* true in the second round, in which the subcommands block */
    bool may_block;    /* true if BLOCK was given and every ID is ">" */
    bool stopping;     /* true if no further subcommand may begin */
    /* The number of streams in the reply. A stream whose pending entries were requested is listed even without any. */
    uint32_t found;
    bool has_entries;
    uint32_t started,
        running;            /* the subcommands of this round: those that have begun, and those that have not replied */
    bool starting;          /* true inside read_more() */
    uint64_t bytes, budget; /* the size of `replies`, and the size at which no further stream is read */
    /* These are the error and the index of the command's first stream that has failed. The error is the reply if no
     * stream has entries. */
    struct buf error;
    uint32_t error_stream;
    uint64_t *slots;     /* owned; the slot reserved for each subcommand's reply, or 0 once it has replied */
    struct buf *replies; /* owned; the reply of each stream that `found` counts */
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

/* Runs XREADGROUP for stream `i` alone, as a subcommand with a reply slot of its own. */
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
    /* Marking the call as deferred keeps it from waiting for earlier commands of the connection. */
    struct deferred_call deferred = {.since_ms = n->now_ms};
    struct call c = {.n = n,
                     .conn = conn,
                     .cmd = x->call->call.cmd,
                     .argc = argc,
                     .argv = argv,
                     .reply = &reply,
                     .deferred = &deferred,
                     .began_ms = n->now_ms};
    c.slot = x->slots[i] = conn_alloc_part_slot(conn, &x->g, i);
    c.cmd->fn(&c);
    if (!c.later) {
        conn_reply(n, conn, c.slot, buf_slice(&reply));
    }
    buf_fini(&reply);
}

/* Starts further subcommands. Those that block must all run at once. */
static void read_more(struct node *n, struct multi_read *x)
{
    struct conn *conn = conn_find(n, x->g.conn);
    if (x->starting || conn == NULL) {
        return;
    }
    x->starting = true;
    while (x->started < x->o.n_keys && !x->stopping && x->bytes < x->budget &&
           (x->waits || x->running < STREAMS_IN_FLIGHT)) {
        x->running++;
        x->late_ms = x->late_ms != 0 ? n->now_ms + LATE_MS : 0;
        read_one(n, x, conn, x->started++);
    }
    x->starting = false;
}

/* Tells all outstanding subcommands to stop waiting and reply now. Returns true if none of them can still deliver
 * entries. */
static bool stop_waiting(struct node *n, struct multi_read *x)
{
    struct conn *conn = conn_find(n, x->g.conn);
    bool all = true;
    x->stopping = true;
    for (uint32_t i = 0; conn != NULL && i < x->o.n_keys; i++) {
        if (x->slots[i] != 0) {
            bool is_claiming = conn_slot(conn, x->slots[i])->blocked.end != NULL;
            blocked_end(n, conn, x->slots[i], UNBLOCK_UNNEEDED);
            /* With NOACK a delivery cannot be undone, so a request that is already under way must be awaited. */
            all = all && !(is_claiming && x->slots[i] != 0);
        }
    }
    return all;
}

/* Returns true if the successful reply for one stream contains an entry. */
static bool contains_entry(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    /* The name of the stream is the first bulk string, and the array of entries follows it. */
    while (resp_next(&r, &v) && v.type != RT_BULK) {
    }
    return resp_next(&r, &v) && v.count > 0;
}

static void multi_read_on_reply(struct node *n, struct gather *g, uint32_t i, slice_t reply)
{
    struct multi_read *x = (struct multi_read *)g;
    x->slots[i] = 0;
    x->running--;
    if (reply.len > 0 && reply.ptr[0] == '-') {
        if (x->error.len == 0 || i < x->error_stream) {
            x->error_stream = i;
            buf_clear(&x->error);
            buf_append_slice(&x->error, reply);
        }
    } else if (reply.len > 0 && ((reply.ptr[0] == '*' && reply.ptr[1] != '-') || reply.ptr[0] == '%')) {
        buf_append_slice(&x->replies[i], reply);
        x->found++;
        x->bytes += reply.len;
        gather_hold(n, g, g->conn, stream_read_memory(&x->o) + x->bytes);
        x->has_entries = x->has_entries || contains_entry(reply);
    }
    if (x->may_block && x->has_entries && x->late_ms == 0) {
        x->late_ms = n->now_ms + LATE_MS;
        doors_wake(n, x->late_ms);
    }
    if ((x->found > 0 || x->error.len > 0) && x->waits && !x->stopping) {
        stop_waiting(n, x);
    }
    read_more(n, x);
}

/* Merges the streams' replies in the order in which the streams were named. Each reply begins with a header for one
 * stream, which is stripped. */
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
    if (x->has_entries || (x->found > 0 && x->error.len == 0)) {
        put_all(n, x, reply);
    } else if (x->error.len > 0) {
        buf_append_slice(reply, buf_slice(&x->error));
    } else if (x->may_block && !x->stopping && conn != NULL && n->now_ms < x->until_ms) {
        x->waits = true;
        x->started = 0;
        blocked_confirm(n, g->conn, g->slot); /* From now on, the slots of the subcommands decide. */
        read_more(n, x);
    } else if (conn != NULL && conn_slot(conn, g->slot)->blocked.reason >= UNBLOCK_ERROR) {
        buf_append_slice(reply, UNBLOCKED_REPLY);
    } else {
        put_null_array(reply, conn != NULL ? conn->proto : 3);
    }
}

/* The first round is completed in any case, so that the reply omits no entry that exists. */
static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct multi_read *x = owner;
    (void)c, (void)slot;
    x->until_ms = n->now_ms;
    if (why == UNBLOCK_CLOSED) {
        gather_leave(&x->g);
    } else if (x->waits) {
        gather_expect(&x->g, 1);
        stop_waiting(n, x);
        gather_go(n, &x->g);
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
    x->may_block = o->block;
    for (uint32_t i = 0; i < o->n_keys; i++) {
        x->may_block = x->may_block && slice_eq(c->argv[o->keys_at + o->n_keys + i], SLICE_LIT(">"));
    }
    x->until_ms = o->block && o->block_ms > 0 ? x->g.began_ms + o->block_ms : UINT64_MAX;
    x->slots = xcalloc(o->n_keys, sizeof *x->slots);
    x->replies = xcalloc(o->n_keys, sizeof *x->replies);
    list_push_back(&queue_doors(c->n)->multi_reads, &x->link);
    /* Later commands must wait, because the subcommands occupy the reply slots after this command's own. */
    c->conn->alone = true;
    x->budget = stream_read_budget(c->n);
    gather_hold(c->n, &x->g, x->g.conn, stream_read_memory(o));
    blocked_set_owner(c->n, c->conn, c->slot, end_wait, x);
    read_more(c->n, x);
    gather_go(c->n, &x->g);
}

uint32_t multi_read_share(const struct call *c)
{
    const struct gather *g = conn_slot(c->conn, c->slot)->part_of;
    uint32_t streams = g != NULL && g->kind == &MULTI_READ ? ((const struct multi_read *)g)->o.n_keys : 1;
    uint32_t share = stream_read_budget(c->n) / (streams < STREAMS_IN_FLIGHT ? streams : STREAMS_IN_FLIGHT);
    return share > FILL_BYTES_MAX ? share : FILL_BYTES_MAX;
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
        /* Expect one more result, so that `x` cannot finish and be freed before gather_go() below supplies it. */
        gather_expect(&x->g, 1);
        /* Reply without the slow streams if none of them can still deliver entries. multi_read_is_late() keeps their
         * subcommands from requesting any afterwards. */
        if (stop_waiting(n, x) && x->g.awaited > 1) {
            struct buf reply = {0};
            put_all(n, x, &reply);
            gather_reply(n, &x->g, buf_slice(&reply));
            buf_fini(&reply);
        }
        gather_go(n, &x->g);
    }
}
