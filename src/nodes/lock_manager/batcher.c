/* Submits lock operations in batches, and passes each reply to its client (batcher.h).
 *
 * Releases and renewals form batches of their own, because a full disk still accepts them. This may reorder a
 * connection's lock commands, which are in flight together only if they name different resources
 * (doors/connections/pipeline_order.c). */
#include "nodes/lock_manager/batcher.h"

#include "nodes/doors/door.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_batch.h"
#include "nodes/lock_manager/orphaned_grant.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/mutant.h"

/* A batch takes no further operations once it has this size. */
enum { BATCH_BYTES = 32 * 1024 };

/* An operation waits at most this long for others. */
enum { WAIT_MS = 2 };

enum batch_class { BATCH_RELEASES, BATCH_RENEWALS, BATCH_OTHERS, BATCH_CLASSES };

/* The command that receives the reply to one operation. */
struct recipient {
    conn_id_t conn;
    uint64_t slot;
    enum metric_operation operation;
    bool may_orphan; /* The operation is an ACQUIRE without an IDEM id, so no retry could obtain its grant. */
};

struct open_lock_batch {
    struct list link; /* In lock_batcher.open while `count` is above 0. */
    uint32_t group;
    struct buf items;
    struct recipient *recipients;
    uint32_t count, cap;
};

/* The recipients of a submitted batch, in the order of its operations. */
struct sent_lock_batch {
    struct list link;
    uint32_t count;
    struct recipient recipients[];
};

static struct lock_batcher *batcher_of(const struct node *n)
{
    return &locks_of_node(n)->batcher;
}

static struct open_lock_batch *batch_of(const struct node *n, uint32_t group, enum batch_class class)
{
    return &batcher_of(n)->by_group[group * BATCH_CLASSES + class];
}

void batcher_open(struct node *n)
{
    struct lock_batcher *batcher = batcher_of(n);
    batcher->by_group = xcalloc((size_t)n->opt.groups * BATCH_CLASSES, sizeof *batcher->by_group);
    list_init(&batcher->open);
    list_init(&batcher->sent);
}

void batcher_close(struct node *n)
{
    struct lock_batcher *batcher = batcher_of(n);
    for (uint32_t i = 0; i < n->opt.groups * BATCH_CLASSES; i++) {
        buf_fini(&batcher->by_group[i].items);
        free(batcher->by_group[i].recipients);
    }
    free(batcher->by_group);
    list_each_safe (it, &batcher->sent) {
        free(CONTAINER_OF(it, struct sent_lock_batch, link));
    }
}

static void reply_to(struct node *n, const struct request *r, const struct recipient *to, slice_t reply)
{
    struct conn *conn = conn_find(n, to->conn);
    metrics_request(&n->metrics, METRIC_REQUEST_WRITE, to->operation, reply, n->now_ms - r->began_ms);
    if (conn != NULL) {
        conn_reply(n, conn, to->slot, reply);
    } else if (to->may_orphan) {
        orphaned_grant_release_reply(n, r->group, reply);
    }
}

static struct request *request_for(struct node *n, uint32_t group, struct lock_op *op, const struct recipient *to,
                                   uint32_t count);

/* Gives operation `index` of the batch in `r` a request of its own. */
static void resubmit(struct node *n, const struct request *r, uint32_t index, const struct recipient *to)
{
    struct lock_op op;
    slice_t resource;
    bool decoded = lock_op_decode(slice_of(r->payload.ptr + 1, r->payload.len - 1), &op, &resource, 1);
    bool is_batch = op.kind == LOCK_OP_BATCH;
    struct reader items = lock_batch_reader(op.items);
    for (uint32_t i = 0; decoded && is_batch && i <= index; i++) {
        decoded = lock_batch_next(&items, &op, &resource);
    }
    syn_assert(decoded);
    request_submit(n, request_for(n, r->group, &op, to, 1));
}

/* An error of the whole request, such as a timeout, is the reply to each of its operations. */
static void done_batch(struct node *n, struct request *r, struct reply a)
{
    struct sent_lock_batch *sent = (struct sent_lock_batch *)(uintptr_t)r->arg;
    bool has_list = a.kind == REPLY_RESULT && sent->count > 1;
    struct reader replies = reader_of(a.bytes);
    uint32_t count = has_list ? reader_u32(&replies) : sent->count;
    syn_assert(count == sent->count);
    for (uint32_t i = 0; i < sent->count; i++) {
        const struct recipient *to = &sent->recipients[i];
        slice_t reply = has_list ? reader_bytes(&replies) : a.bytes;
        if (!slice_eq(reply, LOCK_BATCH_RESUBMIT)) {
            reply_to(n, r, to, reply);
        } else if (conn_find(n, to->conn) != NULL) {
            resubmit(n, r, i, to);
        }
    }
    list_remove(&sent->link);
    free(sent);
    batcher_of(n)->has_changed = true;
}

