/* Answers that carry messages: put together from queue_log, message by message, waiting where a chunk must be read from disk.
 *
 * A fill belongs to one answer: the deliveries of a claim, or a query that reads (RANGE, DEAD, SEEK). It goes on where it stopped when a chunk
 * has come, and copies each message at once, so that the cache need not hold more than one. A claim bounds its own size. If it could not
 * (machine/queue_claim_size.h), the deliveries that do not fit are listed after the others, and its node gives them back.
 *
 * A result goes to a local asker from every replica. A remote asker whose node has a replica of the group gets a large one there, as soon as
 * that replica hears of the commit: the messages do not travel twice. */
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/queue_node/message_reply.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/service_calls.h"
#include "nodes/queue_node/machine/queue_stored.h"

#include "utils/alloc.h"
#include "utils/compare.h"

enum { TRAVEL_DELIVERIES_MAX = 64, MISSED_MAX = 1000 };

void reply_put_message(struct buf *out, uint64_t offset, const struct queue_message *m)
{
    struct queue_message row = *m;
    row.offset = offset;
    MESSAGE_ROW(ROW_PUT, (&row));
}

bool reply_get_message(struct reader *r, struct queue_message *m)
{
    MESSAGE_ROW(ROW_GET, m);
    return r->ok;
}

static void reply_free(struct group_queue *q, struct message_reply *f)
{
    q->n_waiting_replies -= f->waiting;
    q->captured_bytes -= f->is_captured ? f->out.len : 0;
    reply_end_admission(q, f);
    list_remove(&f->link);
    if (f->key.len > 0) {
        reader_remove(q, f);
    }
    buf_fini(&f->in);
    buf_fini(&f->out);
    buf_fini(&f->rest);
    buf_fini(&f->reader.body);
    free(f);
}

static void count_begin(struct message_reply *f)
{
    f->count_at = f->out.len;
    buf_put_u32(&f->out, 0);
}

static void rest_add(struct message_reply *f, const struct delivery *d)
{
    struct settle_item it = {.kind = SETTLE_NACK, .mode = NACK_SILENT, .receipt = d->receipt};
    queue_put_settle_item(&f->rest, &it);
    f->n_rest++;
}

/* What cannot be read now, or is not what was written, is not gone: it is tried again when queue_log has tidied, and another replica is asked to
 * lead meanwhile (node_group.damaged). A consumer sees what was published or nothing (Q2, Q3). */
static enum queue_log_got queue_read_message(struct node_group *g, struct message_reader *r, uint64_t topic, uint32_t partition, uint64_t offset, struct queue_message *m)
{
    enum queue_log_got got = stream_read_message(queue_machine(g)->sm, queue_machine(g)->log, r, topic, partition, offset, m);
    if (got == QUEUE_LOG_DAMAGED) {
        g->damaged = true;
        return QUEUE_LOG_LOADING;
    }
    return got;
}

enum queue_log_got reply_read_next(struct node_group *g, struct message_reply *f, uint32_t partition, uint64_t offset, struct queue_message *m)
{
    if (f->size != REPLY_LONG && f->out.len <= FILL_BYTES_MAX) {
        enum queue_log_got got = queue_read_message(g, NULL, f->topic, partition, offset, m);
        if (got != QUEUE_LOG_OK || !(m->flags & MESSAGE_CONTINUES)) {
            return got != QUEUE_LOG_OK || reply_admit(g, f, reply_size_of(g, f->out.len + m->body.len)) ? got : QUEUE_LOG_LOADING;
        }
    }
    return reply_admit(g, f, REPLY_LONG) ? queue_read_message(g, &f->reader, f->topic, partition, offset, m) : QUEUE_LOG_LOADING;
}

/* Other claims can pass the messages that are given back, so a reply is stretched before that happens. */
static bool claim_reply_is_full(const struct node_group *g, const struct message_reply *f)
{
    enum { STRETCH = 8, ROW_BYTES = 128 };
    const struct node *n = queue_machine(g)->n;
    return f->out.len > STRETCH * bound_of(n->opt.bounds, BOUND_CLAIM_BYTES) + (f->count + 1ull) * ROW_BYTES;
}

