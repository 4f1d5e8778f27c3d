/* Implements write_queue.h. A queue's set of writes in flight (send_order.h) is open unless a Raft group may lack the
 * topic of one of them, and have it for a later one. */
#include "nodes/queue_node/doors/write_queue.h"

#include "nodes/doors/transactions/multi.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/service_calls.h"
#include "utils/array.h"
#include "utils/compare.h"
#include "utils/hash.h"
#include "utils/number.h"
#include "utils/prefetch.h"

enum { BATCH_BYTES_MAX = 512 * 1024, BATCH_WRITES_MAX = 8192 };
/* A pipeline that has waited for its topic arrives all at once, and would outrun its database's level. */
enum { IN_FLIGHT_WRITES_MAX = 2 * BATCH_WRITES_MAX };
/* While a node has this many, no queue adds a further batch to its set, because a leader refuses a larger backlog. */
enum { FULL_BATCHES_MAX = 24 };
/* The usual size of a write's fixed fields. Even with the largest, a full batch stays below LIMIT_COMMAND_BYTES. */
enum { WRITE_HEAD_BYTES = 40 };

/* The unanswered publishes, or the unanswered settlements, of one connection. It is freed when there are none. */
struct write_queue {
    struct list link; /* in queue_doors.writes_ready, .writes_paused or .writes_in_flight */
    conn_id_t conn;
    uint64_t joined_end; /* 1 plus the slot of its one command, if that is joined or in a transaction; otherwise 0 */
    bool settles;
    bool met_busy_leader; /* The latest of its writes to be answered has failed with BUSY. */
    struct send_order order;
    uint64_t topics_replaced; /* queue_doors.topics_replaced when the set began */
    uint64_t progress_ms;     /* when a whole set was last executed */
};

/* The writes of one request: publishes to one Raft group, or one consumer group's settlements there. */
struct write_batch {
    struct gather gather;
    struct list link;       /* in queue_doors.open_batches, until it is submitted */
    struct map_node by_key; /* in queue_doors.filling_batches, until it is submitted or full */
    bool is_full;
    uint32_t group;
    size_t bytes;                 /* an estimate of the encoded writes */
    struct queued_write **writes; /* owned until the request is answered */
    uint32_t n_writes, cap_writes;
};

static uint64_t work_of(const struct queued_write *w)
{
    return 1 + (w->queue->settles ? w->settlement.data.len : w->message.body.len) / WORK_UNIT_BYTES;
}

/* Returns a batch's write, and prefetches a later one, because each is a separate allocation. */
static struct queued_write *visit(const struct write_batch *b, uint32_t i)
{
    enum { LOOKAHEAD = 4, CACHE_LINE_BYTES = 64 };
    for (size_t at = 0; i + LOOKAHEAD < b->n_writes && at < sizeof(struct queued_write); at += CACHE_LINE_BYTES) {
        prefetch_memory((const char *)b->writes[i + LOOKAHEAD] + at);
    }
    return b->writes[i];
}

static void move_to(struct list *list, struct list *link)
{
    list_remove(link);
    list_push_back(list, link);
}

static void free_if_empty(struct node *n, struct write_queue *q)
{
    if (send_order_is_idle(&q->order)) {
        struct conn *c = conn_find(n, q->conn);
        if (c != NULL && queue_conn(c)->writes[q->settles] == q) {
            queue_conn(c)->writes[q->settles] = NULL;
        }
        list_remove(&q->link);
        free(q);
    }
}

static void pause_queue(struct node *n, struct write_queue *q)
{
    struct queue_doors *d = queue_doors(n);
    if (list_empty(&d->writes_paused)) {
        d->writes_resume_ms = n->now_ms + RETRY_TOPIC_MS;
        doors_wake(n, d->writes_resume_ms);
    }
    move_to(&d->writes_paused, &q->link);
}

/* --- Results */

static void fail_write(struct node *n, const struct queued_write *w, slice_t error)
{
    if (w->queue->settles) {
        gather_fail(w->target.all, error);
        gather_cancel(n, w->target.all, 1);
        topic_release(queue_doors(n), w->target.topic);
    } else {
        target_reply(n, &w->target, error);
    }
}

static void count_answer(struct node *n, struct write_queue *q, bool is_result)
{
    bool has_returned = !list_empty(&q->order.returned);
    if (!send_order_land(&q->order)) {
        return;
    }
    if (has_returned) {
        pause_queue(n, q);
    } else {
        q->progress_ms = is_result ? n->now_ms : q->progress_ms;
        move_to(&queue_doors(n)->writes_ready, &q->link);
        free_if_empty(n, q);
    }
}

