/* Runs a command on one key as an operation of cluster versions 1 to 7: on its cached copy, in the next batch of
 * writes, or as a part of a transaction. */

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/cache_txn.h"
#include "nodes/legacy/handlers/other_types.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct legacy_doors *legacy_doors_of(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    if (d->legacy == NULL) {
        d->legacy = xcalloc(1, sizeof *d->legacy);
        list_init(&d->legacy->key_asks);
        list_init(&d->legacy->script_runs);
    }
    return d->legacy;
}

void legacy_doors_turn(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    key_asks_turn(n);
    if (n->doors->use_engine && list_empty(&d->legacy->key_asks) && list_empty(&d->legacy->script_runs)) {
        legacy_doors_free(d);
    }
}

void legacy_doors_free(struct cache_doors *d)
{
    key_asks_free(d);
    script_runs_free(d);
    buf_fini(&d->legacy->op);
    free(d->legacy);
    d->legacy = NULL;
}

/* A value in parts is never dirty in a line: with CACHE_WRITE_POLICY=back, too, its command is done in memory. */
static void done_one(struct node *n, struct request *r, struct reply a)
{
    slice_t resp = cache_atomic_answer(a).bytes;
    metrics_request(&n->metrics, r->metric, r->operation, resp, n->now_ms - r->began_ms);
    cache_reply_to(n, r->conn, r->slot, resp);
}

static void submit_one(struct call *c, slice_t key, slice_t op)
{
    if (!call_alone(c)) { /* lines know nothing of it: what this client reads next must come behind it */
        return;
    }
    struct request *r = cache_atomic_begin(c, cache_group(c->n, key), CACHE_MULTI_ONE);
    r->done = done_one;
    buf_put_u32(&r->payload, 1);
    cache_put_op(&r->payload, key, op);
    conn_writes(c->conn, c->slot, cache_place(c->n, key).hash);
    if (c->long_at > 0) {
        large_upload_sent(c->conn);
    }
    call_submit(c, r);
}

/* Memory is asked, whatever lines have. */
static void join_transaction(struct call *c, slice_t key, struct cache_join *join, uint32_t part)
{
    struct buf op = {0};
    cache_put_one(&op, key, buf_slice(&cache_doors(c->n)->legacy->op));
    cache_conn(c->conn)->tracks_txn = track_wants(c->conn);
    c->later = true;
    transaction_join(c->transaction, &(struct transaction_step){.service = SERVICE_CACHE,
                                                                .group = cache_group(c->n, key),
                                                                .op = buf_slice(&op),
                                                                .slot = c->slot,
                                                                .join = join != NULL ? &join->g : NULL,
                                                                .number = part});
    buf_fini(&op);
}

static void conn_reads(struct conn *c, uint64_t slot, uint32_t hash)
{
    if (slot >= c->first_slot && slot < c->next_slot) {
        struct door_slot *s = conn_slot(c, slot);
        s->reads_many |= s->reads && s->name_hash != hash;
        s->reads = true;
        s->name_hash = hash;
    }
}

static void note_read(struct call *c, struct cache_ask *ask)
{
    ask->large = c->cmd->flags & (CMD_BIG_REPLY | CMD_DEFERS_REPLY);
    /* The parts of split commands keep their order among themselves, so cache_may_read_parts() need not wait for them.
     */
    if (ask->join == NULL) {
        cache_conn(c->conn)->lines_end = c->slot + 1;
    }
}

void legacy_submit(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part)
{
    struct cache_doors *d = cache_doors(c->n);
    enum cache_access access;
    buf_clear(&legacy_doors_of(c->n)->op);
    buf_clear(c->reply);
    bool ok = cache_op_encode(argv, argc, &d->legacy->op, &access, c->reply);
    if (ok && access == CACHE_WRITES && c->n->stopping && c->n->opt.cache_back && c->transaction == NULL) {
        resp_error(c->reply, "LOADING", "this node is shutting down: nothing was done, ask another node");
        ok = false;
    }
    if (ok && c->long_at > 0) {
        ok = cache_op_make_large(&d->legacy->op);
        syn_assert(ok); /* large_upload.c takes values of SET and its like alone */
    }
    if (!ok) {
        if (join != NULL) {
            struct buf error = {0};
            buf_append_slice(&error, buf_slice(c->reply));
            buf_clear(c->reply);
            gather_answer(c->n, &join->g, part, buf_slice(&error));
            buf_fini(&error);
        }
        return;
    }
    bool is_object = cache_op_is_object(argv[0]);
    slice_t key = argv[is_object ? 2 : 1];
    if (access == CACHE_READS && cache_conn(c->conn)->track_bcast) {
        track_unsent_read(c->n, c->conn, c->slot, &key);
    }
    if (c->transaction != NULL) {
        join_transaction(c, key, join, part);
        return;
    }
    /* A line does not know the floors of folded guards, so only memory can judge a write with FENCE. */
    if (c->n->opt.cache_back && (c->long_at > 0 || (c->n->cluster_version >= FEATURE_ENGINE &&
                                                    cache_op_fence_resource(buf_slice(&d->legacy->op)).len > 0))) {
        submit_one(c, key, buf_slice(&d->legacy->op));
        return;
    }
    struct cache_place at = argv == c->argv && !is_object ? call_place(c) : cache_place(c->n, key);
    c->later = true;
    if (c->long_at > 0) {
        large_upload_sent(c->conn);
    }
    uint64_t cookie = cache_ask_new(c->n, c->conn->id, c->slot, access == CACHE_WRITES, join, part);
    if (access == CACHE_READS && track_wants(c->conn)) {
        cache_ask_keep_key(&d->asks[(uint32_t)cookie], key);
    }
    if (access == CACHE_WRITES) {
        conn_writes(c->conn, c->slot, at.hash);
        cache_ask_set_work(c->n, &d->asks[(uint32_t)cookie], 1 + (uint32_t)(d->legacy->op.len / WORK_UNIT_BYTES));
    } else {
        note_read(c, &d->asks[(uint32_t)cookie]);
    }
    bool any_key = c->cmd->flags & CMD_ANY_TYPE && c->conn->kind == DOOR_RESP && has_streams_beside_strings(c->n);
    if (any_key) {
        if (access == CACHE_READS) {
            conn_reads(c->conn, c->slot, at.hash);
        }
        d->legacy->argv = argv;
        d->legacy->argc = argc;
        d->legacy->cookie = cookie;
    }
    d->writer = c->conn->id;
    cache_run(c->n, at, key, buf_slice(&d->legacy->op), access, cookie, c->conn->id);
    d->writer = 0;
    d->legacy->argv = NULL;
    struct cache_ask *waits = any_key ? cache_ask_find(d, cookie) : NULL;
    if (waits != NULL) {
        waits->args = key_args_new(argv, argc);
    }
}

void legacy_run_inside(struct node *n, const char *command, slice_t key, uint64_t cookie)
{
    const slice_t argv[] = {slice_str(command), key};
    struct buf op = {0}, error = {0};
    enum cache_access access;
    bool ok = cache_op_encode(argv, 2, &op, &access, &error);
    syn_assert(ok);
    cache_run(n, cache_place(n, key), key, buf_slice(&op), access, cookie, 0);
    buf_fini(&op);
    buf_fini(&error);
}
