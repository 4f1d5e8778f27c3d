/* Batches pipelined scripts. Consecutive scripts that a client has sent by the end of a turn become one request and one
 * log entry, and run in order (cache_sm_script_batch.c). Scripts that arrive meanwhile form the next batch.
 *
 * A script may touch the same data as any other command of its client, so no other command is in flight with a batch:
 * it waits for the scripts' replies (conn.batching). */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/legacy/handlers/cache_txn.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum {
    RUN_BYTES = 256 * 1024 /* unless the first has more */,
    HEAD_BYTES = 1 + 3 * 8,
    OPS_AT = HEAD_BYTES + 1 + 8 + 4
};

struct script_run {
    struct list link; /* legacy_doors.script_runs, until it leaves */
    conn_id_t conn;
    uint64_t slot; /* of the first; the others follow */
    uint32_t group, n, flags;
    bool tracks;    /* its client wants to hear of what they read */
    struct buf one; /* the first, as an entry of its own */
    struct buf all; /* all of them, when there are more, or they are tracked */
};

static void run_free(struct script_run *s)
{
    list_remove(&s->link);
    buf_fini(&s->one);
    buf_fini(&s->all);
    free(s);
}

void script_runs_free(struct cache_doors *d)
{
    while (!list_empty(&d->legacy->script_runs)) {
        run_free(CONTAINER_OF(d->legacy->script_runs.next, struct script_run, link));
    }
}

static size_t script_bytes(const struct cache_script *s)
{
    size_t bytes = s->text.len + s->denied.len;
    for (uint32_t i = 0; i < s->n_keys; i++) {
        bytes += s->keys[i].len + 2 * sizeof(uint32_t);
    }
    for (uint32_t i = 0; i < s->n_args; i++) {
        bytes += s->args[i].len + sizeof(uint32_t);
    }
    return bytes;
}

static struct script_run *run_begin(struct call *c, uint32_t group)
{
    struct script_run *s = xcalloc(1, sizeof *s);
    *s = (struct script_run){
        .conn = c->conn->id, .slot = c->slot, .group = group, .flags = c->cmd->flags, .tracks = track_wants(c->conn)};
    list_push_back(&legacy_doors_of(c->n)->script_runs, &s->link);
    cache_conn(c->conn)->scripts = s;
    return s;
}

static void put_atomic(const struct node *n, const struct cache_script *script, struct buf *out)
{
    cache_put_head(out, CACHE_ENTRY_ATOMIC, (struct request_id){0}, 0);
    buf_put_u8(out, CACHE_MULTI_SCRIPT);
    buf_put_u64(out, n->wall_ms);
    cache_put_script(out, script);
}

/* Alone it is an entry as it ever was, unless its client is to hear of its keys: the answer to several says at which
 * entry they were read. */
static void run_add(const struct node *n, struct script_run *s, const struct cache_script *script)
{
    if (s->n++ == 0 && !s->tracks) {
        put_atomic(n, script, &s->one);
        return;
    }
    struct buf op = {0};
    put_atomic(n, script, &op);
    if (s->all.len == 0) {
        cache_txn_begin(&s->all, CACHE_MULTI_SCRIPTS, n->wall_ms);
    }
    if (s->n == 2 && s->one.len > 0) {
        cache_txn_add(&s->all, buf_slice(&s->one));
    }
    cache_txn_add(&s->all, buf_slice(&op));
    buf_fini(&op);
}

void script_pipeline(struct call *c, uint32_t group, const struct cache_script *script)
{
    struct script_run *s = c->conn->batching ? cache_conn(c->conn)->scripts : NULL;
    bool next =
        s != NULL &&
        c->slot == s->slot + s->n; /* else a command between them was refused at once, and has its place there */
    bool joins = next && (s->group == group || script->n_keys == 0) && s->flags == c->cmd->flags &&
                 s->tracks == track_wants(c->conn) && s->one.len + s->all.len + script_bytes(script) <= RUN_BYTES;
    if (!joins && !call_alone(c)) {
        return;
    }
    s = joins ? s : run_begin(c, group);
    run_add(c->n, s, script);
    c->later = true;
    c->conn->alone = c->conn->batching = true;
}

/* --- the answers */

static void reply_one(struct node *n, const struct request *r, uint32_t number, slice_t resp)
{
    metrics_request(&n->metrics, r->metric, r->operation, resp, n->now_ms - r->began_ms);
    cache_reply_to(n, r->conn, r->slot + number, resp);
}

