/* QUEUE.* commands that look: topics, partitions, consumer groups, messages. Binary answers of groups (queue_node/group_queue.h) to RESP. */
#include "nodes/queue_node/doors/queue_door.h"

#include "communication/resp_fields.h"
#include "nodes/queue_node/doors/consumer_groups.h"
#include "nodes/queue_node/doors/readiness_view.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"
#include "utils/database.h"

static void put_config(struct buf *b, const struct topic_config *c)
{
    resp_field_u64(b, "partitions", c->partitions);
    resp_field_u64(b, "max_deliver", c->max_deliver);
    resp_field_u64(b, "visibility_ms", c->visibility_ms);
    resp_field_u64(b, "retention_bytes", c->retention_bytes);
    resp_field_u64(b, "max_age_ms", c->max_age_ms);
    resp_field_u64(b, "backoff_ms", c->backoff_ms);
    resp_field_u64(b, "backoff_max_ms", c->backoff_ms_max);
    resp_field_str(b, "ordered", c->ordered ? "key" : "none");
    resp_field_str(b, "kind", c->stream ? "stream" : "queue");
}
enum { CONFIG_FIELDS = 9 };

/* LIST: pages of rows until there are no more, from the directory as part 0 and from each group's streams. */
static void ask_streams(struct multi *m, uint32_t group, uint64_t cursor)
{
    request_submit(m->n, multi_query(m, group, group + 1, &(struct queue_query){.kind = QQ_STREAMS, .first = {.ms = cursor}}));
}

static void ask_list(struct multi *m, uint64_t after)
{
    struct queue_query q = {.kind = QQ_LIST, .first = {.ms = after}, .count = LIMIT_LIST_REPLY};
    request_submit(m->n, multi_query(m, topics_group(m->n), 0, &q));
}

static void take_list(struct multi *m, uint32_t part, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t *groups = xmalloc(LIMIT_PARTITIONS * sizeof *groups);
    reader_u8(&r);
    uint64_t cursor = part > 0 ? reader_u64(&r) : 0;
    uint32_t n = reader_u32(&r);
    struct topic_row row = {0};
    for (uint32_t i = 0; i < n && topic_get_row(&r, &row, groups); i++) {
        if (database_of(row.name) != m->want || (row.config.stream && m->args[0])) {
            continue;
        }
        multi_row_begin(m, topic_root(row.id));
        resp_map(&m->out, 1 + CONFIG_FIELDS);
        resp_field_bulk(&m->out, "topic", row.name);
        put_config(&m->out, &row.config);
        multi_row_end(m);
    }
    free(groups);
    if (m->n_order > 2 * LIMIT_TOPICS) {
        multi_fail(m, SLICE_LIT("-LIMIT there are too many streams for one reply: use QUEUE.LIST NOSTREAMS for the topics, and SCAN with TYPE stream for the streams\r\n"));
    } else if (part == 0 && n == LIMIT_LIST_REPLY) {
        ask_list(m, row.id);
    } else if (cursor != 0) {
        ask_streams(m, part - 1, cursor);
    }
}

static void end_rows(struct multi *m, struct buf *reply)
{
    resp_array(reply, m->rows);
    buf_append_slice(reply, buf_slice(&m->out));
}

static void handle_queue_list(struct call *c)
{
    if (c->argc > 2 || (c->argc == 2 && !slice_ieq(c->argv[1], "NOSTREAMS"))) {
        call_error(c, "ERR", "syntax error: QUEUE.LIST [NOSTREAMS]");
        return;
    }
    struct multi *m = multi_new(c, NULL, take_list, multi_put_rows);
    struct group_span of = database_groups(c->n, SERVICE_QUEUE, c->conn->db);
    m->want = c->conn->db;
    m->args[0] = c->argc == 2;
    ask_list(m, 0);
    for (uint32_t i = 0; i < of.count && c->argc == 1; i++) {
        ask_streams(m, of.first + i, 0);
    }
    multi_begin(m);
}