static bool is_stream(const struct node_group *g, uint64_t topic)
{
    struct topic_config config;
    return queue_sm_topic(queue_machine(g)->sm, topic, &config, NULL, NULL) && config.stream;
}

/* Returns true if the message is deleted and in flight nowhere. The message store may still have its payload. */
static bool was_cancelled(const struct node_group *g, const struct message_reply *f, const struct delivery *d)
{
    const struct topic *t = topic_live(queue_machine(g)->sm, f->topic);
    return t != NULL && queue_sm_deleted(queue_machine(g)->sm, f->topic, d->receipt.partition, d->receipt.offset) &&
           !part_has_in_flight(topic_part(t, d->receipt.partition), d->receipt.offset);
}

/* True: all deliveries are in `out`. Each: the delivery, then its message; a message that is gone has the flags 255 and no body. */
static bool step_deliveries(struct node_group *g, struct message_reply *f)
{
    struct reader r = reader_of(slice_of(f->in.ptr + f->at, f->in.len - f->at));
    while (f->left > 0) {
        struct delivery d;
        const uint8_t *before = r.p;
        bool ok = queue_get_delivery(&r, &d);
        syn_assert(ok);
        if (f->gives_back && (claim_reply_is_full(g, f) || f->n_rest > 0)) {
            rest_add(f, &d);
            f->left--;
            continue;
        }
        struct queue_message m;
        enum queue_log_got got = reply_read_next(g, f, d.receipt.partition, d.receipt.offset, &m);
        if (got == QUEUE_LOG_LOADING) {
            f->at = (size_t)(before - f->in.ptr);
            return false;
        }
        /* An entry that was applied together with the claim may have removed a batch, whose counts its last message needs. */
        bool may_be_stale = !list_empty(&f->link) || !list_empty(&queue_machine(g)->sm->jobs);
        if ((got != QUEUE_LOG_OK || (may_be_stale && was_cancelled(g, f, &d))) && !is_stream(g, f->topic)) {
            f->left--; /* The message was cancelled meanwhile, or its topic was deleted. */
            continue;
        }
        if (got != QUEUE_LOG_OK) {
            m = (struct queue_message){.flags = MESSAGE_GONE, .id = d.id};
        }
        struct buf with_headers = {0};
        if (queue_machine(g)->sm->batches.count > 0 && got == QUEUE_LOG_OK) {
            reply_add_batch_headers(g, f->topic, d.receipt.partition, &m, &with_headers);
        }
        queue_put_delivery(&f->out, &d);
        reply_put_message(&f->out, d.receipt.offset, &m);
        if (with_headers.ptr != NULL) {
            buf_fini(&with_headers);
        }
        f->count++;
        f->left--;
    }
    le32_put(f->out.ptr + f->count_at, f->count);
    buf_put_u32(&f->out, f->n_rest);
    buf_append_slice(&f->out, buf_slice(&f->rest));
    return true;
}

static uint64_t resolve(struct node_group *g, const struct message_reply *f, struct stream_id id, bool after, uint64_t end)
{
    if (after && ++id.seq == 0 && ++id.ms == 0) {
        return end;
    }
    uint64_t offset = queue_sm_find_id(queue_machine(g)->sm, f->topic, f->query.partition, id);
    return offset < end ? offset : end;
}

/* [next, last) are the offsets to walk. Who waits has them anew each time: what came meanwhile need not have a greater id than he asked for. */
static void range_bounds(struct node_group *g, struct message_reply *f, const struct partition_info *p)
{
    const struct queue_query *q = &f->query;
    if (f->resolved && (q->wait_ms == 0 || f->count > 0)) {
        return;
    }
    uint64_t from = q->by_id ? resolve(g, f, q->first, false, p->end) : q->first.ms;
    uint64_t to = q->by_id ? resolve(g, f, q->last, true, p->end) : q->last.ms < UINT64_MAX ? q->last.ms + 1 : UINT64_MAX;
    f->next = from > p->start ? from : p->start;
    f->last = to < p->end ? to : p->end;
    f->resolved = true;
}

