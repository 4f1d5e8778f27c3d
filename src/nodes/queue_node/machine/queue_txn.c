/* Validates and applies the queue operations of a transaction. They publish messages or settle deliveries (ACK, NACK
 * and EXTEND), and run in order within one entry (queue_sm.h). */
#include "nodes/queue_node/machine/queue_authorize.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_priority.h"

#include "communication/resp.h"

/* The first byte of a transaction's queue part. It is not a valid queue_op_kind, so the part cannot be mistaken for a
 * single operation. */
enum { NO_KIND = 0 };

void queue_txn_add(struct buf *all, slice_t op)
{
    if (all->len == 0) {
        buf_put_u8(all, NO_KIND);
    }
    buf_put_bytes(all, op);
}

struct reader queue_txn_steps(slice_t all)
{
    struct reader r = reader_of(all);
    r.ok = reader_u8(&r) == NO_KIND && r.ok;
    return r;
}

bool queue_txn_authorize(const struct queue_sm *sm, slice_t all, uint64_t origin)
{
    struct reader r = queue_txn_steps(all);
    bool ok = r.ok;
    while (ok && reader_left(&r) > 0) {
        slice_t op = reader_bytes(&r);
        ok = r.ok && queue_authorize(sm, op, origin);
    }
    return ok;
}

struct step {
    struct queue_head head;
    struct reader body;
};

static bool next_step(struct reader *r, struct step *s)
{
    slice_t op = reader_bytes(r);
    s->body = reader_of(op);
    bool valid =
        r->ok && queue_get_head(&s->body, &s->head) &&
        (s->head.kind == QUEUE_OP_PUBLISH || s->head.kind == QUEUE_OP_SETTLE || s->head.kind == QUEUE_OP_CONTROL);
    s->head.req = (struct request_id){0}; /* Deduplication applies to the whole transaction, not to its steps. */
    return valid;
}

bool queue_txn_publishes(slice_t all)
{
    struct reader r = queue_txn_steps(all);
    struct step s;
    bool any = false;
    while (!any && r.ok && reader_left(&r) > 0 && next_step(&r, &s)) {
        any = s.head.kind == QUEUE_OP_PUBLISH;
    }
    return any;
}

static bool fail_no_topic(struct buf *why)
{
    resp_error(why, "NOTOPIC", "a topic of the transaction is not there yet, or any more: nothing was done, retry");
    return false;
}

bool queue_op_topic(slice_t op, uint64_t *topic)
{
    struct reader r = reader_of(op);
    struct queue_head head;
    struct publish_item it;
    if (!queue_get_head(&r, &head)) {
        return false;
    }
    if (head.kind != QUEUE_OP_PUBLISH) {
        *topic = reader_u64(&r);
        return r.ok && (head.kind == QUEUE_OP_SETTLE || head.kind == QUEUE_OP_CONTROL);
    }
    /* All messages of a PUBLISH step have the same topic, so only the first is read. */
    bool has_message = reader_u32(&r) > 0 && queue_get_item(&r, &it);
    *topic = has_message ? it.topic : 0;
    return has_message;
}

bool queue_sm_has_topic(const struct queue_sm *sm, uint64_t topic)
{
    return topic_live(sm, topic) != NULL;
}

void queue_txn_topics(slice_t all, void (*fn)(void *arg, uint64_t topic), void *arg)
{
    uint64_t topic;
    for (struct reader r = queue_txn_steps(all); r.ok && reader_left(&r) > 0;) {
        if (queue_op_topic(reader_bytes(&r), &topic)) {
            fn(arg, topic);
        }
    }
}

/* What a transaction does to the messages of each database. */
struct balance {
    bool must_shrink;
    int64_t messages[DATABASES], ordered[DATABASES]; /* acknowledged minus published */
    uint32_t acknowledging, growing;                 /* sets of databases */
    struct offset_set seen;                          /* the addresses of the pends that it has settled */
};

/* Returns true if nothing but this pend keeps its message. */
static bool is_last_hold(const struct pend *r)
{
    const struct partition *p = r->pos->part;
    list_each (it, &p->positions_all) {
        const struct position *other = CONTAINER_OF(it, struct position, all);
        if (other != r->pos && (!position_has_taken(other, r->offset) || pend_find(other, r->offset) != NULL)) {
            return false;
        }
    }
    return !topic_is_log(p->topic) && !p->topic->config.stream;
}