/* One question to each group that has partitions of the topic. */
static void ask_info(struct multi *m, struct topic_ref *t, slice_t group)
{
    struct queue_query q = {.kind = QQ_INFO, .topic = t->id, .name = group, .by_id = true};
    m->missing_ok = true;
    for (uint32_t g = 0; g < m->n->opt.groups; g++) {
        if (topic_has_group(t, g)) {
            request_submit(m->n, multi_query(m, g, g, &q));
        }
    }
}

static void put_group_in_info(struct buf *b, const struct group_info *g)
{
    resp_map(b, 14 + READINESS_FIELDS);
    resp_field_bulk(b, "group", g->name);
    resp_field_bulk(b, "consumer", g->owner);
    resp_field_u64(b, "generation", g->generation);
    resp_field_u64(b, "next", g->next);
    resp_field_u64(b, "lag", g->lag);
    resp_field_u64(b, "in_flight", g->pending);
    resp_field_u64(b, "available", g->available);
    resp_field_u64(b, "waiting", g->waiting);
    resp_field_u64(b, "dead", g->dead);
    resp_field_u64(b, "delivered", g->delivered);
    resp_field_u64(b, "redelivered", g->redelivered);
    resp_field_u64(b, "acked", g->acked);
    resp_field_u64(b, "dead_lettered", g->dead_lettered);
    resp_field_u64(b, "redriven", g->redriven);
}

static void take_info(struct multi *m, uint32_t part, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t n = reply_head_get(&r).count;
    struct partition_row p = {0};
    for (uint32_t i = 0; i < n && partition_row_get(&r, &p); i++) {
        multi_row_begin(m, p.number);
        resp_map(&m->out, 10);
        resp_field_u64(&m->out, "partition", p.number);
        resp_field_u64(&m->out, "group", part);
        resp_field_u64(&m->out, "start", p.info.start);
        resp_field_u64(&m->out, "end", p.info.end);
        resp_field_u64(&m->out, "messages", p.info.end - p.info.start - p.info.deleted);
        resp_field_u64(&m->out, "bytes", p.info.bytes);
        resp_field_u64(&m->out, "delayed", p.info.delayed);
        resp_field_u64(&m->out, "published", p.info.published);
        resp_field_u64(&m->out, "expired", p.info.expired);
        resp_bulk_str(&m->out, "groups");
        readiness_read(&r);
        uint32_t groups = reader_u32(&r);
        resp_array(&m->out, groups);
        m->sum += p.info.end - p.info.start - p.info.deleted;
        m->stale += p.info.bytes;
        struct group_info g = {0};
        for (uint32_t k = 0; k < groups && position_row_get(&r, &g); k++) {
            put_group_in_info(&m->out, &g);
            readiness_put(&m->out, readiness_read(&r));
        }
        multi_row_end(m);
    }
}

static void end_info(struct multi *m, struct buf *b)
{
    const struct topic_ref *t = m->topic;
    resp_map(b, 1 + CONFIG_FIELDS + 5);
    resp_field_bulk(b, "topic", topic_name(m->topic));
    put_config(b, &m->topic->config);
    resp_field_u64(b, "messages", m->sum);
    resp_field_u64(b, "bytes", m->stale);
    resp_bulk_str(b, "partition_list");
    multi_put_rows(m, b);
    resp_field_str(b, "placement", t->config.partitions > 1 && t->groups[0] != t->groups[1] ? "spread" : "colocated");
    resp_bulk_str(b, "id");
    resp_bulk_u64(b, m->topic_id);
}

static void handle_queue_info(struct call *c)
{
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_FRESH);
    if (t != NULL) {
        struct multi *m = multi_new(c, t, take_info, end_info);
        ask_info(m, t, SLICE_NONE);
        multi_begin(m);
    }
}

