/* Completes an XREAD that one run of its command function cannot answer (docs/internals/engine.md, "Streams").
 *
 * The command function decides what each name and ID means. It either returns entries, or hands back a cursor for each
 * stream. This file fetches the entries after those cursors in pages, or waits for them at the leaders. If the streams
 * are too many for one run, or in several groups, it runs the command function once for each of them.
 *
 * Requests are sent in rounds. The first collects the entries that exist, and the later ones wait. A request
 * waits for a limited time, and is renewed shortly before that, so that the leader is never without one. */
#include "nodes/queue_node/doors/cmd_stream.h"

#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* The kinds of request for a stream. A request's number has the kind above KIND_SHIFT, and the stream's index below. */
enum stream_request {
    EXECUTE, /* runs the command function */
    FETCH,   /* returns a page of entries */
    WAIT,    /* waits for a page of entries */
    WATCH,   /* waits for one entry or only the news of it, because too many streams could reply at once */
    MORE,    /* returns the entries that follow those of a WAIT or WATCH */
};
enum { KIND_SHIFT = 29, ID_TEXT_BYTES = 44 };

struct xread_stream {
    struct xread *of;
    bool has_cursor, has_place;
    uint32_t waits; /* its WAIT and WATCH requests in flight */
    struct stream_cursor cursor;
    struct buf entries;       /* as they appear in the reply */
    uint32_t found;           /* the number of `entries` */
    struct stream_id last_id; /* the ID of the last one that was fetched */
};

struct xread {
    struct gather g;
    /* An owned copy of the command. It has `row_is_new` after a restart, and `topic_gone` once it has blocked. */
    struct deferred_call *call;
    struct read_options o;
    struct xread_stream *streams; /* owned */
    uint32_t db;
    int proto;
    uint32_t started;       /* the streams that the first round has dealt with */
    uint32_t found;         /* the streams that have entries */
    uint32_t placed;        /* the streams at whose leaders a request has waited */
    uint32_t more;          /* the MORE requests in flight */
    bool waits;             /* the first round has ended */
    bool woken;             /* a WATCH of this round has led to a WAIT */
    bool full;              /* the reply has no room for further entries */
    uint64_t until_ms;      /* when BLOCK times out; 0 without BLOCK */
    uint64_t bytes, budget; /* the size of all entries, and its limit */
};

static slice_t key_of(const struct xread *x, uint32_t i)
{
    return x->call->call.argv[x->o.keys_at + i];
}

static slice_t *id_of(const struct xread *x, uint32_t i)
{
    return &x->call->call.argv[x->o.keys_at + x->o.n_keys + i];
}

static bool reads_last(const struct xread *x, uint32_t i)
{
    return slice_eq(*id_of(x, i), SLICE_LIT("+"));
}

/* --- Requests */

static void on_executed(struct node *n, void *arg, struct reply result)
{
    struct xread_stream *s = arg;
    gather_answer(n, &s->of->g, (uint32_t)(s - s->of->streams), result.bytes);
}

/* Runs XREAD for stream `i` alone, with BLOCK so that it returns a cursor if it has no entries. The unit bypasses the
 * client's queue, whose units may be waiting for this reply. */
static void execute(struct node *n, struct xread *x, uint32_t i)
{
    slice_t argv[] = {SLICE_LIT("XREAD"), SLICE_LIT("COUNT"),   SLICE_NONE,   SLICE_LIT("BLOCK"),
                      SLICE_LIT("0"),     SLICE_LIT("STREAMS"), key_of(x, i), *id_of(x, i)};
    char count[16];
    struct buf step = {0};
    argv[2] = slice_of(count, (size_t)snprintf(count, sizeof count, "%u", x->o.count));
    step_put_command(&step, x->db, 0, argv, sizeof argv / sizeof *argv);
    gather_expect(&x->g, 1);
    client_queue_add(n, 0, &(struct unit){.flags = UNIT_RESP3, .steps = buf_slice(&step)},
                     &(struct unit_route){.group = node_stream_group(n, key_of(x, i)),
                                          .reads_only = true,
                                          .may_hand_back = true,
                                          .done = on_executed,
                                          .arg = &x->streams[i]});
    buf_fini(&step);
}

static void on_waiting(struct node *n, struct request *r);