static void balance_settle(const struct queue_sm *sm, struct reader r, struct balance *b)
{
    struct queue_settle o = {0};
    struct settle_item it;
    const struct topic *t = queue_get_settle(&r, sm->cluster_version, &o) ? topic_live(sm, o.topic) : NULL;
    r = reader_of(o.items);
    for (uint32_t i = 0; t != NULL && i < o.n && queue_get_settle_item(&r, sm->cluster_version, &it); i++) {
        const struct pend *pend = it.kind != SETTLE_EXTEND ? queue_settles(sm, t, o.group, &it) : NULL;
        size_t rank = b->seen.len > 0 ? offset_set_rank(&b->seen, (uintptr_t)pend) : 0;
        if (pend == NULL || (rank < b->seen.len && offset_set_at(&b->seen, rank) == (uintptr_t)pend)) {
            continue;
        }
        offset_set_add(&b->seen, (uintptr_t)pend);
        if (it.kind == SETTLE_ACK && (!b->must_shrink || is_last_hold(pend))) {
            b->acknowledging |= 1u << t->database;
            b->messages[t->database]++;
            b->ordered[t->database] += t->config.ordered;
        }
    }
}

static void balance_publish(const struct queue_sm *sm, struct reader r, struct balance *b)
{
    struct publish_item it;
    for (uint32_t left = reader_u32(&r); left > 0 && queue_get_item(&r, &it); left--) {
        const struct topic *t = topic_live(sm, it.topic);
        if (t != NULL) {
            b->messages[t->database]--;
            b->ordered[t->database] -= t->config.ordered;
            bool keeps_id = it.dedup.len > 0 && sm->cluster_version >= FEATURE_KEPT_IDS;
            b->growing |= (uint32_t)(keeps_id || it.delay_ms > 0 || it.priority > 0) << t->database;
        }
    }
}

uint32_t queue_txn_drained_databases(const struct queue_sm *sm, slice_t all, bool must_shrink)
{
    struct balance b = {.must_shrink = must_shrink};
    struct reader r = queue_txn_steps(all);
    for (struct step s; sm->cluster_version >= FEATURE_TENANTS && reader_left(&r) > 0 && next_step(&r, &s);) {
        if (s.head.kind != QUEUE_OP_CONTROL) {
            s.head.kind == QUEUE_OP_PUBLISH ? balance_publish(sm, s.body, &b) : balance_settle(sm, s.body, &b);
        }
    }
    offset_set_fini(&b.seen);
    uint32_t drained = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        bool grows = b.ordered[db] < 0 || b.growing >> db & 1;
        drained |= (uint32_t)(b.messages[db] >= 0 && !(must_shrink && grows)) << db;
    }
    return drained & b.acknowledging;
}

/* What is remembered while a transaction is validated, mainly the results of queue_txn_drained_databases(). */
struct draining {
    slice_t all;
    bool is_known[2];
    uint32_t databases[2];
    struct row_table batches; /* as batches_admit() plans them */
};

static bool drains(const struct queue_sm *sm, struct draining *d, const struct topic *t, bool must_shrink)
{
    if (!d->is_known[must_shrink]) {
        d->is_known[must_shrink] = true;
        d->databases[must_shrink] = queue_txn_drained_databases(sm, d->all, must_shrink);
    }
    return d->databases[must_shrink] >> t->database & 1;
}

/* Returns true if all messages of a PUBLISH step can be accepted. *before counts the transaction's earlier messages,
 * and is increased by this step's. On failure `why` receives a RESP error, unless the step is malformed. */
static bool validate_publish(const struct queue_sm *sm, struct reader r, struct draining *d, uint32_t *before,
                             struct buf *why)
{
    uint32_t n = reader_u32(&r);
    struct publish_item it;
    bool ok = r.ok && n > 0;
    for (uint32_t i = 0; i < n && ok; i++) {
        if (!queue_parse_item(sm, &r, &it)) {
            return false;
        }
        const struct topic *t = topic_live(sm, it.topic);
        uint64_t newest;
        if (t == NULL || topic_part(t, it.partition) == NULL) {
            return fail_no_topic(why);
        }
        if (it.priority > 0 && t->config.stream) {
            buf_append_str(why, QUEUE_NO_PRIORITIES);
            return false;
        }
        enum publish_status of_job =
            it.job.len > 0 && !queue_is_repeat(sm, &it) ? batches_admit(sm, t, &it, &d->batches) : PUBLISH_OK;
        if (of_job != PUBLISH_OK) {
            buf_append_str(why, job_refusal(of_job));
            return false;
        }
        if (part_is_full(sm, topic_part(t, it.partition), &it, *before)) {
            resp_error(why, "BUSY",
                       "a partition of the transaction has too many delayed messages: nothing was done, retry later");
            return false;
        }
        const struct partition *p = topic_part(t, it.partition);
        if (budget_refuses_message(sm, p, &it) && !budget_exempts_message(sm, p, &it) &&
            !drains(sm, d, t, part_level(sm, p) == LEVEL_EXHAUSTED)) {
            buf_append_str(why, QUEUE_NO_MEMORY);
            budget_name_database(why, sm->cluster_version, topic_name(t));
            return false;
        }
        enum tenant_level disk_level = sm->levels.disk[t->database];
        if (disk_level == last_disk_level(sm->cluster_version) ||
            (disk_level != LEVEL_AMPLE && !budget_exempts_message(sm, p, &it) && !drains(sm, d, t, false))) {
            budget_put_disk_refusal(why, t->database, disk_level);
            return false;
        }
        if (sm->opt.full != NULL && sm->opt.full(sm->opt.assigned_arg, *before)) {
            resp_error(why, "BUSY",
                       "the nodes keep as many messages as they can prove to each other: nothing of the transaction "
                       "was done, consume or delete some and retry");
            return false;
        }
        (*before)++;
        if (it.guard.len > 0 && queue_is_fenced(sm, &it, &newest)) {
            resp_error(why, "FENCED", "token %llu of '%.*s' is old, %llu was seen: nothing of the transaction was done",
                       (unsigned long long)it.token,
                       it.guard.len < LIMIT_ERROR_ECHO_BYTES ? (int)it.guard.len : LIMIT_ERROR_ECHO_BYTES,
                       (const char *)it.guard.ptr, (unsigned long long)newest);
            return false;
        }
    }
    return ok && reader_done(&r);
}