/* GROUPS: members and generation from group 0, sums over partitions from the others. */
static void add_lag_row(struct multi *m, uint32_t partition, const struct group_info *g, struct queue_readiness readiness)
{
    m->args[0] += g->lag;
    multi_row_begin(m, partition);
    resp_map(&m->out, 5 + READINESS_FIELDS);
    resp_field_u64(&m->out, "partition", partition);
    resp_field_u64(&m->out, "lag", g->lag);
    resp_field_u64(&m->out, "in_flight", g->pending);
    resp_field_u64(&m->out, "oldest_ms", g->oldest_ms);
    resp_field_bulk(&m->out, "consumer", g->owner);
    readiness_put(&m->out, readiness);
    multi_row_end(m);
}

static void take_lag(struct multi *m, uint32_t part, slice_t reply)
{
    (void)part;
    struct reader r = reader_of(reply);
    uint32_t n = reply_head_get(&r).count;
    struct partition_row p = {0};
    for (uint32_t i = 0; i < n && partition_row_get(&r, &p); i++) {
        struct group_info g = {0};
        bool found = false;
        struct queue_readiness unread = readiness_read(&r);
        for (uint32_t k = reader_u32(&r); k > 0 && position_row_get(&r, &g); k--) {
            found = true;
            m->args[6]++;
            m->args[1] += g.pending;
            m->args[2] += g.available + g.waiting;
            m->args[3] += g.dead;
            m->sum = g.oldest_ms > m->sum ? g.oldest_ms : m->sum;
            add_lag_row(m, p.number, &g, readiness_read(&r));
        }
        if (!found) { /* nobody has consumed there yet: all of it is to come */
            add_lag_row(m, p.number, &(struct group_info){.lag = p.info.end - p.info.start - p.info.deleted, .owner = SLICE_LIT("")}, unread);
        }
    }
}

static void end_lag(struct multi *m, struct buf *b)
{
    resp_map(b, 6 + READINESS_FIELDS);
    resp_field_u64(b, "lag", m->args[0]);
    resp_field_u64(b, "in_flight", m->args[1]);
    resp_field_u64(b, "waiting", m->args[2]);
    resp_field_u64(b, "dead", m->args[3]);
    resp_field_u64(b, "oldest_ms", m->sum);
    resp_bulk_str(b, "partitions");
    multi_put_rows(m, b);
    readiness_put_total(m, b);
}

static void handle_queue_lag(struct call *c)
{
    slice_t group;
    struct topic_ref *t = arg_group(c, 2, &group) ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t != NULL) {
        struct multi *m = multi_new(c, t, take_lag, end_lag);
        group_search_require(m, group);
        ask_info(m, t, group);
        multi_begin(m);
    }
}

/* Returns a reader of the modes that follow the n rows of a QQ_GROUPS reply. It yields 0 if the reply has none. */
static struct reader group_modes(struct reader rows, uint32_t n)
{
    struct topic_group_info g = {0};
    for (uint32_t i = 0; i < n; i++) {
        group_row_get(&rows, &g);
    }
    return rows;
}

static void put_mode(struct buf *b, const struct multi *m, bool shared)
{
    resp_field_str(b, "mode", shared || m->topic->config.stream ? "shared" : "assigned");
}

static void take_groups(struct multi *m, uint32_t part, slice_t reply)
{
    (void)part;
    struct reader r = reader_of(reply);
    if (reader_u8(&r) != TOPIC_DONE) {
        multi_fail_code(m, TOPIC_UNKNOWN, topic_name(m->topic));
        return;
    }
    uint32_t n = reader_u32(&r);
    struct reader modes = group_modes(r, n);
    struct topic_group_info g = {0};
    for (uint32_t i = 0; i < n && group_row_get(&r, &g); i++) {
        group_search_exclude(m, g.name);
        resp_map(&m->out, 5);
        resp_field_bulk(&m->out, "group", g.name);
        resp_field_u64(&m->out, "generation", g.generation);
        resp_field_u64(&m->out, "members", g.members);
        resp_field_u64(&m->out, "rebalances", g.rebalances);
        put_mode(&m->out, m, reader_u8(&modes));
        m->rows++;
    }
}

static void end_groups(struct multi *m, struct buf *reply)
{
    group_search_put_others(m);
    end_rows(m, reply);
}

