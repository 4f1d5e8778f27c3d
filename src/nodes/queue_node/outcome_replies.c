/* Answers QQ_DESCRIBE, and keeps those that wait until one of their messages has ended (docs/internals/outcomes.md,
 * "Waiting"). */
#include "nodes/queue_node/message_reply.h"

#include "nodes/base_node/reads.h"
#include "nodes/queue_node/machine/message.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "utils/number.h"

static struct message_name name_at(const struct queue_query *q, uint64_t index)
{
    struct reader r = reader_of(slice_of(q->ids.ptr + index * MESSAGE_NAME_ROW_BYTES, MESSAGE_NAME_ROW_BYTES));
    struct message_name name;
    message_name_get(&r, &name);
    return name;
}

static struct description describe(struct node_group *g, const struct queue_query *q, uint64_t index)
{
    struct node *n = queue_machine(g)->n;
    return queue_describe(queue_machine(g)->sm, name_at(q, index), q->wait_ms > 0 ? SLICE_NONE : q->name,
                          group_log_now(n, g), n->wall_ms);
}

/* Appends all of a message's rows but the last. Returns false instead if its details must be read first. */
static bool put_description(struct node_group *g, struct message_reply *f, struct description *d)
{
    struct queue_message record;
    if (d->has_record) {
        enum queue_log_got got = reply_read_next(g, f, d->record_partition, d->record_offset, &record);
        if (got == QUEUE_LOG_LOADING) {
            return false;
        }
        struct reader r = reader_of(got == QUEUE_LOG_OK ? record.body : SLICE_NONE);
        if (!job_details_get(&r, &d->details)) { /* A rescue could not read the record. */
            d->details = (struct job_details){0};
            d->state.state = JOB_OUTCOME_EXPIRED;
        }
    }
    d->row.index = (uint32_t)f->next;
    description_row_put(&f->out, &d->row);
    state_row_put(&f->out, &d->state);
    job_details_put(&f->out, &d->details);
    return true;
}

/* Appends a message's last row. Returns false instead if the message must be read first. */
static bool put_stored_message(struct node_group *g, struct message_reply *f, struct message_name name, bool is_stored)
{
    struct queue_message m;
    struct message parts;
    enum queue_log_got got = is_stored ? reply_read_next(g, f, name.partition, name.offset, &m) : QUEUE_LOG_GONE;
    if (got == QUEUE_LOG_LOADING) {
        return false;
    }
    if (got != QUEUE_LOG_OK || (f->query.omits_bodies && m.flags & MESSAGE_FIELDS)) {
        m = (struct queue_message){.flags = MESSAGE_GONE};
    } else if (f->query.omits_bodies && message_get(m.body, &parts)) {
        m.body.len -= parts.payload.len;
    }
    reply_put_message(&f->out, name.offset, &m);
    return true;
}

/* Reading from disk takes one message at a time, so a wait returns what it has after some reads. Its client sends the
 * remaining messages again, which is why a longer list gets more reads. */
static bool has_enough(const struct message_reply *f)
{
    enum { DISK_WAITS_MIN = 8, MESSAGES_PER_DISK_WAIT = 16 };
    return f->out.len >= FILL_BYTES_MAX ||
           (f->count > 0 && f->disk_waits >= DISK_WAITS_MIN + f->query.count / MESSAGES_PER_DISK_WAIT);
}

bool reply_step_describe(struct node_group *g, struct message_reply *f)
{
    const struct queue_query *q = &f->query;
    f->found_nothing = false;
    for (; f->next < q->count && (f->lacks_message || !has_enough(f)); f->next++) {
        struct description d = describe(g, q, f->next);
        if (!f->lacks_message && q->wait_ms > 0 && !job_is_over(d.state.state)) {
            continue;
        }
        f->topic = name_at(q, f->next).topic;
        f->lacks_message = f->lacks_message || put_description(g, f, &d);
        if (!f->lacks_message || !put_stored_message(g, f, name_at(q, f->next), d.has_message)) {
            f->disk_waits++;
            return false;
        }
        f->lacks_message = false;
        le32_put(f->out.ptr + f->count_at, ++f->count);
    }
    f->found_nothing = f->count == 0;
    f->next = 0;
    return f->count > 0 || f->until_ms == 0;
}

/* --- Waiting */

/* Returns true if one of a waiting reply's messages among those that may have departed has ended. */
static bool is_affected(struct node_group *g, const struct queue_query *q, const struct queue_departed *d)
{
    struct message_name from = {d->topic, d->partition, d->from}, to = {d->topic, d->partition, d->to}, name;
    uint32_t low = 0;
    for (uint32_t high = q->count; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        name = name_at(q, middle);
        if (message_name_compare(&name, &from) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    for (; low < q->count && (name = name_at(q, low), message_name_compare(&name, &to) < 0); low++) {
        if (job_is_over(describe(g, q, low).state.state)) {
            return true;
        }
    }
    return false;
}

bool replies_await_outcomes(const struct node_group *g)
{
    return group_queue(g)->readers != NULL && !list_empty(&group_queue(g)->readers->waits);
}

void replies_wake_departed(struct node_group *g, const struct queue_out *out)
{
    if (!replies_await_outcomes(g)) {
        return;
    }
    list_each (it, &group_queue(g)->readers->waits) {
        struct message_reply *f = CONTAINER_OF(it, struct message_reply, of_waits);
        for (uint32_t i = 0; i < out->n_departed && timer_armed(&f->timer); i++) {
            if (is_affected(g, &f->query, &out->departed[i])) {
                reader_wake(group_queue(g), f);
            }
        }
    }
}

/* --- The last message of a batch */

static void put_header(struct buf *out, slice_t name, uint64_t value)
{
    uint8_t digits[NUMBER_DIGITS_MAX];
    buf_put_bytes(out, name);
    buf_put_bytes(out, slice_of(digits, number_digits(digits, value)));
}

void reply_add_batch_headers(const struct node_group *g, uint64_t topic, uint32_t partition, struct queue_message *m,
                             struct buf *body)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    const struct topic *t = topic_live(sm, topic);
    const struct batch_row *batch = t != NULL ? batch_at(sm, topic_part(t, partition), m->offset) : NULL;
    struct message parts;
    if (batch == NULL || m->flags & MESSAGE_FIELDS || !message_get(m->body, &parts)) {
        return;
    }
    buf_append(body, m->body.ptr, m->body.len - parts.payload.len);
    le16_put(body->ptr + (parts.headers.ptr - m->body.ptr) - sizeof(uint16_t), (uint16_t)(parts.n_headers + 2));
    put_header(body, SLICE_LIT("synaxis-batch-size"), batch->size);
    put_header(body, SLICE_LIT("synaxis-batch-failed"), batch->failed);
    buf_append_slice(body, parts.payload);
    m->body = buf_slice(body);
}
