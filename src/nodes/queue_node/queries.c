/* Queries of the queue, answered by a group's leader after a confirmed read: how they travel, and those that need no message.
 *
 * What reads messages (RANGE, DEAD, SEEK, FETCH) is queue_node/message_replies.c's. Replies are binary (queue_node/group_queue.h); doors make RESP and JSON of them. */
#include "nodes/queue_node/directory_streams.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "nodes/queue_node/machine/reply_rows.h"

#include "nodes/service_calls.h"
#include "utils/limits.h"

struct rows {
    struct buf *out;
    size_t count_at;
    uint32_t count;
    const struct queue_machine *q;
    uint64_t topic;
    slice_t only;     /* INFO: this consumer group alone. PENDING: this consumer */
    uint32_t max;
    uint64_t now;
    bool has_readiness; /* INFO: it has READINESS_ROWs. */
    uint32_t partition; /* INFO: the one that is being written */
};

static struct rows rows_begin(struct buf *out)
{
    struct rows rows = {.out = out, .count_at = out->len, .max = LIMIT_LIST_REPLY};
    buf_put_u32(out, 0);
    return rows;
}

static void rows_end(struct rows *rows)
{
    le32_put(rows->out->ptr + rows->count_at, rows->count);
}

static bool put_topic_row(void *arg, const struct topic_row *row)
{
    struct rows *rows = arg;
    if (row->config.stream && topics_streams_are_frozen(rows->q->topics)) {
        return true;
    }
    topic_put_row(rows->out, row);
    return ++rows->count < rows->max;
}

static void put_topic_group(void *arg, const struct topic_group_info *g)
{
    struct rows *rows = arg;
    group_row_put(rows->out, g);
    rows->count++;
}

static void put_group_mode(void *out, const struct topic_group_info *g)
{
    buf_put_u8(out, g->shared);
}

static void put_member(void *arg, const struct topic_member_info *m)
{
    struct rows *rows = arg;
    struct topic_member_info row = *m;
    row.heard_ms = rows->now > m->heard_ms ? rows->now - m->heard_ms : 0;
    member_row_put(rows->out, &row);
    buf_put_u32(rows->out, m->n_parts);
    for (uint32_t i = 0; i < m->n_parts; i++) {
        buf_put_u32(rows->out, m->parts[i]);
    }
    rows->count++;
}

static void put_readiness(const struct rows *rows, slice_t group)
{
    if (rows->has_readiness) {
        struct queue_readiness row = queue_sm_readiness(rows->q->sm, rows->topic, rows->partition, group, rows->now, rows->q->n->wall_ms);
        readiness_row_put(rows->out, &row);
    }
}

static void put_group(void *arg, const struct group_info *g)
{
    struct rows *rows = arg;
    if (rows->only.len > 0 && !slice_eq(rows->only, g->name)) {
        return;
    }
    struct group_info row = *g;
    row.oldest_ms = g->oldest_ms > 0 && rows->now > g->oldest_ms ? rows->now - g->oldest_ms : 0;
    position_row_put(rows->out, &row);
    put_readiness(rows, g->name);
    rows->count++;
}

static void put_partition(void *arg, uint32_t partition)
{
    struct rows *rows = arg;
    struct partition_row row = {.number = partition};
    if (!queue_sm_partition(rows->q->sm, rows->topic, partition, &row.info)) {
        return;
    }
    partition_row_put(rows->out, &row);
    rows->partition = partition;
    put_readiness(rows, SLICE_NONE);
    struct rows groups = *rows;
    groups.count_at = rows_begin(rows->out).count_at;
    groups.count = 0;
    queue_sm_groups(rows->q->sm, rows->topic, partition, put_group, &groups);
    rows_end(&groups);
    rows->count++;
}

static void put_pending(void *arg, const struct pending_info *p)
{
    struct rows *rows = arg;
    if ((rows->only.len > 0 && !slice_eq(rows->only, p->consumer)) || rows->count >= rows->max) {
        return;
    }
    pending_row_put(rows->out, p);
    rows->count++;
}