static void on_result(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    struct write_batch *b = (struct write_batch *)g;
    struct reader rows = reader_of(result);
    bool has_rows = reply_head_get(&rows).code == QUEUE_DONE;
    struct buf scratch = {0};
    for (uint32_t i = 0; i < b->n_writes; i++) {
        struct queued_write *w = visit(b, i);
        struct write_queue *q = w->queue;
        struct topic_ref *t = w->target.topic;
        uint64_t bit = t->id == w->topic_id ? UINT64_C(1) << group % 64 : 0;
        t->open_groups[group / 64] |= bit; /* The reply may free `t`. */
        if (has_rows && q->settles) {
            gather_answer(n, w->target.all, 0, reader_take(&rows, 1));
            topic_release(queue_doors(n), t);
            free(w);
        } else if (has_rows && publish_finish(n, w, &rows, &scratch)) {
            free(w);
        } else {
            t->open_groups[group / 64] &= ~bit;
            w->was_returned = true;
            n->pending_work += work_of(w);
            send_order_return(&q->order, &w->item);
            topic_refresh(n, t);
        }
        q->met_busy_leader = false;
        count_answer(n, q, true);
    }
    b->n_writes = 0;
    buf_fini(&scratch);
}

static void on_error(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    (void)group;
    struct write_batch *b = (struct write_batch *)g;
    enum error_word word;
    bool is_busy = error_find(error, &word) && word == ERROR_BUSY;
    for (uint32_t i = 0; i < b->n_writes; i++) {
        struct write_queue *q = b->writes[i]->queue;
        q->met_busy_leader = is_busy;
        fail_write(n, b->writes[i], error);
        free(b->writes[i]);
        count_answer(n, q, false);
    }
    b->n_writes = 0;
}

/* --- Batches */

static void batch_end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)reply;
    queue_doors(n)->n_full_batches -= ((struct write_batch *)g)->is_full;
}

static void batch_fini(struct gather *g)
{
    struct write_batch *b = (struct write_batch *)g;
    for (uint32_t i = 0; i < b->n_writes; i++) {
        free(b->writes[i]);
    }
    free(b->writes);
}

static const struct gather_kind BATCH = {
    .size = sizeof(struct write_batch), .take = on_result, .refused = on_error, .end = batch_end, .fini = batch_fini};

static uint32_t group_of(const struct queued_write *w)
{
    return w->target.topic->groups[w->target.partition];
}

static bool is_batch_for(const struct map_node *node, const void *key)
{
    const struct write_batch *b = CONTAINER_OF(node, struct write_batch, by_key);
    const struct queued_write *w = key, *first = b->writes[0];
    return b->group == group_of(w) && slice_eq(first->consumer_group, w->consumer_group) &&
           (!w->queue->settles || first->topic_id == w->topic_id);
}

static uint64_t batch_hash(const struct node *n, const struct queued_write *w)
{
    return group_of(w) + (w->queue->settles ? hash_bytes(n->hash_key ^ w->topic_id, w->consumer_group) : 0);
}

/* Returns the batch that is being filled with such writes, or NULL. That is usually the newest one. */
static struct write_batch *find_batch(const struct node *n, const struct queued_write *w)
{
    struct queue_doors *d = queue_doors(n);
    if (list_empty(&d->open_batches)) {
        return NULL;
    }
    struct map_node *found = &CONTAINER_OF(d->open_batches.prev, struct write_batch, link)->by_key;
    if (!is_batch_for(found, w)) {
        found = map_find(&d->filling_batches, batch_hash(n, w), w, is_batch_for);
    }
    return found != NULL ? CONTAINER_OF(found, struct write_batch, by_key) : NULL;
}

/* Moves a waiting write into a batch. Returns false if that would take a second request and `may_split` is false. */
static bool add_to_batch(struct node *n, struct queued_write *w, bool may_split)
{
    struct queue_doors *d = queue_doors(n);
    struct write_queue *q = w->queue;
    uint32_t group = group_of(w);
    struct write_batch *b = find_batch(n, w);
    const struct publish_item *it = &w->message;
    size_t bytes =
        WRITE_HEAD_BYTES + (q->settles ? w->settlement.reason.len + w->settlement.data.len + w->settlement.type.len
                                       : it->body.len + it->dedup.len + it->guard.len + it->job.len);
    if (b != NULL && (b->n_writes == BATCH_WRITES_MAX || b->bytes + bytes > BATCH_BYTES_MAX)) {
        if (!may_split) {
            return false;
        }
        map_remove(&d->filling_batches, &b->by_key);
        b->is_full = true;
        d->n_full_batches++;
    }
    if (b == NULL || b->is_full) {
        b = gather_new(n, &BATCH, NULL);
        b->group = group;
        list_push_back(&d->open_batches, &b->link);
        map_insert(&d->filling_batches, &b->by_key, batch_hash(n, w));
    }
    *array_push(b->writes, b->n_writes, b->cap_writes) = w;
    b->bytes += bytes;
    q->order.is_open &= w->target.topic->open_groups[group / 64] >> group % 64 & 1;
    n->pending_work -= work_of(w);
    send_order_take(&q->order, &w->item);
    return true;
}

