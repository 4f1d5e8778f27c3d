/* Publishing: everything that is published in a loop turn for one group is one request, one entry (docs/internals/queue.md, "Publishing").
 *
 * A message's reply place is remembered beside its batch; the batch's answer fills them all. A group that does not know the topic yet (its
 * OPEN is on its way) or any more is asked again for a while under a fresh row; a
 * topic that was deleted is made again, as for any publish. Not responsible for which partition (queue_topics.c). */
#include "nodes/queue_node/doors/queue_publish.h"

#include "nodes/doors/transactions/multi.h"
#include "nodes/keyspace/engine/execution.h"
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/array.h"

enum { BATCH_BYTES_MAX = 512 * 1024, BATCH_MESSAGES_MAX = 8192 };

struct publish_array { /* several messages of one command */
    struct gather g;
    uint32_t n;
    struct buf *replies; /* n of them */
};

/* What is gathered for one group, then what its request answers for. */
struct publish_batch {
    struct list link;
    uint32_t group;
    struct buf items;
    struct publish_target *targets;
    uint32_t n, cap;
};

struct publish_retry {
    struct list link;
    uint64_t at_ms;
    bool asked_create;
    struct publish_target target;
    struct buf item;
};

static void array_take(struct node *n, struct gather *g, uint32_t at, slice_t reply)
{
    (void)n;
    buf_append_slice(&((struct publish_array *)g)->replies[at], reply);
}

static void array_end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n;
    const struct publish_array *m = (const struct publish_array *)g;
    resp_array(reply, m->n);
    for (uint32_t i = 0; i < m->n; i++) {
        buf_append_slice(reply, buf_slice(&m->replies[i]));
    }
}

static void array_fini(struct gather *g)
{
    struct publish_array *m = (struct publish_array *)g;
    for (uint32_t i = 0; i < m->n; i++) {
        buf_fini(&m->replies[i]);
    }
    free(m->replies);
}

static const struct gather_kind PUBLISH_ARRAY = {.size = sizeof(struct publish_array), .take = array_take, .end = array_end, .fini = array_fini};

struct gather *publish_array_new(struct call *c, uint32_t n)
{
    struct publish_array *m = gather_new(c->n, &PUBLISH_ARRAY, c);
    syn_assert(n > 0);
    m->replies = xcalloc(n, sizeof *m->replies);
    m->n = n;
    gather_expect(&m->g, n);
    return &m->g;
}

static struct publish_batch *batch_new(struct queue_doors *d)
{
    struct publish_batch *b = d->free_batches;
    if (b != NULL) {
        d->free_batches = (struct publish_batch *)b->link.next;
    } else {
        b = xcalloc(1, sizeof *b);
    }
    b->n = 0;
    buf_clear(&b->items);
    list_init(&b->link);
    return b;
}

static struct publish_batch *batch_of(struct node *n, uint32_t group)
{
    struct queue_doors *d = queue_doors(n);
    if (d->publishing == NULL) {
        d->publishing = xcalloc(n->opt.groups, sizeof *d->publishing);
    }
    struct publish_batch *b = d->publishing[group];
    if (b == NULL) {
        b = batch_new(d);
        b->group = group;
        d->publishing[group] = b;
        list_push_back(&d->batches, &b->link);
    }
    return b;
}

static void batch_done(struct node *n, struct request *r, struct reply a);

static struct request *batch_request(struct node *n, struct publish_batch *b)
{
    struct request *r = queue_request(n, b->group, QUEUE_OP_PUBLISH, batch_done);
    r->arg = (uintptr_t)b;
    r->items = b->n;
    queue_put_publish(&r->payload, b->n);
    buf_append_slice(&r->payload, buf_slice(&b->items));
    return r;
}

static void batch_submit(struct node *n, struct publish_batch *b)
{
    list_remove(&b->link);
    list_push_back(&queue_doors(n)->batches_sent, &b->link);
    queue_doors(n)->publishing[b->group] = NULL;
    request_submit(n, batch_request(n, b));
}

/* The caller appends an item of about so many bytes next, then calls batch_full. t: who is answered for it. A large one begins a batch: an entry has no more bytes than the largest
 * command. */
static struct publish_batch *batch_target(struct node *n, uint32_t group, size_t bytes, const struct publish_target *t)
{
    struct publish_batch *b = batch_of(n, group);
    if (b->n > 0 && b->items.len + bytes > BATCH_BYTES_MAX) {
        batch_submit(n, b);
        b = batch_of(n, group);
    }
    *array_push(b->targets, b->n, b->cap) = *t;
    return b;
}