/* Group 0. */
static void topics_query(struct node_group *g, const struct queue_query *q, uint64_t now, struct buf *reply)
{
    struct topic_row row;
    bool known = q->kind == QQ_TOPIC ? topics_find(queue_machine(g)->topics, q->name, &row) : q->kind == QQ_LIST || topics_find_id(queue_machine(g)->topics, q->topic, &row);
    if (!known || (q->kind == QQ_TOPIC && row.config.stream && topics_streams_are_frozen(queue_machine(g)->topics))) {
        buf_put_u8(reply, TOPIC_UNKNOWN);
        return;
    }
    buf_put_u8(reply, TOPIC_DONE);
    if (q->kind == QQ_TOPIC) {
        topic_put_row(reply, &row);
        return;
    }
    struct rows rows = rows_begin(reply);
    rows.now = now;
    if (q->kind == QQ_LIST) {
        rows.max = q->count;
        rows.q = queue_machine(g);
        topics_list(queue_machine(g)->topics, q->first.ms, put_topic_row, &rows);
    } else if (q->kind == QQ_GROUPS) {
        topics_groups(queue_machine(g)->topics, q->topic, put_topic_group, &rows);
        topics_groups(queue_machine(g)->topics, q->topic, put_group_mode, reply);
    } else {
        topics_members(queue_machine(g)->topics, q->topic, q->name, put_member, &rows);
    }
    rows_end(&rows);
}

static void partition_query(struct node_group *g, const struct queue_query *q, uint64_t now, struct buf *reply)
{
    if (!queue_sm_topic(queue_machine(g)->sm, q->topic, NULL, NULL, NULL)) {
        buf_put_u8(reply, QUEUE_NO_TOPIC);
        return;
    }
    struct group_info info;
    if (q->kind != QQ_INFO && !queue_sm_group(queue_machine(g)->sm, q->topic, q->partition, q->name, &info)) {
        buf_put_u8(reply, QUEUE_NO_GROUP);
        return;
    }
    buf_put_u8(reply, QUEUE_DONE);
    struct rows rows = rows_begin(reply);
    rows.q = queue_machine(g);
    rows.topic = q->topic;
    rows.now = now;
    if (q->kind == QQ_INFO) {
        rows.only = q->name;
        rows.has_readiness = q->by_id;
        queue_sm_partitions(queue_machine(g)->sm, q->topic, put_partition, &rows);
    } else if (q->by_id) {
        queue_sm_pending_one(queue_machine(g)->sm, q->topic, q->partition, q->name, now, q->first.ms, put_pending, &rows);
    } else {
        rows.only = q->ids;
        rows.max = q->count;
        queue_sm_pending(queue_machine(g)->sm, q->topic, q->partition, q->name, now, q->first.ms, q->ids.len > 0 ? UINT32_MAX : q->count, put_pending, &rows);
    }
    rows_end(&rows);
}

static void put_stream_row(void *arg, uint64_t id)
{
    struct rows *rows = arg;
    struct topic_row row = {.id = id, .groups = &rows->q->group};
    queue_sm_topic(rows->q->sm, id, &row.config, &row.name, &row.version);
    topic_put_row(rows->out, &row);
    rows->count++;
}

static void stream_query(struct node_group *g, slice_t name, struct buf *reply)
{
    const struct queue_machine *m = queue_machine(g);
    const struct topic *t = queue_topic_named(m->sm, name);
    struct topic_config config;
    if (t != NULL && queue_sm_topic(m->sm, queue_topic_id(t), &config, NULL, NULL) && config.stream) {
        buf_put_u8(reply, TOPIC_DONE);
        put_stream_row(&(struct rows){.out = reply, .q = m}, queue_topic_id(t));
    } else {
        buf_put_u8(reply, TOPIC_UNKNOWN);
        buf_put_u8(reply, cache_has_string(g, name) ? NAME_OF_STRING : stream_name_is_collection(g, name) ? NAME_OF_COLLECTION : NAME_OF_NOTHING);
    }
}