static bool validate_settle(const struct queue_sm *sm, struct reader r, struct buf *why)
{
    struct queue_settle o;
    struct settle_item it;
    if (!queue_get_settle(&r, sm->cluster_version, &o)) {
        return false;
    }
    const struct topic *t = topic_live(sm, o.topic);
    if (t == NULL) {
        return fail_no_topic(why);
    }
    struct reader items = reader_of(o.items);
    for (uint32_t i = 0; i < o.n; i++) {
        if (!queue_get_settle_item(&items, sm->cluster_version, &it)) {
            return false;
        }
        /* An unknown ID in XACK does not abort the transaction: as in Redis, XACK replies how many IDs it found. */
        if (!it.by_id && !queue_settles(sm, t, o.group, &it)) {
            resp_error(why, "STALERECEIPT",
                       "the delivery is over: it was acknowledged, timed out, or the message was given to another "
                       "consumer; nothing of the transaction was done");
            return false;
        }
    }
    return reader_done(&items);
}

/* Replaces the error that begins at `at` if a step cannot settle its deliveries. The messages of a repeated commit
 * may be refused because of what its first attempt stored. Its sender must not then wait for room, which cannot help.
 */
static void prefer_settle_error(const struct queue_sm *sm, slice_t all, struct buf *why, size_t at)
{
    struct buf error = {0};
    struct reader r = queue_txn_steps(all);
    for (struct step s; error.len == 0 && reader_left(&r) > 0 && next_step(&r, &s);) {
        if (s.head.kind == QUEUE_OP_SETTLE) {
            validate_settle(sm, s.body, &error);
        }
    }
    if (error.len > 0) {
        why->len = at;
        buf_append_slice(why, buf_slice(&error));
    }
    buf_fini(&error);
}

bool queue_sm_validate(const struct queue_sm *sm, slice_t all, struct buf *why)
{
    struct reader r = queue_txn_steps(all);
    struct step s;
    bool valid = r.ok;
    uint32_t before = 0;
    size_t at = why->len;
    struct draining d = {.all = all, .batches.row_bytes = sizeof(struct index_row)};
    while (valid && reader_left(&r) > 0) {
        valid = next_step(&r, &s) && s.head.kind != QUEUE_OP_CONTROL &&
                (s.head.kind == QUEUE_OP_PUBLISH ? validate_publish(sm, s.body, &d, &before, why)
                                                 : validate_settle(sm, s.body, why));
    }
    rows_clear(&d.batches);
    if (!valid && sm->cluster_version >= FEATURE_LATE_ACKS) {
        prefer_settle_error(sm, all, why, at);
    }
    if (!valid && why->len == 0) {
        resp_error(why, "ERR", "a part of the transaction cannot be read: nothing was done");
    }
    return valid;
}

void queue_sm_apply_txn(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t all,
                        struct queue_out *out, struct buf *replies)
{
    struct reader r = queue_txn_steps(all);
    struct step s;
    queue_apply_begin(sm, index, term, time_ms, 0, all, out);
    while (reader_left(&r) > 0 && next_step(&r, &s)) {
        size_t at = replies->len;
        buf_put_u32(replies, 0);
        queue_head_apply(sm, &s.head);
        /* Each step may add producer IDs to the deduplication table, whose size is limited, so old ones are evicted
         * before every step. */
        dedup_advance(&sm->dedup, s.head.req, 0, time_ms);
        sm->replies = replies;
        queue_dispatch(sm, &s.body);
        sm->replies = NULL;
        le32_put(replies->ptr + at, (uint32_t)(replies->len - at - sizeof(uint32_t)));
    }
    queue_apply_end(sm);
}