/* There may be very many offsets without a message: gaps (machine/queue_offset_gaps.c), or what all have passed. */
static void range_leap(struct node_group *g, struct message_reply *f)
{
    const struct queue_query *q = &f->query;
    if (f->next < f->last) {
        uint64_t at = queue_sm_there(queue_machine(g)->sm, f->topic, q->partition, q->reverse ? f->last - 1 : f->next, q->reverse);
        f->next = q->reverse ? f->next : at < f->last ? at : f->last;
        f->last = !q->reverse ? f->last : at >= f->next && at != UINT64_MAX ? at + 1 : f->next;
    }
}

static void range_end_read(struct node_group *g, struct message_reply *f)
{
    reply_end_admission(group_queue(g), f); /* It may wait again, if its message was deleted. */
    buf_fini(&f->reader.body);
    f->reader.fragments = 0;
}

static bool step_range(struct node_group *g, struct message_reply *f, const struct partition_info *p)
{
    const struct queue_query *q = &f->query;
    uint32_t missed = 0;
    range_bounds(g, f, p);
    if (q->count == 0 && q->wait_ms > 0 && f->next < f->last && queue_sm_stores(queue_machine(g)->sm, f->topic, q->partition, f->next, f->last - 1)) {
        reply_put_message(&f->out, f->next, &(struct queue_message){.flags = MESSAGE_GONE});
        f->count++;
    }
    while (f->next < f->last && f->count < q->count && f->out.len < FILL_BYTES_MAX) {
        uint64_t offset = q->reverse ? f->last - 1 : f->next;
        struct queue_message m;
        enum queue_log_got got = QUEUE_LOG_GONE;
        if (!queue_sm_deleted(queue_machine(g)->sm, f->topic, q->partition, offset)) {
            got = reply_read_next(g, f, q->partition, offset, &m);
        }
        if (got == QUEUE_LOG_LOADING) {
            return false;
        }
        if (got == QUEUE_LOG_OK) {
            reply_put_message(&f->out, offset, &m);
            f->count++;
        }
        if (q->reverse) {
            f->last = offset;
        } else {
            f->next = offset + 1;
        }
        missed = got == QUEUE_LOG_OK ? 0 : missed + 1;
        if (missed == MISSED_MAX) {
            missed = 0;
            range_leap(g, f);
        }
    }
    le32_put(f->out.ptr + f->count_at, f->count);
    range_end_read(g, f);
    f->found_nothing = f->count == 0;
    return f->count > 0 || f->until_ms == 0;
}

/* Each offset asked for, in order. */
static bool step_fetch(struct node_group *g, struct message_reply *f)
{
    while (f->count < f->query.count) {
        uint64_t offset = le64_get(f->query.ids.ptr + (size_t)f->count * 8);
        struct queue_message m;
        enum queue_log_got got = QUEUE_LOG_GONE;
        if (f->out.len < FILL_BYTES_MAX && !queue_sm_deleted(queue_machine(g)->sm, f->topic, f->query.partition, offset)) {
            got = reply_read_next(g, f, f->query.partition, offset, &m);
        }
        if (got == QUEUE_LOG_LOADING) {
            return false;
        }
        if (got != QUEUE_LOG_OK) {
            m = (struct queue_message){.flags = MESSAGE_GONE};
        }
        reply_put_message(&f->out, offset, &m);
        f->count++;
    }
    le32_put(f->out.ptr + f->count_at, f->count);
    return true;
}

struct one_dead { bool found; struct dead_info d; };

static void take_dead(void *arg, const struct dead_info *d)
{
    struct one_dead *o = arg;
    o->found = true;
    o->d = *d;
}