static void put_members(struct multi *m, struct buf *b, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t n = reply_head_get(&r).count;
    struct topic_member_info row = {0};
    for (uint32_t i = 0; i < n && member_row_get(&r, &row); i++) {
        uint32_t parts = reader_u32(&r);
        resp_map(b, 5);
        resp_field_bulk(b, "consumer", row.consumer);
        resp_field_str(b, "node", node_name_of(m->n, (node_id_t)row.node));
        resp_field_u64(b, "ttl_ms", row.ttl_ms);
        resp_field_u64(b, "heard_ms", row.heard_ms);
        resp_bulk_str(b, "partitions");
        resp_array(b, parts);
        for (uint32_t k = 0; k < parts; k++) {
            resp_int(b, reader_u32(&r));
        }
        m->rows++;
    }
}

static void take_members(struct multi *m, uint32_t part, slice_t reply)
{
    (void)part;
    put_members(m, &m->out, reply);
}

static void handle_queue_groups(struct call *c)
{
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_TOPIC);
    if (t == NULL) {
        return;
    }
    bool members = c->argc == 4 && slice_ieq(c->argv[2], "MEMBERS");
    if (c->argc != 2 && !members) {
        call_error(c, "ERR", "syntax error: QUEUE.GROUPS topic [MEMBERS group]");
        return;
    }
    struct multi *m = multi_new(c, t, members ? take_members : take_groups, members ? end_rows : end_groups);
    members ? group_search_require(m, c->argv[3]) : group_search_all(m);
    struct queue_query q = {.kind = members ? QQ_MEMBERS : QQ_GROUPS, .topic = t->id, .by_id = true, .name = members ? c->argv[3] : SLICE_NONE};
    request_submit(c->n, multi_query(m, topic_owner_group(m->n, t), 0, &q));
    multi_begin(m);
}

/* A group as one: who is in it, and how far it is. */
enum { PART_MEMBERS = UINT32_MAX, PART_GROUPS = UINT32_MAX - 1 };

static void take_generation(struct multi *m, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t n = reply_head_get(&r).count;
    struct reader modes = group_modes(r, n);
    struct topic_group_info g = {0};
    for (uint32_t i = 0; i < n && group_row_get(&r, &g); i++) {
        uint8_t shared = reader_u8(&modes);
        if (slice_eq(g.name, buf_slice(&m->name))) {
            m->args[7] = shared;
            m->args[4] = g.generation;
            m->args[5] = g.rebalances;
            m->args[6]++;
        }
    }
}

static void take_group_part(struct multi *m, uint32_t part, slice_t reply)
{
    if (part == PART_MEMBERS) {
        put_members(m, &m->side, reply);
    } else if (part == PART_GROUPS) {
        take_generation(m, reply);
    } else {
        take_lag(m, part, reply);
    }
}

static void end_group(struct multi *m, struct buf *b)
{
    if (m->args[6] == 0 && m->rows == 0) {
        topic_code_error(b, TOPIC_NO_GROUP, topic_name(m->topic));
        return;
    }
    resp_map(b, 12 + READINESS_FIELDS);
    resp_field_bulk(b, "group", buf_slice(&m->name));
    resp_field_bulk(b, "topic", topic_name(m->topic));
    resp_field_u64(b, "generation", m->args[4]);
    resp_field_u64(b, "rebalances", m->args[5]);
    resp_field_u64(b, "lag", m->args[0]);
    resp_field_u64(b, "in_flight", m->args[1]);
    resp_field_u64(b, "waiting", m->args[2]);
    resp_field_u64(b, "dead", m->args[3]);
    resp_field_u64(b, "oldest_ms", m->sum);
    resp_bulk_str(b, "members");
    resp_array(b, m->rows);
    buf_append_slice(b, buf_slice(&m->side));
    resp_bulk_str(b, "partitions");
    multi_put_rows(m, b);
    put_mode(b, m, m->args[7]);
    readiness_put_total(m, b);
}

