/* Passes published messages to their connection's queue (write_queue.h), and formats the replies. */
#include "nodes/queue_node/doors/write_queue.h"

#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

struct publish_array { /* several messages of one command */
    struct gather g;
    uint32_t n;
    struct buf *replies; /* n of them */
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

void publish_add(struct call *c, struct topic_ref *t, struct publish_item *it, struct gather *all, uint32_t at)
{
    struct queued_write *w = xmalloc(sizeof *w + it->body.len + it->dedup.len + it->guard.len + it->job.len);
    bool is_unique = it->job.len > 0 && publish_place_unique(it, t->config.partitions, &it->partition);
    w->target = (struct write_target){.conn = c->conn->id, .slot = c->slot, .topic = t, .all = all, .at = at, .partition = it->partition, .form = is_unique ? PUBLISH_REPLY_STORED : PUBLISH_REPLY_ID};
    w->consumer_group = SLICE_NONE;
    w->message = *it;
    w->message.topic = t->id;
    if ((c->deferred != NULL || (c->transaction != NULL && t->asked_ms >= c->began_ms)) && t->was_created) {
        w->message.flags |= MESSAGE_CREATED_TOPIC;
    }
    slice_t *parts[] = {&w->message.body, &w->message.dedup, &w->message.guard, &w->message.job};
    for (size_t i = 0, used = 0; i < sizeof parts / sizeof parts[0]; used += parts[i++]->len) {
        parts[i]->ptr = parts[i]->len > 0 ? memcpy(w->bytes + used, parts[i]->ptr, parts[i]->len) : NULL;
    }
    write_queue_add(c, w);
    if (c->transaction != NULL) {
        write_batches_submit(c->n, c);
    }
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

void target_reply(struct node *n, const struct write_target *t, slice_t reply)
{
    metrics_request(&n->metrics, METRIC_REQUEST_WRITE, METRIC_OPERATION_PUBLISH, reply, n->now_ms - t->began_ms);
    if (t->all != NULL && reply.len > 0 && reply.ptr[0] == '-' && conn_find(n, t->conn) != NULL) {
        struct buf explained = {0};
        gather_answer(n, t->all, t->at, queue_explain_refusal(n, conn_find(n, t->conn), reply, &explained));
        buf_fini(&explained);
    } else if (t->all != NULL) {
        gather_answer(n, t->all, t->at, reply);
    } else {
        struct conn *c = conn_find(n, t->conn);
        if (c != NULL) {
            conn_reply(n, c, t->slot, reply);
        }
    }
    topic_release(queue_doors(n), t->topic);
}

bool publish_finish(struct node *n, const struct queued_write *w, struct reader *rows, struct buf *scratch)
{
    const struct write_target *t = &w->target;
    struct publish_row row = {0};
    bool has_row = publish_row_get(rows, &row);
    syn_assert(has_row);
    if (row.status == PUBLISH_NO_TOPIC) {
        return false;
    }
    uint32_t partition = publish_row_partition(&row, t->partition, t->topic->config.partitions);
    enum publish_reply form = publish_reply_of(t->form != PUBLISH_REPLY_ID, row.status & ~PUBLISH_UNCONFIRMED);
    if (row.status & PUBLISH_UNCONFIRMED) {
        struct write_target stored = *t;
        stored.partition = partition;
        stored.form = form;
        fence_round_await(n, &stored, &w->message, row.offset);
        return true;
    }
    buf_clear(scratch);
    if (row.status != PUBLISH_OK && row.status != PUBLISH_DUPLICATE && row.status != PUBLISH_MERGED) {
        put_publish_refusal(scratch, n->cluster_version, row.status, topic_name(t->topic), row.offset, &w->message);
    } else {
        put_published(scratch, topic_name(t->topic), partition, row.offset, form);
    }
    target_reply(n, t, buf_slice(scratch));
    return true;
}

uint64_t doors_queue_deadline(const struct node *n)
{
    uint64_t members = local_members_deadline(n), consumes = consume_deadline(n);
    uint64_t first = members < consumes ? members : consumes;
    return offers_deadline(n) < first ? offers_deadline(n) : first;
}
