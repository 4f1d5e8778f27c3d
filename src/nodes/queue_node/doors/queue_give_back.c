/* Gives back the deliveries that no client will receive (docs/internals/queue.md, "Giving messages back"). */
#include "nodes/queue_node/doors/queue_consume.h"

#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"
#include "utils/hash.h"

/* Exists from the moment that a claim is abandoned until its messages, if it took any, are available again. */
struct give_back {
    struct map_node by_position; /* in queue_doors.give_backs */
    uint64_t topic, since_ms;
    struct buf consumer_group;
    uint32_t group;
    uint32_t n_requests;
};

/* A collision only delays a claim. */
static uint64_t position_hash(const struct node *n, const struct consume *x, uint32_t group)
{
    return hash_u64(x->topic_id ^ hash_bytes(n->hash_key ^ group, buf_slice(&x->group)));
}

static struct give_back *give_back_new(struct node *n, const struct consume *x, uint32_t group)
{
    struct give_back *b = xmalloc(sizeof *b);
    *b = (struct give_back){.topic = x->topic_id, .since_ms = n->now_ms, .group = group};
    buf_append_slice(&b->consumer_group, buf_slice(&x->group));
    /* The readers of a stream keep their places in the leader's queue, so they never wait for a give-back. */
    uint64_t hash = x->member->stream ? hash_u64(x->claim) : position_hash(n, x, group);
    map_insert(&queue_doors(n)->give_backs, &b->by_position, hash);
    return b;
}

static void give_back_free(struct give_back *b)
{
    buf_fini(&b->consumer_group);
    free(b);
}

static void request_done(struct node *n, struct request *r, struct reply a)
{
    (void)a;
    struct give_back *b = (struct give_back *)(uintptr_t)r->arg;
    if (--b->n_requests == 0) {
        map_remove(&queue_doors(n)->give_backs, &b->by_position);
        give_back_free(b);
    }
}

/* Submits the items in reverse order, as SETTLE_UNSEEN requires, and in operations that fit into a log entry. */
static void submit(struct node *n, struct give_back *b, const struct buf *receipts)
{
    for (size_t left = receipts->len / sizeof(struct receipt); left > 0;) {
        uint32_t count = left < LIMIT_CLAIM_MESSAGES ? (uint32_t)left : LIMIT_CLAIM_MESSAGES;
        struct request *r = queue_request(n, b->group, QUEUE_OP_SETTLE, request_done);
        r->is_cleanup = true;
        r->arg = (uintptr_t)b;
        queue_put_settle(&r->payload, b->topic, buf_slice(&b->consumer_group), count);
        for (; count > 0; count--) {
            struct settle_item item = {.kind = SETTLE_NACK, .mode = NACK_SILENT, .reason = SETTLE_UNSEEN};
            memcpy(&item.receipt, receipts->ptr + --left * sizeof item.receipt, sizeof item.receipt);
            queue_put_settle_item(&r->payload, &item);
        }
        b->n_requests++;
        request_submit(n, r);
    }
}

static void read_overflow(struct reader *in, struct buf *receipts)
{
    struct settle_item item;
    for (uint32_t left = reader_u32(in); left > 0 && queue_get_settle_item(in, CLUSTER_VERSION_NEWEST, &item); left--) {
        buf_append(receipts, &item.receipt, sizeof item.receipt);
    }
}

void give_back_overflow(struct node *n, const struct consume *x, uint32_t group, struct reader *in)
{
    struct buf receipts = {0};
    read_overflow(in, &receipts);
    if (receipts.len > 0) {
        submit(n, give_back_new(n, x, group), &receipts);
    }
    buf_fini(&receipts);
}

static void abandoned_claim_done(struct node *n, struct request *r, struct reply a)
{
    struct reader in = reader_of(a.bytes);
    uint32_t left = a.kind == REPLY_RESULT ? reply_head_get(&in).count : 0;
    if (left > 0) {
        struct buf receipts = {0};
        struct delivery d;
        struct queue_message m;
        for (; left > 0 && queue_get_delivery(&in, &d) && reply_get_message(&in, &m); left--) {
            buf_append(&receipts, &d.receipt, sizeof d.receipt);
        }
        read_overflow(&in, &receipts);
        submit(n, (struct give_back *)(uintptr_t)r->arg, &receipts);
        buf_fini(&receipts);
    }
    request_done(n, r, a);
}

void consume_abandon_claim(struct node *n, struct consume *x)
{
    if (x->claim != 0) {
        struct request *r = request_find(n, x->claim);
        struct give_back *b = give_back_new(n, x, r->group);
        b->n_requests = 1;
        r->arg = (uintptr_t)b;
        r->done = abandoned_claim_done;
        r->on_waiting = NULL;
        x->claim = 0;
        claim_withdraw(n, r->seq);
    }
}

/* Later give-backs do not count, so that consumers that keep disconnecting cannot starve the others. */
static bool precedes_next_claim(const struct map_node *node, const void *consume)
{
    const struct consume *x = consume;
    return CONTAINER_OF(node, struct give_back, by_position)->since_ms <= x->next.since_ms;
}

bool give_back_is_pending(const struct node *n, const struct consume *x)
{
    struct map *all = &queue_doors(n)->give_backs;
    return all->count > 0 && map_find(all, position_hash(n, x, x->next.group), x, precedes_next_claim) != NULL;
}

void give_backs_fini(struct queue_doors *d)
{
    size_t at = 0;
    for (struct map_node *node; (node = map_take(&d->give_backs, &at)) != NULL;) {
        give_back_free(CONTAINER_OF(node, struct give_back, by_position));
    }
    map_fini(&d->give_backs);
}