static void send_request(struct node *n, struct request *r, slice_t ops)
{
    struct conn *c = conn_find(n, r->conn);
    cache_put_request_head(n, r, CACHE_ENTRY_ATOMIC);
    buf_append_slice(&r->payload, ops);
    if (c != NULL) {
        conn_slot(c, r->slot)->req = r->seq;
    }
    request_submit(n, r);
}

static void done_all(struct node *n, struct request *r, struct reply a);

/* Those from this one on were not run: the entry had enough to do. */
static void send_rest(struct node *n, const struct request *r, uint32_t done)
{
    struct reader in = reader_of(slice_of(r->payload.ptr + 1 + OPS_AT, r->payload.len - 1 - OPS_AT));
    const uint8_t *from = in.end;
    uint32_t scripts = 0, count = 0;
    while (reader_left(&in) > 0) {
        const uint8_t *at = in.p;
        reader_bytes(&in);
        scripts += reader_bytes(&in).ptr[0] == CACHE_SEVERAL;
        if (scripts > done && count++ == 0) {
            from = at;
        }
    }
    struct buf rest = {0};
    struct request *next = request_new(n, r->group, REQUEST_WRITE, false, done_all);
    next->conn = r->conn;
    next->slot = r->slot + done;
    next->arg = r->arg - done;
    next->arg2 = r->arg2;
    next->metric = r->metric;
    next->operation = r->operation;
    buf_put_u8(&rest, CACHE_MULTI_SCRIPTS);
    buf_put_u64(&rest, n->wall_ms);
    buf_put_u32(&rest, count);
    buf_append_slice(&rest, slice_of(from, (size_t)(in.end - from)));
    send_request(n, next, buf_slice(&rest));
    buf_fini(&rest);
}

/* Returns how many have their answers; *rest: the others were not run. */
static uint32_t parse_replies(struct node *n, const struct request *r, slice_t result, bool *rest)
{
    struct reader in = reader_of(result);
    reader_u64(&in), reader_u32(&in);
    struct reader answers = reader_of(reader_bytes(&in));
    uint32_t done = 0;
    for (; done < r->arg; done++) {
        slice_t resp = reader_bytes(&answers);
        if (resp.len == 0 || resp_reply_size(resp) != resp.len) {
            *rest = answers.ok && resp.len == 0 && done > 0;
            break;
        }
        reply_one(n, r, done, resp);
    }
    return done;
}

/* result: behind the answers stand two versions, of which the second is the index of the entry. */
static void track_all(struct node *n, const struct request *r, slice_t result)
{
    struct reader in = reader_of(result);
    struct conn *c = conn_find(n, r->conn);
    reader_u64(&in), reader_u32(&in), reader_bytes(&in), reader_u64(&in);
    if (c != NULL) {
        track_txn(n, c, slice_of(r->payload.ptr + 1 + OPS_AT, r->payload.len - 1 - OPS_AT), reader_u64(&in));
    }
}

static void done_all(struct node *n, struct request *r, struct reply a)
{
    bool rest = false;
    uint32_t done = a.kind == REPLY_RESULT ? parse_replies(n, r, a.bytes, &rest) : 0;
    slice_t error = a.kind == REPLY_RESULT ? reply_malformed().bytes : a.bytes;
    if (done > 0 && r->arg2 != 0) {
        track_all(n, r, a.bytes);
    }
    if (rest) {
        send_rest(n, r, done);
        return;
    }
    for (; done < r->arg; done++) {
        reply_one(n, r, done, error);
    }
}

/* From now on its client waits for all of them. */
static void submit_run(struct node *n, struct script_run *s)
{
    struct conn *c = conn_find(n, s->conn);
    struct request *r = request_new(n, s->group, REQUEST_WRITE, false, s->all.len > 0 ? done_all : cache_done_atomic);
    const struct buf *ops = s->all.len > 0 ? &s->all : &s->one;
    if (c != NULL) {
        c->alone = true;
        c->batching = false;
        cache_conn(c)->scripts = NULL;
    }
    r->conn = s->conn;
    r->slot = s->slot;
    r->arg = s->n;
    r->arg2 = s->tracks;
    r->metric = s->flags & CMD_WRITE ? METRIC_REQUEST_WRITE : METRIC_REQUEST_READ;
    r->operation = (enum metric_operation)(s->flags >> 24);
    send_request(n, r, slice_of(ops->ptr + HEAD_BYTES, ops->len - HEAD_BYTES));
    run_free(s);
}

void script_runs_turn(struct node *n)
{
    struct list *runs = &cache_doors(n)->legacy->script_runs;
    while (!list_empty(runs)) {
        submit_run(n, CONTAINER_OF(runs->next, struct script_run, link));
    }
}