/* Requests the next entries of stream `i`. If it does not exist, the leader waits for a stream of its name. */
static void request_page(struct node *n, struct xread *x, uint32_t i, enum stream_request kind)
{
    struct xread_stream *s = &x->streams[i];
    uint32_t count = reads_last(x, i) ? 1 : x->o.count - s->found;
    struct queue_query q = {.kind = QQ_RANGE,
                            .topic = s->cursor.topic,
                            .name = s->cursor.topic == 0 ? key_of(x, i) : SLICE_NONE,
                            .by_id = true,
                            .first = s->found > 0 ? s->last_id : s->cursor.after,
                            .count = kind == WATCH ? 0 : count,
                            .reverse = reads_last(x, i)};
    q.last = stream_id_next(&q.first) ? STREAM_ID_MAX : q.first;
    if (kind == WAIT || kind == WATCH) {
        uint64_t left = x->until_ms > n->now_ms ? x->until_ms - n->now_ms : 1, most = n->opt.request_timeout_ms / 2;
        q.wait_ms = (uint32_t)(left < most ? left : most);
        q.ids = q.topic != 0 ? key_of(x, i) : SLICE_NONE;
        s->waits++;
    }
    struct request *r = gather_ask(n, &x->g, s->cursor.group, i | (uint32_t)kind << KIND_SHIFT);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &q);
    r->wait_ms = 2 * (uint64_t)q.wait_ms; /* If the request is resent after an outage, the next leader waits again. */
    x->more += kind == MORE;
    r->on_waiting = on_waiting;
    request_submit(n, r);
}

/* Sends a request that waits for stream `i`, unless the round is ending. */
static void await_entries(struct node *n, struct xread *x, uint32_t i)
{
    if (!x->g.over && x->g.error.len == 0 && x->found == 0 && !x->woken && n->now_ms < x->until_ms) {
        request_page(n, x, i, x->o.n_keys > STREAMS_IN_FLIGHT ? WATCH : WAIT);
    }
}

/* The leader reports a request when it begins to wait, and again after three quarters of its time. */
static void on_waiting(struct node *n, struct request *r)
{
    struct xread *x = (struct xread *)(uintptr_t)r->arg;
    uint32_t i = (uint32_t)r->arg2 % (1U << KIND_SHIFT);
    uint64_t wait_ms = r->wait_ms / 2;
    n->pending_work -= r->work; /* A request that only waits must not throttle the node's other clients. */
    r->work = 0;
    x->placed += !x->streams[i].has_place;
    x->streams[i].has_place = true;
    if (x->placed == x->o.n_keys) {
        blocked_confirm(n, x->g.conn, x->g.slot);
    }
    if (x->streams[i].waits == 1 && n->now_ms >= r->began_ms + wait_ms / 2 && r->began_ms + wait_ms < x->until_ms) {
        await_entries(n, x, i);
    }
}

/* Reads the entries that stream `i` already has. */
static void start_stream(struct node *n, struct xread *x, uint32_t i)
{
    if (!x->streams[i].has_cursor) {
        execute(n, x, i);
    } else if (x->streams[i].cursor.has_entries) {
        request_page(n, x, i, FETCH);
    }
}

/* Continues the first round, in which no request waits. */
static void start_streams(struct node *n, struct xread *x)
{
    while (x->started < x->o.n_keys && x->g.awaited <= STREAMS_IN_FLIGHT && !x->full && x->g.error.len == 0 &&
           gather_is_wanted(n, &x->g)) {
        start_stream(n, x, x->started++);
    }
}

/* Runs the command again, because one of its streams has been created, deleted or renamed. Each "$" keeps the meaning
 * that it had. Only the first restart is immediate, so that a name that keeps changing cannot occupy the node. */
static void restart(struct node *n, struct xread *x)
{
    const struct parked_call *old = &x->call->call;
    bool is_repeat = x->call->row_is_new;
    struct call c = {.n = n,
                     .conn = conn_find(n, old->conn),
                     .cmd = old->cmd,
                     .slot = old->slot,
                     .began_ms = old->began_ms,
                     .argc = old->argc,
                     .argv = old->argv,
                     .deferred = x->call};
    if (c.conn == NULL || (is_repeat && n->now_ms >= x->until_ms)) {
        return;
    }
    char(*ids)[ID_TEXT_BYTES] = xcalloc(x->o.n_keys, sizeof *ids);
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        const struct stream_cursor *at = &x->streams[i].cursor;
        if (x->streams[i].has_cursor && slice_eq(*id_of(x, i), SLICE_LIT("$"))) {
            int len = snprintf(ids[i], sizeof *ids, "%llu-%llu", (unsigned long long)at->after.ms,
                               (unsigned long long)at->after.seq);
            *id_of(x, i) = slice_of(ids[i], (size_t)len);
        }
    }
    struct deferred_call *again = deferred_call_new(&c);
    free(ids);
    again->row_is_new = true;
    gather_hold(n, &x->g, x->g.conn, 0);
    gather_leave(&x->g);
    blocked_set_owner(n, c.conn, c.slot, NULL, NULL);
    (is_repeat ? deferred_call_retry_later : deferred_call_restart)(n, again);
}

