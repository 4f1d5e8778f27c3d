/* Sends a new fencing token to all Raft groups of its topic (docs/internals/queue.md, "Fenced publishes").
 *
 * A round raises the token in each group, and then confirms it there, so that later publishes need no round. It holds
 * back only the replies to messages that are already stored, and therefore cannot change their order. */
#include "nodes/queue_node/doors/write_queue.h"

#include "nodes/queue_node/machine/queue_fence.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/hash.h"

/* No further round starts while the running ones may have this many requests. */
enum { ROUND_REQUESTS_MAX = 4096 };

enum round_state {
    ROUND_WAITING,
    ROUND_LOOKING_UP, /* The directory is asked whether the topic still exists. */
    ROUND_RAISING,
    ROUND_CONFIRMING,
};

struct held_reply {
    struct write_target target;
    uint64_t offset;
};

struct fence_round {
    struct gather gather;
    struct queue_doors *doors;
    struct map_node by_fence; /* in queue_doors.fence_rounds */
    struct list waiting;      /* in queue_doors.fence_rounds_waiting */
    struct queue_reset_fence fence;
    struct buf resource;     /* owns fence.resource */
    struct topic_ref *topic; /* held by the replies */
    uint32_t *groups;        /* owned; the topic's Raft groups, once they are known */
    uint32_t n_groups, cap_groups;
    enum round_state state;
    bool has_failed, is_deleted;
    bool is_missing;    /* A group does not have the topic yet, or any more. */
    bool is_superseded; /* A group has a newer token. */
    struct held_reply *replies;
    uint32_t n_replies, cap_replies;
};

static bool is_round_of(const struct map_node *node, const void *key)
{
    const struct queue_reset_fence *a = &CONTAINER_OF(node, struct fence_round, by_fence)->fence, *b = key;
    return a->topic == b->topic && a->token == b->token && slice_eq(a->resource, b->resource);
}

static void set_groups(const struct node *n, struct fence_round *round, const uint32_t *of_partition,
                       uint32_t partitions)
{
    bool *is_listed = xcalloc(n->opt.groups, sizeof *is_listed);
    round->n_groups = 0;
    for (uint32_t p = 0; p < partitions; p++) {
        if (!is_listed[of_partition[p]]) {
            is_listed[of_partition[p]] = true;
            *array_push(round->groups, round->n_groups, round->cap_groups) = of_partition[p];
        }
    }
    free(is_listed);
}

static void send_step(struct node *n, struct fence_round *round, enum fence_step step)
{
    round->state = step == FENCE_RAISE ? ROUND_RAISING : ROUND_CONFIRMING;
    round->is_missing = false;
    for (uint32_t i = 0; i < round->n_groups; i++) {
        struct request *r = queue_request(n, round->groups[i], QUEUE_OP_RAISE_FENCE, gather_done);
        gather_await(&round->gather, r, r->group);
        buf_put_u8(&r->payload, (uint8_t)step);
        queue_put_reset_fence(&r->payload, &round->fence);
        request_submit(n, r);
    }
}

static void look_up_topic(struct node *n, struct fence_round *round)
{
    round->state = ROUND_LOOKING_UP;
    struct request *r = gather_ask(n, &round->gather, topics_group(n), 0);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &(struct queue_query){.kind = QQ_TOPIC, .name = topic_name(round->topic)});
    request_submit(n, r);
}

static void on_result(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    (void)group;
    struct fence_round *round = (struct fence_round *)g;
    struct reader r = reader_of(result);
    uint8_t code = reader_u8(&r);
    struct topic_row row;
    uint32_t groups[LIMIT_PARTITIONS];
    if (round->state != ROUND_LOOKING_UP) {
        round->is_missing |= code != QUEUE_DONE;
        round->is_superseded |= reader_u64(&r) > round->fence.token;
    } else if (code == TOPIC_DONE && topic_get_row(&r, &row, groups)) {
        round->is_deleted = row.id != round->fence.topic;
        set_groups(n, round, groups, row.config.partitions);
    } else {
        round->is_deleted = code == TOPIC_UNKNOWN;
        round->has_failed = !round->is_deleted;
    }
}

static void on_refusal(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    (void)n, (void)group, (void)error;
    ((struct fence_round *)g)->has_failed = true;
}

