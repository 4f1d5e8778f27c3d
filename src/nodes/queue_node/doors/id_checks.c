/* Makes a spread topic refuse a repeated ID whose KEY leads to another Raft group (docs/internals/queue.md,
 * "Deduplication").
 *
 * A message with both options waits in its connection's queue while the ID's own Raft group records a claim for the
 * key. Only if another key has claimed the ID too are the topic's other Raft groups asked whether they have a message
 * with it. */
#include "nodes/queue_node/doors/write_queue.h"

#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/array.h"

enum { CHECKS_PER_REQUEST = 2048 };

/* The checks of one request. */
struct check_batch {
    struct gather gather;
    struct list link; /* in queue_doors.id_checks, until it is submitted */
    uint32_t group;
    bool is_first; /* It goes to the IDs' own Raft group. */
    struct buf items;
    struct queued_write **writes; /* Their queues keep them until all their checks have been answered. */
    uint32_t n_writes, cap_writes;
};

static const struct gather_kind CHECK_BATCH;

static void add_check(struct node *n, struct queued_write *w, uint32_t partition, bool is_first)
{
    const struct topic_ref *t = w->target.topic;
    struct check_batch *b = NULL;
    list_each (it, &queue_doors(n)->id_checks) {
        struct check_batch *open = CONTAINER_OF(it, struct check_batch, link);
        bool fits = open->group == t->groups[partition] && open->is_first == is_first;
        b = fits && open->n_writes < CHECKS_PER_REQUEST ? open : b;
    }
    if (b == NULL) {
        b = gather_new(n, &CHECK_BATCH, NULL);
        b->group = t->groups[partition];
        b->is_first = is_first;
        list_push_back(&queue_doors(n)->id_checks, &b->link);
    }
    queue_put_item(&b->items, &(struct publish_item){.topic = t->id,
                                                     .partition = partition,
                                                     .flags = MESSAGE_CHECK,
                                                     .key_hash = w->message.key_hash,
                                                     .dedup = w->message.dedup,
                                                     .user = w->message.user,
                                                     .trim_maxlen = UINT64_MAX});
    *array_push(b->writes, b->n_writes, b->cap_writes) = w;
    w->checks++;
}

/* Counts an answer. `error` refuses the message, unless it is empty. */
static void end_check(struct node *n, struct queued_write *w, slice_t error)
{
    if (w->refusal.len == 0) {
        buf_append_slice(&w->refusal, error);
    }
    if (--w->checks == 0) {
        write_queue_resume(n, w->queue);
    }
}

static void on_result(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    (void)group;
    const struct check_batch *b = (struct check_batch *)g;
    struct reader rows = reader_of(result);
    reply_head_get(&rows);
    for (uint32_t i = 0; i < b->n_writes; i++) {
        const struct topic_ref *t = b->writes[i]->target.topic;
        struct publish_row row = {0};
        publish_row_get(&rows, &row);
        for (uint32_t p = 0; b->is_first && row.status == PUBLISH_CONTESTED && p < t->config.partitions; p++) {
            if (t->groups[p] != b->group && topic_first_partition(t, t->groups[p]) == p) {
                add_check(n, b->writes[i], p, false);
            }
        }
        end_check(n, b->writes[i], row.status == PUBLISH_OTHER_KEY ? SLICE_LIT(QUEUE_OTHER_KEY) : SLICE_NONE);
    }
}

static void on_error(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    (void)group;
    const struct check_batch *b = (struct check_batch *)g;
    for (uint32_t i = 0; i < b->n_writes; i++) {
        end_check(n, b->writes[i], error);
    }
}

static void on_end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n, (void)g, (void)reply;
}

static void batch_fini(struct gather *g)
{
    buf_fini(&((struct check_batch *)g)->items);
    free(((struct check_batch *)g)->writes);
}

static const struct gather_kind CHECK_BATCH = {
    .size = sizeof(struct check_batch), .take = on_result, .refused = on_error, .end = on_end, .fini = batch_fini};

void id_check_begin(struct node *n, struct queued_write *w)
{
    struct topic_ref *t = w->target.topic;
    const struct publish_item *it = &w->message;
    /* The first two partitions of a spread topic are in different Raft groups. */
    if (it->dedup.len > 0 && it->key_hash != 0 && t->config.partitions > 1 && t->groups[0] != t->groups[1] &&
        !is_writer_id(it->dedup) && n->cluster_version >= FEATURE_KEPT_IDS) {
        add_check(n, w, topic_partition_of(n, t, NULL, it->dedup), true);
    }
}

void id_checks_submit(struct node *n)
{
    struct list *open = &queue_doors(n)->id_checks;
    while (!list_empty(open)) {
        struct check_batch *b = CONTAINER_OF(open->next, struct check_batch, link);
        list_remove(&b->link);
        struct request *r = queue_request(n, b->group, QUEUE_OP_PUBLISH, gather_done);
        queue_put_publish(&r->payload, b->n_writes);
        buf_append_slice(&r->payload, buf_slice(&b->items));
        r->items = b->n_writes;
        gather_await(&b->gather, r, b->group);
        gather_go(n, &b->gather);
        request_submit(n, r);
    }
}