/* --- The reply */

static void put_reply(struct xread *x, struct buf *reply)
{
    if (x->found == 0) {
        put_null_array(reply, x->proto);
        return;
    }
    put_streams_head(reply, x->proto, x->found);
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        struct xread_stream *s = &x->streams[i];
        if (s->found > 0) {
            put_streams_key(reply, x->proto, key_of(x, i));
            resp_array(reply, s->found);
            buf_append_slice(reply, buf_slice(&s->entries));
            buf_fini(&s->entries);
        }
    }
}

/* Replies without waiting for the outstanding requests. */
static void reply_now(struct node *n, struct xread *x)
{
    struct buf reply = {0};
    put_reply(x, &reply);
    gather_reply(n, &x->g, buf_slice(&reply));
    buf_fini(&reply);
}

/* Returns true if the reply takes about `bytes` of entries for stream `i`. As in Redis 7.0, a reader that has blocked
 * receives a stream once even if it has named it twice. */
static bool accepts_entries(struct xread *x, uint32_t i, size_t bytes)
{
    for (uint32_t k = 0; x->call->topic_gone && k < x->o.n_keys && k < STREAMS_IN_FLIGHT; k++) {
        if (k != i && x->streams[k].found > 0 && slice_eq(key_of(x, k), key_of(x, i))) {
            return false;
        }
    }
    bool fits = x->found == 0 || x->bytes + bytes <= x->budget;
    x->full |= !fits;
    return fits;
}

/* Counts the entries that have just been appended to s->entries. */
static void count_entries(struct node *n, struct xread_stream *s, uint32_t count, size_t bytes)
{
    struct xread *x = s->of;
    x->found += s->found == 0;
    s->found += count;
    x->bytes += bytes;
    x->full |= !gather_hold(n, &x->g, x->g.conn, stream_read_memory(&x->o) + x->bytes);
}

/* --- Results */

/* Gives `count` streams the cursors in a bulk string. A stream whose cursor is missing or invalid gets none. */
static void take_cursors(const struct node *n, struct xread_stream *streams, uint32_t count, slice_t cursors)
{
    struct reader outer = reader_of(cursors);
    struct resp_value v;
    struct reader r = reader_of(resp_next(&outer, &v) && v.type == RT_BULK ? v.str : SLICE_NONE);
    for (struct xread_stream *s = streams; s < streams + count; s++) {
        s->has_cursor = stream_cursor_get(&r, &s->cursor) && s->cursor.group < n->opt.groups;
    }
}

static void take_result(struct node *n, struct xread *x, uint32_t i, slice_t result)
{
    struct xread_stream *s = &x->streams[i];
    struct reader r = reader_of(result);
    struct resp_value head, key, entries;
    bool is_valid = resp_reply_size(result) == result.len && resp_next(&r, &head);
    if (x->call->topic_gone && slice_eq(result, SLICE_LIT("-" IS_STRING "\r\n"))) {
        /* A reader that has blocked keeps waiting while its key has another type. */
        s->cursor.group = node_stream_group(n, key_of(x, i));
    } else if (is_valid && head.type == RT_ERROR) {
        gather_fail(&x->g, result);
    } else if (is_valid && head.type == RT_MAP && resp_next(&r, &key) && resp_next(&r, &entries) && entries.count > 0) {
        if (accepts_entries(x, i, reader_left(&r))) {
            buf_append(&s->entries, r.p, reader_left(&r));
            count_entries(n, s, (uint32_t)entries.count, reader_left(&r));
        }
    } else {
        /* There is no cursor if the entries were deleted while they were fetched, or the group is being upgraded. */
        take_cursors(n, s, 1, result);
        if (s->has_cursor || busy_waited_ms(n, x->call->since_ms) < n->opt.request_timeout_ms) {
            start_stream(n, x, i);
        } else {
            gather_fail(&x->g, SLICE_LIT("-BUSY the stream could not be read in time: retry\r\n"));
        }
    }
}

/* Adds the entries of a page to the reply, and requests those that may follow. */
static void take_entries(struct node *n, struct xread *x, uint32_t i, enum stream_request kind, slice_t page)
{
    struct xread_stream *s = &x->streams[i];
    struct reader r = reader_of(page);
    uint32_t count = reply_head_get(&r).count;
    size_t before = s->entries.len;
    struct queue_message m;
    for (uint32_t left = count; left > 0 && reply_get_message(&r, &m); left--) {
        put_stream_entry(&s->entries, &m);
        s->last_id = m.id;
    }
    count_entries(n, s, count, s->entries.len - before);
    if ((page.len >= FILL_BYTES_MAX || kind == WATCH) && s->found < x->o.count && !reads_last(x, i) && !x->full) {
        request_page(n, x, i, kind == FETCH ? FETCH : MORE);
    }
    /* A transaction that has created this stream may have written to the others too. */
    for (uint32_t k = 0; kind == WAIT && s->cursor.topic == 0 && k < x->o.n_keys && k < STREAMS_IN_FLIGHT; k++) {
        if (k != i && x->streams[k].cursor.group == s->cursor.group) {
            request_page(n, x, k, MORE);
        }
    }
}