static bool step_dead(struct node_group *g, struct message_reply *f)
{
    const struct queue_query *q = &f->query;
    while (f->count < q->count && f->out.len < FILL_BYTES_MAX) {
        struct one_dead o = {0};
        struct stream_id place = q->by_id ? queue_sm_next_death(queue_machine(g)->sm, f->topic, q->partition, q->name, q->first) : (struct stream_id){0, f->next};
        queue_sm_dead(queue_machine(g)->sm, f->topic, q->partition, q->name, place.seq, 1, take_dead, &o);
        if (!o.found || place.ms > q->last.ms) {
            break;
        }
        struct queue_message m;
        enum queue_log_got got = q->omits_bodies ? QUEUE_LOG_GONE : reply_read_next(g, f, q->partition, o.d.offset, &m);
        if (got == QUEUE_LOG_LOADING) {
            return false;
        }
        if (got != QUEUE_LOG_OK) {
            m = (struct queue_message){.flags = MESSAGE_GONE, .id = o.d.id};
        }
        m.id = q->by_id ? place : m.id;
        dead_row_put(&f->out, &o.d);
        reply_put_message(&f->out, o.d.offset, &m);
        f->count++;
        f->next = o.d.offset + 1;
        f->query.first = (struct stream_id){place.ms, f->next};
    }
    le32_put(f->out.ptr + f->count_at, f->count);
    return true;
}

static bool step_seek(struct node_group *g, struct message_reply *f)
{
    f->out.len = f->count_at;
    buf_put_u64(&f->out, part_find_stored(topic_part(topic_live(queue_machine(g)->sm, f->topic), f->query.partition), f->query.first));
    return true;
}

/* A name that no topic had when the directory was asked. Once one has it, the asker is to look there again. */
static bool step_name(struct node_group *g, struct message_reply *f, slice_t name)
{
    bool there = queue_topic_named(queue_machine(g)->sm, name) != NULL;
    f->found_nothing = !there; /* The deletion of a key that hides the topic wakes no reader. */
    if (there) { /* A key of another type hides the topic from XREAD. */
        there = !cache_has_string(g, name) && !stream_name_is_collection(g, name);
    }
    if (there) {
        buf_clear(&f->out);
        buf_put_u8(&f->out, QUEUE_NO_TOPIC);
    }
    return there || f->until_ms == 0;
}

/* Returns true if a QQ_RANGE names the stream's key in `ids`, and that key no longer holds the stream. */
static bool lost_its_key(struct node_group *g, const struct message_reply *f)
{
    if (f->query.kind != QQ_RANGE || f->query.ids.len == 0) {
        return false;
    }
    const struct topic *t = queue_topic_named(queue_machine(g)->sm, f->query.ids);
    return t == NULL || queue_topic_id(t) != f->topic;
}

bool reply_step_query(struct node_group *g, struct message_reply *f)
{
    if (f->query.kind == QQ_DESCRIBE) {
        return reply_step_describe(g, f);
    }
    struct partition_info p;
    bool follows_key = f->key.len > 0 && f->count == 0;
    const struct topic *t = follows_key ? queue_topic_named(queue_machine(g)->sm, f->key) : NULL;
    uint64_t version = 0;
    f->found_nothing = false;
    if (t != NULL && queue_sm_topic(queue_machine(g)->sm, queue_topic_id(t), NULL, NULL, &version) && version == STREAM_ATTACHED) {
        f->topic = queue_topic_id(t);
    }
    if ((version != STREAM_ATTACHED && lost_its_key(g, f)) || !queue_sm_partition(queue_machine(g)->sm, f->topic, f->query.partition, &p)) {
        if (follows_key || (f->query.kind == QQ_RANGE && f->topic == 0 && f->query.name.len > 0)) {
            range_end_read(g, f);
            return step_name(g, f, follows_key ? f->key : f->query.name);
        }
        buf_clear(&f->out);
        buf_put_u8(&f->out, QUEUE_NO_TOPIC);
        return true;
    }
    switch (f->query.kind) {
    case QQ_RANGE: return step_range(g, f, &p);
    case QQ_DEAD: return step_dead(g, f);
    case QQ_SEEK: return step_seek(g, f);
    case QQ_FETCH: return step_fetch(g, f);
    default: SYN_UNREACHABLE();
    }
}