static void finish(struct node *n, struct fence_round *round, bool is_fenced)
{
    struct buf reply = {0};
    for (uint32_t i = 0; i < round->n_replies; i++) {
        struct held_reply held = round->replies[i];
        buf_clear(&reply);
        if (is_fenced) {
            put_published(&reply, topic_name(held.target.topic), held.target.partition, held.offset, held.target.form);
        } else {
            resp_error(&reply, "UNCERTAIN",
                       "the message was stored, but some partitions may still accept an older FENCE token: retry with "
                       "the same ID; synaxis status says what is missing");
        }
        target_reply(n, &held.target, buf_slice(&reply));
    }
    buf_fini(&reply);
    round->doors->n_fence_rounds_running--;
    if (!list_empty(&round->doors->fence_rounds_waiting)) {
        doors_wake(n, n->now_ms);
    }
}

/* Takes the round's next step, once all requests of the previous one have been answered. */
static void advance(struct node *n, struct gather *g, struct buf *unused)
{
    (void)unused;
    struct fence_round *round = (struct fence_round *)g;
    bool is_raised = round->state == ROUND_RAISING && !round->has_failed && !round->is_missing;
    /* A superseded token is not confirmed, because a QUEUE.RESETFENCE may be about to lower the newer one below it. */
    if (is_raised && !round->is_superseded) {
        send_step(n, round, FENCE_CONFIRM);
    } else if (is_raised || round->state == ROUND_CONFIRMING || round->is_deleted) {
        finish(n, round, true); /* A lost confirmation only costs another round. */
    } else if (round->has_failed || busy_waited_ms(n, g->began_ms) >= n->opt.request_timeout_ms) {
        finish(n, round, false);
    } else if (round->state == ROUND_RAISING || round->n_groups == 0) {
        look_up_topic(n, round);
    } else {
        send_step(n, round, FENCE_RAISE);
    }
}

static void round_fini(struct gather *g)
{
    struct fence_round *round = (struct fence_round *)g;
    map_remove(&round->doors->fence_rounds, &round->by_fence);
    list_remove(&round->waiting);
    buf_fini(&round->resource);
    free(round->groups);
    free(round->replies);
}

static const struct gather_kind FENCE_ROUND = {
    .size = sizeof(struct fence_round), .take = on_result, .refused = on_refusal, .end = advance, .fini = round_fini};

static struct fence_round *find_or_add_round(struct node *n, struct topic_ref *topic, const struct publish_item *it)
{
    struct queue_doors *d = queue_doors(n);
    struct queue_reset_fence fence = {it->topic, it->guard, it->token};
    uint64_t hash = hash_u64(hash_u64(hash_bytes(n->hash_key, it->guard) ^ it->topic) ^ it->token);
    struct map_node *found = map_find(&d->fence_rounds, hash, &fence, is_round_of);
    if (found != NULL) {
        return CONTAINER_OF(found, struct fence_round, by_fence);
    }
    struct fence_round *round = gather_new(n, &FENCE_ROUND, NULL);
    buf_append_slice(&round->resource, it->guard);
    fence.resource = buf_slice(&round->resource);
    round->fence = fence;
    round->doors = d;
    round->topic = topic;
    if (topic->id == it->topic) {
        set_groups(n, round, topic->groups, topic->config.partitions);
    }
    map_insert(&d->fence_rounds, &round->by_fence, hash);
    list_push_back(&d->fence_rounds_waiting, &round->waiting);
    return round;
}

void fence_round_await(struct node *n, const struct write_target *t, const struct publish_item *it, uint64_t offset)
{
    struct fence_round *round = find_or_add_round(n, t->topic, it);
    *array_push(round->replies, round->n_replies, round->cap_replies) = (struct held_reply){*t, offset};
    fence_rounds_start(n);
}

void fence_rounds_start(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    while (!list_empty(&d->fence_rounds_waiting) && d->n_fence_rounds_running * n->opt.groups < ROUND_REQUESTS_MAX) {
        struct fence_round *round = CONTAINER_OF(d->fence_rounds_waiting.next, struct fence_round, waiting);
        list_remove(&round->waiting);
        d->n_fence_rounds_running++;
        gather_go(n, &round->gather);
    }
}