static void batch_full(struct node *n, struct publish_batch *b)
{
    if (b->items.len >= BATCH_BYTES_MAX || b->n >= BATCH_MESSAGES_MAX) {
        batch_submit(n, b);
    }
}

/* A batch of its own, which the transaction sends. */
static void join_transaction(struct call *c, uint32_t group, const struct publish_item *it, const struct publish_target *t)
{
    struct publish_batch *b = batch_new(queue_doors(c->n));
    b->group = group;
    *array_push(b->targets, b->n, b->cap) = *t;
    queue_put_item(&b->items, it);
    list_push_back(&queue_doors(c->n)->batches_sent, &b->link);
    transaction_add_request(c, batch_request(c->n, b));
}

void publish_add(struct call *c, struct topic_ref *t, struct publish_item *it, enum publish_view view, struct gather *all, uint32_t at)
{
    struct node *n = c->n;
    struct publish_target target = {.conn = c->conn->id, .slot = c->slot, .topic = t, .all = all, .at = at, .view = (uint8_t)view,
                                    .partition = it->partition, .began_ms = c->began_ms != 0 ? c->began_ms : n->now_ms};
    topic_hold(t);
    it->topic = t->id;
    c->later = true;
    if (c->transaction != NULL) {
        join_transaction(c, t->groups[it->partition], it, &target);
        return;
    }
    struct publish_batch *b = batch_target(n, t->groups[it->partition], it->body.len, &target);
    queue_put_item(&b->items, it);
    batch_full(n, b);
}

bool publish_headers_fit(struct call *c, const slice_t *names_values, uint32_t n_headers, uint64_t messages)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < 2 * n_headers; i++) {
        bytes += names_values[i].len;
    }
    if (messages * bytes > LIMIT_ELEMENT_BYTES) {
        call_error(c, "LIMIT", "the copies of the headers would have more than %d MiB: nothing was published, send fewer payloads", LIMIT_ELEMENT_BYTES >> 20);
        return false;
    }
    return true;
}

void publish_flush(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    while (!list_empty(&d->batches)) {
        batch_submit(n, CONTAINER_OF(d->batches.next, struct publish_batch, link));
    }
}

void target_reply(struct node *n, const struct publish_target *t, slice_t reply)
{
    metrics_request(&n->metrics, METRIC_REQUEST_WRITE, METRIC_OPERATION_PUBLISH, reply, n->now_ms - t->began_ms);
    if (t->all != NULL) {
        gather_answer(n, t->all, t->at, reply);
    } else {
        struct conn *c = conn_find(n, t->conn);
        if (c != NULL) {
            conn_reply(n, c, t->slot, reply);
        }
    }
    topic_release(queue_doors(n), t->topic);
}

static void put_id(struct buf *b, const struct publish_target *t, uint64_t offset, struct stream_id id)
{
    if (t->view == VIEW_MESSAGE_ID) {
        put_message_id(b, topic_name(t->topic), t->partition, offset);
    } else {
        put_stream_id(b, id);
    }
}

/* newest: of a fencing token that was refused; items: at this message, when it was. */
static void put_refusal(struct buf *b, enum publish_status st, slice_t topic, uint64_t newest, struct reader items)
{
    struct publish_item it = {0};
    switch (st) {
    case PUBLISH_SMALL_ID:
        resp_error(b, "ERR", "The ID specified in XADD is equal or smaller than the target stream top item");
        break;
    case PUBLISH_LIMIT:
        resp_error(b, "BUSY", "the partition has too many delayed messages: nothing was done, retry later");
        break;
    case PUBLISH_FULL:
        resp_error(b, "BUSY", "the nodes keep as many messages as they can prove to each other: nothing was done, consume or delete some and retry");
        break;
    case PUBLISH_NO_MEMORY: buf_append_str(b, QUEUE_NO_MEMORY); break;
    case PUBLISH_TOO_LARGE: resp_error(b, "LIMIT", "the message is too large: nothing was published"); break;
    case PUBLISH_NO_PRIORITIES:
        buf_append_str(b, QUEUE_NO_PRIORITIES);
        break;
    case PUBLISH_IS_STRING: buf_append_str(b, "-" IS_STRING "\r\n"); break;
    case PUBLISH_FENCED:
        queue_get_item(&items, &it);
        resp_error(b, "FENCED", "token %llu of '%.*s' is old, %llu was seen: the lock was lost, stop", (unsigned long long)it.token,
                   it.guard.len < LIMIT_ERROR_ECHO_BYTES ? (int)it.guard.len : LIMIT_ERROR_ECHO_BYTES, (const char *)it.guard.ptr, (unsigned long long)newest);
        break;
    default: topic_code_error(b, TOPIC_UNKNOWN, topic); break;
    }
}