/* Returns a new request for a batch of `count` operations, or for a single operation. */
static struct request *request_for(struct node *n, uint32_t group, struct lock_op *op, const struct recipient *to,
                                   uint32_t count)
{
    size_t bytes = count * sizeof *to;
    struct sent_lock_batch *sent = xmalloc(sizeof *sent + bytes);
    sent->count = count;
    memcpy(sent->recipients, to, bytes);
    list_push_back(&batcher_of(n)->sent, &sent->link);
    struct request *r = request_new(n, group, REQUEST_WRITE, false, done_batch);
    r->arg = (uintptr_t)sent;
    r->items = count - 1; /* The request's own work covers the first operation. */
    op->req = request_id_of(n, r);
    op->low = request_low(n, group, false);
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_op_encode(&r->payload, op);
    return r;
}

/* Submits a batch that is not empty. A single operation is sent as itself, which is cheaper for the replicas. */
static void submit_batch(struct node *n, struct open_lock_batch *b)
{
    struct lock_op op = {.kind = LOCK_OP_BATCH, .items = buf_slice(&b->items)};
    slice_t resource;
    if (b->count == 1) {
        struct reader first = lock_batch_reader(op.items);
        bool decoded = lock_batch_next(&first, &op, &resource);
        syn_assert(decoded);
    }
    struct request *r = request_for(n, b->group, &op, b->recipients, b->count);
    buf_clear(&b->items);
    b->count = 0;
    list_remove(&b->link);
    request_submit(n, r);
}

/* Without a leader, each operation gets its own request. It then counts towards the limit on parked requests, and is
 * dropped if its client disconnects. */
bool batcher_accepts(const struct call *c, uint32_t group, const struct lock_op *op)
{
    return c->is_joined || (c->transaction == NULL && lock_batch_allows(op, group, c->n->cluster_version) &&
                            group_reachable_leader(c->n, &c->n->groups[group]) != 0);
}

void batcher_add(struct call *c, uint32_t group, const struct lock_op *op)
{
    struct recipient to = {.conn = c->conn->id,
                           .slot = c->slot,
                           .operation = command_operation(c->cmd),
                           .may_orphan = op->kind == LOCK_OP_ACQUIRE && op->idem.len == 0};
    if (c->is_joined && !MUTANT("RELEASE_OVERTAKE")) {
        struct lock_op own = *op;
        call_submit(c, request_for(c->n, group, &own, &to, 1));
        return;
    }
    enum batch_class class = op->kind == LOCK_OP_RELEASE ? BATCH_RELEASES
                             : op->kind == LOCK_OP_RENEW ? BATCH_RENEWALS
                                                         : BATCH_OTHERS;
    struct open_lock_batch *b = batch_of(c->n, group, class);
    if (b->count == LOCK_BATCH_OPS_MAX || b->items.len >= BATCH_BYTES) {
        submit_batch(c->n, b);
    }
    struct lock_batcher *batcher = batcher_of(c->n);
    if (list_empty(&batcher->open)) {
        batcher->due_ms = c->n->now_ms + WAIT_MS;
        batcher->sent_clients = batcher->open_clients;
        batcher->open_clients = 0;
    }
    if (c->n->busy.active) { /* A grace period may end in this turn, and a renewal must precede the expiry. */
        batcher->due_ms = c->n->now_ms;
    }
    batcher->open_clients |= UINT64_C(1) << c->conn->id % 64;
    batcher->has_changed = true;
    if (b->count == 0) {
        b->group = group;
        list_push_back(&batcher->open, &b->link);
    }
    lock_batch_add(&b->items, op);
    *array_push(b->recipients, b->count, b->cap) = to;
    c->later = true;
}

void batcher_flush_group(struct node *n, uint32_t group)
{
    for (enum batch_class class = 0; class < BATCH_CLASSES; class ++) {
        if (batch_of(n, group, class)->count > 0) {
            submit_batch(n, batch_of(n, group, class));
        }
    }
}

/* Many clients would otherwise split into two halves whose batches alternate, which doubles the syncs. */
static bool awaits_clients(const struct node *n, const struct lock_batcher *batcher)
{
    bool more_may_come =
        !list_empty(&batcher->sent) || (n->doors->poll_no != 0 && n->doors->poll_no == batcher->last_poll);
    uint64_t clients = (uint64_t)__builtin_popcountll(batcher->open_clients | batcher->sent_clients);
    return more_may_come && n->now_ms < batcher->due_ms && node_disk_is_quick(n) && !n->stopping &&
           !n->opt.is_gateway && !consensus_is_bft(n->opt.protocol) &&
           bound_reached(n->opt.bounds, BOUND_WAVE, clients);
}

void batcher_flush(struct node *n)
{
    struct lock_batcher *batcher = batcher_of(n);
    if (batcher->has_changed) {
        batcher->has_changed = false;
        batcher->last_poll = n->doors->poll_no;
    }
    if (list_empty(&batcher->open) || awaits_clients(n, batcher)) {
        return;
    }
    while (!list_empty(&batcher->open)) {
        submit_batch(n, CONTAINER_OF(batcher->open.next, struct open_lock_batch, link));
    }
}

uint64_t batcher_deadline_ms(const struct node *n)
{
    const struct lock_batcher *batcher = batcher_of(n);
    return list_empty(&batcher->open) ? UINT64_MAX : list_empty(&batcher->sent) ? n->now_ms : batcher->due_ms;
}