void write_batches_submit(struct node *n, struct call *c)
{
    struct queue_doors *d = queue_doors(n);
    while (!list_empty(&d->open_batches)) {
        struct write_batch *b = CONTAINER_OF(d->open_batches.next, struct write_batch, link);
        const struct queued_write *first = b->writes[0];
        bool settles = first->queue->settles;
        list_remove(&b->link);
        if (!b->is_full) {
            map_remove(&d->filling_batches, &b->by_key);
        }
        struct request *r = queue_request(n, b->group, settles ? QUEUE_OP_SETTLE : QUEUE_OP_PUBLISH, gather_done);
        if (settles) {
            queue_put_settle(&r->payload, first->topic_id, first->consumer_group, b->n_writes);
        } else {
            queue_put_publish(&r->payload, b->n_writes);
            r->items = b->n_writes;
        }
        buf_reserve(&r->payload, b->bytes);
        for (uint32_t i = 0; i < b->n_writes; i++) {
            const struct queued_write *w = visit(b, i);
            settles ? queue_put_settle_item(&r->payload, &w->settlement) : queue_put_item(&r->payload, &w->message);
        }
        gather_await(&b->gather, r, b->group);
        gather_go(n, &b->gather);
        c != NULL ? call_submit(c, r) : request_submit(n, r);
    }
}

/* --- Queues */

/* Each message gets a copy of the options. A command whose copies exceed LIMIT_ELEMENT_BYTES makes none. */
uint64_t publishbatch_expansion(const slice_t *argv, uint32_t argc)
{
    uint64_t count = 0, option_bytes = 0;
    if (!digits_u64(argv[2], &count) || count > LIMIT_BATCH_MESSAGES) {
        return 0;
    }
    for (uint64_t i = 3 + count; i < argc; i++) {
        option_bytes += argv[i].len;
    }
    return min_u64(count * option_bytes, LIMIT_ELEMENT_BYTES);
}

void write_queue_add(struct call *c, struct queued_write *take_w)
{
    bool settles = take_w->consumer_group.len > 0;
    struct write_queue *q = queue_conn(c->conn)->writes[settles];
    /* A joined command has a queue of its own, so that its retry does not wait for the commands that wait for it. */
    uint64_t joined_end = c->is_joined || c->transaction != NULL ? c->slot + 1 : 0;
    if (q == NULL || q->joined_end != joined_end) {
        q = queue_conn(c->conn)->writes[settles] = xmalloc(sizeof *q);
        *q = (struct write_queue){.conn = c->conn->id, .settles = settles, .joined_end = joined_end};
        list_init(&q->link);
        send_order_init(&q->order);
    }
    if (list_empty(&q->order.waiting)) {
        move_to(&queue_doors(c->n)->writes_ready, &q->link);
    }
    take_w->queue = q;
    take_w->was_returned = false;
    take_w->checks = 0;
    take_w->refusal = (struct buf){0};
    take_w->topic_id = take_w->target.topic->id;
    take_w->target.began_ms = c->began_ms != 0 ? c->began_ms : c->n->now_ms;
    topic_hold(take_w->target.topic);
    send_order_add(&q->order, &take_w->item);
    c->n->pending_work += work_of(take_w);
    c->later = true;
    if (joined_end != 0) {
        add_to_batch(c->n, take_w, true);
    } else if (!settles) {
        id_check_begin(c->n, take_w);
    }
}

void write_queue_resume(struct node *n, struct write_queue *q)
{
    move_to(&queue_doors(n)->writes_ready, &q->link);
}

/* Directs a write to the topic that has its topic's name now. A receipt for a partition that it lacks is stale in any
 * Raft group. */
static void redirect(struct node *n, struct queued_write *w)
{
    struct topic_ref *t = w->target.topic;
    struct publish_item *it = &w->message;
    struct message m;
    w->topic_id = t->id;
    if (w->queue->settles) {
        w->target.partition = w->settlement.receipt.partition % t->config.partitions;
        return;
    }
    bool has_key = it->key_hash != 0 && message_get(it->body, &m);
    w->target.partition = has_key || it->dedup.len > 0 ? topic_partition_of(n, t, has_key ? &m.key : NULL, it->dedup)
                                                       : it->partition % t->config.partitions;
    publish_place_unique(it, t->config.partitions, &w->target.partition);
    it->topic = t->id;
    it->partition = w->target.partition;
    id_check_begin(n, w);
}