const struct topic *script_topic(struct call *c)
{
    const struct topic *t = queue_topic_named(queue_machine(c->script->run->g)->sm, c->argv[1]);
    if (t == NULL) {
        call_error(c, "NOTOPIC", "there is no topic '%.*s' in this script's group, and a script cannot create one: send QUEUE.CREATE first",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
    }
    return t;
}

void publish_in_script(struct call *c, struct publish_item *it, const slice_t *key)
{
    struct execution *x = c->script->run;
    const struct topic *t = script_topic(c);
    if (t == NULL) {
        return;
    }
    uint32_t partitions = queue_topic_partitions(t);
    it->topic = queue_topic_id(t);
    it->partition = partitions > 1 && (key != NULL || it->dedup.len > 0) ? topic_partition_by(x->n, partitions, key != NULL ? *key : it->dedup)
                                                                         : queue_topic_part_here(t, x->entry->index + ++x->serial);
    struct buf op = {0}, result = {0};
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_PUBLISH, .wall_ms = x->wall_ms});
    queue_put_publish(&op, 1);
    size_t item_at = op.len;
    queue_put_item(&op, it);
    /* The operation is applied like a step of a transaction, which expects its fence to have been checked. */
    struct publish_row row = {.status = PUBLISH_FENCED};
    bool answered = false;
    if (x->version < FEATURE_SCRIPT_FENCES || it->guard.len == 0 || !queue_is_fenced(queue_machine(x->g)->sm, it, &row.offset)) {
        execution_apply_op(x, SERVICE_QUEUE, buf_slice(&op), &result);
        struct reader r = reader_of(buf_slice(&result));
        reply_head_get(&r);
        answered = publish_row_get(&r, &row);
    }
    if (answered && (row.status == PUBLISH_OK || row.status == PUBLISH_DUPLICATE)) {
        put_message_id(c->reply, c->argv[1], it->partition, row.offset);
    } else {
        put_refusal(c->reply, row.status, c->argv[1], row.offset, reader_of(slice_of(op.ptr + item_at, op.len - item_at)));
    }
    buf_fini(&op);
    buf_fini(&result);
}

/* Its group does not have the topic yet, or any more: the row is asked for anew, and the message sent again. */
static bool try_again(struct node *n, const struct publish_target *t, struct reader *items)
{
    const uint8_t *from = items->p;
    struct publish_item it;
    if (!queue_get_item(items, &it) || busy_waited_ms(n, t->began_ms) >= n->opt.request_timeout_ms) {
        return false;
    }
    topic_refresh(n, t->topic);
    n->rerouted_ms = n->now_ms;
    struct publish_retry *r = xcalloc(1, sizeof *r);
    r->at_ms = n->now_ms + RETRY_TOPIC_MS;
    r->target = *t;
    buf_append(&r->item, from, (size_t)(items->p - from));
    list_push_back(&queue_doors(n)->publish_retries, &r->link);
    doors_wake(n, r->at_ms);
    return true;
}

static void batch_answers(struct node *n, struct publish_batch *b, struct reader items, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t count = reply_head_get(&r).count;
    struct buf out = {0};
    syn_assert(count == b->n);
    for (uint32_t i = 0; i < count; i++) {
        const struct publish_target *t = &b->targets[i];
        struct publish_row row = {0};
        publish_row_get(&r, &row);
        struct publish_item it;
        if (row.status & PUBLISH_UNCONFIRMED && queue_get_item(&items, &it)) {
            fence_round_await(n, t, &it, row.offset);
            continue;
        }
        enum publish_status st = row.status;
        if (st == PUBLISH_NO_TOPIC && try_again(n, t, &items)) {
            continue;
        }
        buf_clear(&out);
        if (st == PUBLISH_OK || st == PUBLISH_DUPLICATE) {
            put_id(&out, t, row.offset, row.id);
        } else if (st == PUBLISH_NO_TOPIC) {
            resp_error(&out, "LOADING", "the topic or stream was being created or replaced, and was not ready in time: nothing was done, retry");
        } else {
            put_refusal(&out, st, topic_name(t->topic), row.offset, items);
        }
        if (st != PUBLISH_NO_TOPIC && queue_doors(n)->walking_items) {
            struct publish_item skip;
            queue_get_item(&items, &skip);
        }
        target_reply(n, t, buf_slice(&out));
    }
    buf_fini(&out);
}