static void take_page(struct node *n, struct xread *x, uint32_t i, enum stream_request kind, slice_t page)
{
    struct reader r = reader_of(page);
    struct reply_head head = reply_head_get(&r);
    struct queue_message first;
    x->streams[i].waits -= kind == WAIT || kind == WATCH;
    x->more -= kind == MORE;
    x->call->topic_gone |= kind != FETCH;
    if ((kind == WAIT && x->found > 0) || (kind == WATCH && (x->found > 0 || x->woken))) {
        return; /* Another request has found entries first. */
    }
    if (head.code == QUEUE_NO_TOPIC && kind != MORE) {
        restart(n, x);
        return;
    }
    if (kind == WATCH && head.count > 0 && reply_get_message(&r, &first) && first.flags == MESSAGE_GONE) {
        x->woken = true;
        request_page(n, x, i, WAIT);
    } else if (head.count > 0 && accepts_entries(x, i, page.len)) {
        take_entries(n, x, i, kind, page);
    }
    /* Many readers that each await further pages could together exceed CLIENT_MEMORY, and none would finish. */
    bool is_enough = x->bytes >= n->doors->large_min && client_memory_is_half_used(n);
    if (x->found > 0 && ((kind != FETCH && x->more == 0) || is_enough)) {
        reply_now(n, x);
    } else if (kind != FETCH && x->streams[i].waits == 0) {
        await_entries(n, x, i);
    }
}

static void on_result(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct xread *x = (struct xread *)g;
    uint32_t i = number % (1U << KIND_SHIFT);
    if (number >> KIND_SHIFT == EXECUTE) {
        take_result(n, x, i, result);
    } else {
        take_page(n, x, i, number >> KIND_SHIFT, result);
    }
    start_streams(n, x);
}

/* Replies, or begins a round in which the requests wait. */
static void end_round(struct node *n, struct gather *g, struct buf *reply)
{
    struct xread *x = (struct xread *)g;
    if (x->found > 0 || n->now_ms >= x->until_ms) {
        put_reply(x, reply);
        return;
    }
    x->waits = true;
    x->woken = false;
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        await_entries(n, x, i);
    }
}

static void xread_fini(struct gather *g)
{
    struct xread *x = (struct xread *)g;
    for (uint32_t i = 0; i < x->o.n_keys; i++) {
        buf_fini(&x->streams[i].entries);
    }
    free(x->streams);
    deferred_call_free(x->call);
}

/* A client that has half-closed still gets the entries that the first round finds. */
static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct xread *x = owner;
    (void)c, (void)slot;
    x->until_ms = n->now_ms;
    if (why == UNBLOCK_CLOSED) {
        gather_leave(&x->g);
    } else if (why >= UNBLOCK_ERROR) {
        gather_reply(n, &x->g, UNBLOCKED_REPLY);
    } else if (why == UNBLOCK_TIMEOUT || x->waits) {
        reply_now(n, x);
    }
}

static const struct gather_kind XREAD = {
    .size = sizeof(struct xread), .take = on_result, .end = end_round, .fini = xread_fini, .counted = true};

void xread_begin(struct call *c, const struct read_options *o, slice_t cursors)
{
    struct xread *x = gather_new(c->n, &XREAD, c);
    x->call = deferred_call_new(c);
    x->o = *o;
    x->db = c->conn->db;
    x->proto = c->conn->proto;
    x->budget = stream_read_budget(c->n);
    x->until_ms = !o->block ? 0 : o->block_ms > 0 ? x->g.began_ms + o->block_ms : UINT64_MAX;
    x->streams = xcalloc(o->n_keys, sizeof *x->streams);
    for (uint32_t i = 0; i < o->n_keys; i++) {
        x->streams[i].of = x;
    }
    take_cursors(c->n, x->streams, o->n_keys, cursors);
    engine_note_untracked_read(c, &c->argv[o->keys_at], o->n_keys);
    gather_hold(c->n, &x->g, x->g.conn, stream_read_memory(o));
    blocked_set_owner(c->n, c->conn, c->slot, end_wait, x);
    start_streams(c->n, x);
    gather_go(c->n, &x->g);
}