static void group_info(struct call *c)
{
    slice_t group;
    struct topic_ref *t = arg_group(c, 2, &group) ? call_topic(c, c->argv[1], WANT_FRESH) : NULL;
    if (t == NULL) {
        return;
    }
    struct multi *m = multi_new(c, t, take_group_part, end_group);
    buf_append_slice(&m->name, group);
    struct queue_query q = {.kind = QQ_GROUPS, .topic = t->id, .by_id = true};
    request_submit(c->n, multi_query(m, topic_owner_group(m->n, t), PART_GROUPS, &q));
    q = (struct queue_query){.kind = QQ_MEMBERS, .topic = t->id, .name = group};
    request_submit(c->n, multi_query(m, topic_owner_group(m->n, t), PART_MEMBERS, &q));
    ask_info(m, t, group);
    multi_begin(m);
}

const struct command queue_group_info = {.name = "QUEUE.GROUPS", .flags = CMD_READ | CMD_METRIC(QUEUE_READ), .fn = group_info, .group = "queue", .names = {{.kind = NAME_STREAM, .first = 1, .reply_names = "topic"}}};

static void take_peek(struct multi *m, uint32_t partition, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t n = reply_head_get(&r).count;
    struct queue_message msg;
    for (uint32_t i = 0; i < n && reply_get_message(&r, &msg); i++) {
        put_message(&m->out, m->topic, NULL, partition, &msg, false);
        m->rows++;
    }
}

/* Parses an optional "COUNT n" at argv[4], which must end the command. Without it, *count keeps its value. */
static bool arg_final_count(struct call *c, uint32_t *count)
{
    if (c->argc != 4 && (c->argc != 6 || !slice_ieq(c->argv[4], "COUNT"))) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
        return false;
    }
    return c->argc == 4 || arg_u32(c, c->argv[5], "COUNT", 1, LIMIT_CLAIM_MESSAGES, count);
}

static void handle_queue_peek(struct call *c)
{
    uint32_t partition, count = 1;
    uint64_t offset;
    bool valid = arg_u32(c, c->argv[2], "the partition", 0, LIMIT_PARTITIONS - 1, &partition) &&
                 arg_u64(c, c->argv[3], "the offset", 0, UINT64_MAX / 2, &offset) && arg_final_count(c, &count);
    struct topic_ref *t = valid ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t == NULL || !call_has_partition(c, t, partition)) {
        return;
    }
    struct multi *m = multi_new(c, t, take_peek, end_rows);
    m->missing_ok = true;
    struct queue_query q = {.kind = QQ_RANGE, .topic = t->id, .partition = partition, .first = {.ms = offset},
                            .last = {.ms = UINT64_MAX}, .count = count};
    request_submit(c->n, multi_query(m, t->groups[partition], partition, &q));
    multi_begin(m);
}

static const struct command ROWS[] = {
    {"QUEUE.LIST", -1, CMD_READ | CMD_METRIC(QUEUE_READ), handle_queue_list, "queue", "Lists the topics, oldest first. Unless NOSTREAMS is given, the list also has the streams, in no defined position.", "[NOSTREAMS]", "0.2.0", FEATURE_ENGINE, NAMES(0, 0, 0, {.reply_names = "topic"})},
    {"QUEUE.GROUPS", -2, CMD_READ | CMD_METRIC(QUEUE_READ), handle_queue_groups, "queue", "Lists a topic's consumer groups, or the members of one.",
     "topic [MEMBERS group]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.LAG", 4, CMD_READ | CMD_METRIC(QUEUE_READ), handle_queue_lag, "queue", "Shows how many messages of a consumer group are ready, delayed, in flight or dead, how long the oldest has been ready, whether it is paused, and its limits.",
     "topic GROUP group", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.INFO", 2, CMD_READ | CMD_METRIC(QUEUE_READ), handle_queue_info, "queue", "Shows a topic, its partitions and the positions of its consumer groups.", "topic",
     "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "topic")},
    {"QUEUE.PEEK", -4, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(QUEUE_READ), handle_queue_peek, "queue", "Reads messages of a partition without consuming them.",
     "topic partition offset [COUNT count]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "id")},
};
const struct command_table cmd_queue_query_rows = COMMAND_TABLE(ROWS);