/* Makes sure that replies_go_on is called for this reply by that time. */
void reply_wake(struct group_queue *q, struct message_reply *f, uint64_t at_ms)
{
    q->replies_at_ms = q->n_waiting_replies == 0 || at_ms < q->replies_at_ms ? at_ms : q->replies_at_ms;
    q->n_waiting_replies += !f->waiting;
    f->waiting = true;
}

/* Returns true if the reply is finished with, and must be freed. */
static bool reply_step(struct node *n, struct node_group *g, struct message_reply *f)
{
    if (f->awaited_size != REPLY_EMPTY && !reply_admit(g, f, f->awaited_size)) {
        return !reply_await_turn(g, f);
    }
    if (!f->is_captured && !(f->is_query ? reply_step_query(g, f) : step_deliveries(g, f))) {
        if (f->awaited_size != REPLY_EMPTY) {
            return !reply_await_turn(g, f);
        }
        uint64_t at_ms = f->remind_ms != 0 ? f->remind_ms : f->until_ms;
        f->delayed_ms = 0;
        if (f->found_nothing && f->key.len > 0) {
            reader_set_idle(group_queue(g), f, at_ms);
        } else if (f->until_ms != 0) {
            reply_wake(group_queue(g), f, at_ms);
        }
        return false;
    }
    if (!reply_may_leave(g, f)) {
        return !reply_await_turn(g, f);
    }
    reply_count_sent(g, f);
    if (f->is_query) {
        settled_reply_read(n, g, g->settled.barrier, f->seq, f->from, reply_result(buf_slice(&f->out)));
    } else {
        group_send_result(n, g, f->req, buf_slice(&f->out));
    }
    return true;
}

/* Does anyone want this answer from here? If it is a peer, *to receives its ID. */
static bool wanted(struct node *n, struct node_group *g, struct request_id req, uint32_t deliveries, node_id_t *to)
{
    uint64_t origin = req.origin & ~(uint64_t)1;
    if (origin == n->origin) {
        return true;
    }
    if (!g->may.reply) {
        return false;
    }
    const struct consensus_config *c = consensus_config_now(g->consensus);
    const struct node_peer *p = requester_by_origin(n, origin);
    if (p == NULL) {
        return false;
    }
    *to = p->member.id;
    int at = config_find(c, *to);
    if (at >= 0 && c->members[at].voter && deliveries > TRAVEL_DELIVERIES_MAX) {
        consensus_tell(g->consensus, *to);
        group_touch(n, g);
        return false;
    }
    return true;
}

void reply_with_deliveries(struct node *n, struct node_group *g, const struct queue_result *r, slice_t reply)
{
    struct reader head = reader_of(slice_of(reply.ptr + 1, reply.len - 1));
    node_id_t to = 0;
    if (!wanted(n, g, r->req, reader_u32(&head), &to)) {
        return;
    }
    struct message_reply *f = xcalloc(1, sizeof *f);
    list_init(&f->link);
    f->from = to;
    f->req = r->req;
    f->gives_back = !r->sized;
    f->topic = r->topic;
    f->is_perishable = is_stream(g, r->topic);
    buf_append_slice(&f->in, reply);
    struct reader rd = reader_of(buf_slice(&f->in));
    buf_put_u8(&f->out, reader_u8(&rd));
    f->left = reader_u32(&rd);
    f->at = (size_t)(rd.p - f->in.ptr);
    count_begin(f);
    if (reply_step(n, g, f)) {
        reply_free(group_queue(g), f);
    } else {
        list_push_back(&group_queue(g)->message_replies, &f->link);
    }
}