static void streams_query(struct node_group *g, const struct queue_query *q, struct buf *reply)
{
    buf_put_u8(reply, QUEUE_DONE);
    size_t at = reply->len;
    buf_put_u64(reply, 0);
    struct rows rows = rows_begin(reply);
    rows.q = queue_machine(g);
    uint64_t next = queue_sm_list_streams(rows.q->sm, q->first.ms, LIMIT_LIST_REPLY, put_stream_row, &rows);
    rows_end(&rows);
    le64_put(reply->ptr + at, next);
}

/* A stream's consumers share its one partition and do not join the directory, so they are listed from that partition. */
static void put_stream_group(void *arg, const struct group_info *g)
{
    put_topic_group(arg, &(struct topic_group_info){.name = g->name, .members = g->consumers});
}

static void put_stream_member(void *arg, const struct consumer_info *c)
{
    const struct rows *rows = arg;
    uint64_t heard_ms = rows->now - c->idle_ms;
    put_member(arg, &(struct topic_member_info){.consumer = c->name, .heard_ms = heard_ms, .n_parts = 1, .parts = &(uint32_t){0}});
}

/* Returns false, having appended nothing, if this group has no such stream or the directory knows its consumers. */
static bool stream_members_query(struct node_group *g, const struct queue_query *q, uint64_t now, struct buf *reply)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    struct topic_config config;
    if (!queue_sm_has_key_streams(sm) || !queue_sm_topic(sm, q->topic, &config, NULL, NULL) || !config.stream) {
        return false;
    }
    buf_put_u8(reply, TOPIC_DONE);
    struct rows rows = rows_begin(reply);
    rows.now = now;
    if (q->kind == QQ_GROUPS) {
        queue_sm_groups(sm, q->topic, 0, put_stream_group, &rows);
    } else {
        queue_sm_consumers(sm, q->topic, 0, q->name, now, put_stream_member, &rows);
    }
    rows_end(&rows);
    return true;
}

static void states_query(struct node_group *g, const struct queue_query *q, uint64_t now, struct buf *reply)
{
    struct state_query of = {.sm = queue_machine(g)->sm, .topic = q->topic, .now_log_ms = now, .group = q->name};
    if (q->kind == QQ_STATES) {
        queue_put_states(&of, q->count < LIMIT_STATE_IDS ? q->count : LIMIT_STATE_IDS, q->ids, reply);
    } else if (q->kind == QQ_ENDED) {
        queue_put_ended(&of, (struct outcome_place){q->first.ms, q->first.seq, q->last.ms, q->last.seq}, q->count < LIMIT_STATE_IDS ? q->count : LIMIT_STATE_IDS, reply);
    } else {
        uint64_t records = q->last.ms < LIMIT_SCAN_RECORDS ? q->last.ms : LIMIT_SCAN_RECORDS;
        queue_put_scan(&of, &(struct state_scan){q->partition, q->count, q->first.ms, records, (uint8_t)q->first.seq}, reply);
    }
}

bool queue_query_execute(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply)
{
    uint64_t now = group_log_now(n, g);
    switch (q->kind) {
    case QQ_TOPIC:
    case QQ_LIST:
    case QQ_GROUPS:
    case QQ_MEMBERS:
        if (q->kind >= QQ_GROUPS && stream_members_query(g, q, now, reply)) {
            return true;
        }
        if (queue_machine(g)->topics == NULL) {
            buf_put_u8(reply, TOPIC_UNKNOWN);
        } else {
            topics_query(g, q, now, reply);
        }
        return true;
    case QQ_INFO:
    case QQ_PENDING: partition_query(g, q, now, reply); return true;
    case QQ_STATES:
    case QQ_ENDED:
    case QQ_SCAN: states_query(g, q, now, reply); return true;
    case QQ_SLOTS: queue_sm_report_slots(queue_machine(g)->sm, q->topic, q->name, reply); return true;
    case QQ_STREAM: stream_query(g, q->name, reply); return true;
    case QQ_STREAMS: streams_query(g, q, reply); return true;
    case QQ_ADOPTION: directory_streams_query(n, g, q, reply); return true;
    default: return false;
    }
}