/* Items are walked only when one of them must be sent again, or its token is needed. */
static bool any_to_walk(slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t count = reply_head_get(&r).count;
    struct publish_row row = {0};
    for (uint32_t i = 0; i < count && publish_row_get(&r, &row); i++) {
        if (row.status == PUBLISH_NO_TOPIC || row.status == PUBLISH_FENCED || row.status & PUBLISH_UNCONFIRMED) {
            return true;
        }
    }
    return false;
}

static void batch_done(struct node *n, struct request *r, struct reply a)
{
    struct publish_batch *b = (struct publish_batch *)(uintptr_t)r->arg;
    if (a.kind == REPLY_RESULT) {
        struct reader items = reader_of(slice_of(r->payload.ptr + r->payload.len - b->items.len, b->items.len));
        queue_doors(n)->walking_items = any_to_walk(a.bytes);
        batch_answers(n, b, items, a.bytes);
    } else {
        for (uint32_t i = 0; i < b->n; i++) {
            target_reply(n, &b->targets[i], a.bytes);
        }
    }
    if (b->items.cap > BATCH_BYTES_MAX / 4) {
        buf_fini(&b->items);
    }
    list_remove(&b->link);
    b->link.next = (struct list *)queue_doors(n)->free_batches;
    queue_doors(n)->free_batches = b;
}

static void resend(struct node *n, const struct publish_retry *r)
{
    struct topic_ref *t = r->target.topic;
    struct publish_target target = r->target;
    struct reader rd = reader_of(buf_slice(&r->item));
    struct publish_item it;
    bool ok = queue_get_item(&rd, &it);
    syn_assert(ok);
    it.topic = t->id; /* deleted and made again: the name is what was asked for */
    it.partition %= t->config.partitions;
    target.partition = it.partition;
    struct publish_batch *b = batch_target(n, t->groups[it.partition], it.body.len, &target);
    queue_put_item(&b->items, &it);
    batch_full(n, b);
}

/* False: its topic's row is on its way, it comes again. */
static bool retry(struct node *n, struct publish_retry *r)
{
    struct topic_ref *t = r->target.topic;
    bool makes = r->target.view != VIEW_STREAM_ID_IF_THERE;
    if (t->state == TOPIC_ASKED) {
        return false;
    }
    if (t->state == TOPIC_KNOWN) {
        resend(n, r);
    } else if (!makes) {
        target_reply(n, &r->target, SLICE_LIT("$-1\r\n"));
    } else if (t->state == TOPIC_MISSING && r->asked_create && t->asked_create) {
        target_reply(n, &r->target, buf_slice(&t->error));
    } else {
        topic_make(n, t, r->target.view != VIEW_MESSAGE_ID);
        r->asked_create = true;
        return false;
    }
    return true;
}

void publish_timers(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    struct list due;
    list_init(&due);
    list_each_safe(it, &d->publish_retries) {
        struct publish_retry *r = CONTAINER_OF(it, struct publish_retry, link);
        if (r->at_ms <= n->now_ms) {
            list_remove(it);
            list_push_back(&due, it);
        } else {
            doors_wake(n, r->at_ms);
        }
    }
    while (!list_empty(&due)) {
        struct publish_retry *r = CONTAINER_OF(due.next, struct publish_retry, link);
        list_remove(due.next);
        if (!retry(n, r)) {
            r->at_ms = n->now_ms + RETRY_TOPIC_MS;
            list_push_back(&d->publish_retries, &r->link);
            doors_wake(n, r->at_ms);
            continue;
        }
        buf_fini(&r->item);
        free(r);
    }
}

uint64_t doors_queue_deadline(const struct node *n)
{
    uint64_t members = local_members_deadline(n), consumes = consume_deadline(n);
    uint64_t first = members < consumes ? members : consumes;
    return offers_deadline(n) < first ? offers_deadline(n) : first;
}

static void batch_free(struct publish_batch *b)
{
    buf_fini(&b->items);
    free(b->targets);
    free(b);
}

void queue_publish_fini(struct queue_doors *d)
{
    struct list *lists[] = {&d->batches, &d->batches_sent};
    for (int i = 0; i < 2; i++) {
        while (!list_empty(lists[i])) {
            struct publish_batch *b = CONTAINER_OF(lists[i]->next, struct publish_batch, link);
            list_remove(&b->link);
            batch_free(b);
        }
    }
    while (d->free_batches != NULL) {
        struct publish_batch *b = d->free_batches;
        d->free_batches = (struct publish_batch *)b->link.next;
        batch_free(b);
    }
    while (!list_empty(&d->publish_retries)) {
        struct publish_retry *r = CONTAINER_OF(d->publish_retries.next, struct publish_retry, link);
        list_remove(&r->link);
        buf_fini(&r->item);
        free(r);
    }
    free(d->publishing);
}