static enum topic_want want_of(const struct queued_write *w)
{
    return w->queue->settles ? WANT_TOPIC : WANT_OR_CREATE;
}

/* Returns true if a waiting write's time is up. The time in which the writes before it were executed does not count. */
static bool has_timed_out(const struct node *n, const struct queued_write *w)
{
    uint64_t since_ms = w->target.began_ms > w->queue->progress_ms ? w->target.began_ms : w->queue->progress_ms;
    return busy_waited_ms(n, since_ms) >= n->opt.request_timeout_ms;
}

/* Fails a waiting write if a check has refused it, its topic cannot be had, or its time is up. Returns true if it did.
 */
static bool give_up(struct node *n, struct queued_write *w)
{
    const struct topic_ref *t = w->target.topic;
    struct buf error = {0};
    if (w->refusal.len > 0) {
        error = w->refusal;
    } else if (t->state == TOPIC_MISSING && (want_of(w) == WANT_TOPIC || t->asked_create)) {
        buf_append_slice(&error, buf_slice(&t->error));
    } else if (n->now_ms == w->target.began_ms || !has_timed_out(n, w)) {
        return false;
    } else if (w->was_returned) {
        resp_error(
            &error, "LOADING",
            "the topic or stream was being created or replaced, and was not ready in time: nothing was done, retry");
    } else if (t->state == TOPIC_KNOWN && t->id == w->topic_id && w->queue->met_busy_leader) {
        resp_error(&error, "BUSY", ROUTE_BUSY_TEXT);
    } else {
        route_no_leader(n, &error);
    }
    n->pending_work -= work_of(w);
    fail_write(n, w, buf_slice(&error));
    list_remove(&w->item.link);
    free(w);
    buf_fini(&error);
    return true;
}

static void take_writes(struct node *n, struct write_queue *q)
{
    struct queue_doors *d = queue_doors(n);
    move_to(&d->writes_in_flight, &q->link);
    if (q->order.in_flight == 0) {
        q->order.is_open = true;
        q->topics_replaced = d->topics_replaced;
    } else if (!send_order_may_send(n, &q->order) || q->topics_replaced != d->topics_replaced) {
        return;
    }
    while (!list_empty(&q->order.waiting) && q->order.in_flight < IN_FLIGHT_WRITES_MAX) {
        struct queued_write *w = CONTAINER_OF(q->order.waiting.next, struct queued_write, item.link);
        if (w->checks > 0) {
            return;
        }
        if (give_up(n, w)) {
            continue;
        }
        if (w->target.topic->state != TOPIC_KNOWN) {
            pause_queue(n, q);
            topic_ask(n, w->target.topic, want_of(w));
            return;
        }
        if (w->topic_id != w->target.topic->id) {
            redirect(n, w);
            continue;
        }
        bool may_split = q->order.in_flight == 0 || (q->order.is_open && d->n_full_batches < FULL_BATCHES_MAX);
        if (!add_to_batch(n, w, may_split)) {
            return;
        }
    }
    free_if_empty(n, q);
}

bool write_queues_are_ready(const struct node *n)
{
    return !list_empty(&queue_doors(n)->writes_ready) || !list_empty(&queue_doors(n)->id_checks);
}

void write_queues_flush(struct node *n)
{
    while (!list_empty(&queue_doors(n)->writes_ready)) {
        take_writes(n, CONTAINER_OF(queue_doors(n)->writes_ready.next, struct write_queue, link));
    }
    write_batches_submit(n, NULL);
    id_checks_submit(n);
}

void write_queues_timers(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    if (n->now_ms < d->writes_resume_ms) {
        doors_wake(n, d->writes_resume_ms);
        return;
    }
    while (!list_empty(&d->writes_paused)) {
        move_to(&d->writes_ready, d->writes_paused.next);
    }
}

void write_queues_fini(struct queue_doors *d)
{
    struct list *lists[] = {&d->writes_ready, &d->writes_paused, &d->writes_in_flight};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_each_safe (it, lists[i]) {
            struct write_queue *q = CONTAINER_OF(it, struct write_queue, link);
            list_each_safe (link, &q->order.returned) {
                free(CONTAINER_OF(link, struct queued_write, item.link));
            }
            list_each_safe (link, &q->order.waiting) {
                buf_fini(&CONTAINER_OF(link, struct queued_write, item.link)->refusal);
                free(CONTAINER_OF(link, struct queued_write, item.link));
            }
            free(q);
        }
    }
    map_fini(&d->filling_batches);
}