void reply_to_query(struct node *n, struct node_group *g, uint64_t req, node_id_t from, const struct queue_query *q)
{
    struct message_reply *f = xcalloc(1, sizeof *f);
    list_init(&f->link);
    f->is_query = true;
    f->from = from;
    f->seq = req;
    f->topic = q->topic;
    queue_query_encode(&f->in, q);
    bool ok = queue_query_decode(buf_slice(&f->in), &f->query);
    syn_assert(ok);
    f->next = q->first.ms;
    f->until_ms = q->wait_ms > 0 ? n->now_ms + q->wait_ms : 0;
    if (q->kind == QQ_RANGE) {
        f->key = q->topic != 0 && q->wait_ms > 0 ? f->query.ids : f->query.name;
    } else if (q->kind == QQ_DESCRIBE && q->wait_ms > 0) {
        f->key = f->query.name;
    }
    if (f->key.len > 0) {
        reader_add(g, f);
        f->remind_ms = f->until_ms - q->wait_ms / 4;
    }
    buf_put_u8(&f->out, QUEUE_DONE);
    count_begin(f);
    if (reply_step(n, g, f)) {
        reply_free(group_queue(g), f);
        return;
    }
    if (list_empty(&f->link)) {
        list_push_back(&group_queue(g)->message_replies, &f->link);
    }
    if (f->remind_ms != 0) {
        reads_report_waiting(n, req, from);
    }
}

uint64_t replies_deadline(const struct group_queue *q)
{
    if (q->n_waiting_replies == 0) {
        return UINT64_MAX;
    }
    return list_empty(&q->idle_readers) ? q->replies_at_ms : min_u64(q->replies_at_ms, wheel_next_ms(&q->readers->deadlines));
}

void replies_go_on(struct node *n, struct node_group *g)
{
    readers_wake_due(group_queue(g), n->now_ms);
    group_queue(g)->replies_at_ms = UINT64_MAX;
    list_each_safe(it, &group_queue(g)->captured) { /* A reader of several streams takes the first reply. */
        if (reply_step(n, g, CONTAINER_OF(it, struct message_reply, link))) {
            reply_free(group_queue(g), CONTAINER_OF(it, struct message_reply, link));
        }
    }
    list_each_safe(it, &group_queue(g)->message_replies) {
        struct message_reply *f = CONTAINER_OF(it, struct message_reply, link);
        if (f->remind_ms != 0 && n->now_ms >= f->remind_ms && f->awaited_size == REPLY_EMPTY) {
            f->remind_ms = 0;
            reads_report_waiting(n, f->seq, f->from);
        }
        if (f->until_ms != 0 && n->now_ms >= f->until_ms) {
            f->until_ms = 0; /* it has waited enough */
        }
        if (reply_step(n, g, f)) {
            reply_free(group_queue(g), f);
        }
    }
}

void replies_free(struct group_queue *q)
{
    struct list *lists[] = {&q->captured, &q->message_replies, &q->idle_readers};
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        list_each_safe(it, lists[i]) {
            reply_free(q, CONTAINER_OF(it, struct message_reply, link));
        }
    }
    if (q->readers != NULL) {
        name_index_fini(&q->readers->by_key);
        name_index_fini(&q->readers->by_connection);
        free(q->readers);
    }
}

static void drop_from_list(struct node *n, struct node_group *g, struct list *replies, node_id_t from, bool reads_only)
{
    list_each_safe(it, replies) {
        struct message_reply *f = CONTAINER_OF(it, struct message_reply, link);
        if (f->is_query && (from == 0 || f->from == from)) {
            if (from == 0 && f->from != 0) {
                reads_redirect(n, f->seq, f->from);
            } else if (from == 0) {
                request_park(n, f->seq);
            }
            reply_free(group_queue(g), f);
        } else if (!reads_only) {
            reply_free(group_queue(g), f);
        }
    }
}

void replies_drop(struct node *n, struct node_group *g, node_id_t from, bool reads_only)
{
    drop_from_list(n, g, &group_queue(g)->captured, from, reads_only);
    drop_from_list(n, g, &group_queue(g)->message_replies, from, reads_only);
    drop_from_list(n, g, &group_queue(g)->idle_readers, from, reads_only);
}
