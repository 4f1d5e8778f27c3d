/* Implements QUEUE.CANCEL, QUEUE.PROMOTE, QUEUE.PAUSE, QUEUE.RESUME and the commands on dead letters. Those that write
 * send QUEUE_OP_CONTROL to the Raft groups that they concern, and add up their counts. */
#include "nodes/queue_node/doors/cmd_queue_control.h"

#include "nodes/queue_node/doors/dead_letters.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"
#include "utils/database.h"

#include <stdlib.h>

/* The options of these commands follow "topic GROUP group". */
enum { ARG_OPTION = 4, ARG_VALUE = 5 };
enum { DLQ_COUNT_DEFAULT = 100 };

/* Returns true if the topic's row is recent enough to justify a refusal. Otherwise the call runs again with a new row,
 * because the topic may have been replaced. */
static bool may_refuse(struct call *c)
{
    return call_topic(c, c->argv[1], WANT_FRESH) != NULL;
}

bool call_has_partition(struct call *c, const struct topic_ref *t, uint32_t partition)
{
    bool exists = partition < t->config.partitions;
    if (!exists && may_refuse(c)) {
        call_error(c, "ERR", "topic '%.*s' has partitions 0 to %u", shown_length(topic_name(t)), t->name,
                   t->config.partitions - 1);
    }
    return exists;
}

struct topic_ref *control_topic(struct call *c, const char *feature)
{
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_TOPIC);
    if (t != NULL && t->config.stream) {
        if (may_refuse(c)) {
            call_error(c, "WRONGTYPE", "this is a stream, and %s needs a topic: use the stream commands", feature);
        }
        return NULL;
    }
    return t;
}

bool multi_has_group(const struct multi *m, uint32_t raft_group)
{
    for (uint32_t p = 0; p < m->n_partitions; p++) {
        if (m->raft_groups[p] == raft_group) {
            return true;
        }
    }
    return false;
}

static struct request *control_request(struct multi *m, uint32_t raft_group, struct queue_control o)
{
    struct request *r = multi_op(m, raft_group, QUEUE_OP_CONTROL, raft_group);
    o.topic = m->topic_id;
    o.group = buf_slice(&m->name);
    queue_put_control(&r->payload, &o);
    return r;
}

void send_control(struct multi *m, uint32_t raft_group, struct queue_control o)
{
    request_submit(m->n, control_request(m, raft_group, o));
}

/* Adds a Raft group's count to m->sum. m->rows counts the Raft groups that know the consumer group. */
static void take_count(struct multi *m, uint32_t raft_group, slice_t reply)
{
    (void)raft_group;
    struct reader r = reader_of(reply);
    uint8_t code = reader_u8(&r);
    if (code == QUEUE_DONE) {
        m->sum += reader_u64(&r);
        m->rows++;
        m->row_is_new |= m->sum > 0; /* The topic's ID is evidently current, and a second run would lose the count. */
    } else if (code != QUEUE_NO_GROUP) {
        struct buf error = {0};
        queue_limit_error(&error, slice_of(r.p, reader_left(&r)));
        multi_fail(m, buf_slice(&error));
        buf_fini(&error);
    }
}

static void reply_count(struct multi *m, struct buf *reply)
{
    if (m->rows == 0) {
        topic_code_error(reply, TOPIC_NO_GROUP, topic_name(m->topic));
    } else {
        multi_reply_sum(m, reply);
    }
}

/* --- Single messages */

uint32_t arg_optional_group_and_ids(struct call *c, slice_t *group)
{
    bool has_group = slice_ieq(c->argv[2], "GROUP");
    uint32_t first = 3 + 2 * has_group;
    if (first >= c->argc || !slice_ieq(c->argv[first - 1], "ID")) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
        return 0;
    }
    return !has_group || arg_group(c, 2, group) ? first : 0;
}

struct named_message *arg_message_ids(struct call *c, const struct topic_ref *t, uint32_t first, uint32_t most)
{
    if (c->argc - first > most) {
        call_error(c, "LIMIT", "a command takes at most %u message IDs: send several", most);
        return NULL;
    }
    struct named_message *messages = xcalloc(c->argc - first, sizeof *messages), *next = messages;
    for (const slice_t *id = c->argv + first; id < c->argv + c->argc; id++) {
        slice_t name;
        uint32_t partition;
        uint64_t offset;
        if (!get_message_id(*id, &name, &partition, &offset) || partition >= t->config.partitions ||
            !(slice_eq(name, topic_name(t)) || slice_eq(name, database_name(topic_name(t))))) {
            if (may_refuse(c)) {
                call_error(c, "ERR",
                           "'%.*s' is not a message ID of topic '%.*s': nothing was done, use the "
                           "topic:partition:offset that QUEUE.PUBLISH returned",
                           shown_length(*id), (const char *)id->ptr, shown_length(topic_name(t)), t->name);
            }
            free(messages);
            return NULL;
        }
        *next++ = (struct named_message){t->groups[partition], partition, offset};
    }
    return messages;
}

uint32_t put_messages_of_raft_group(struct buf *out, const struct named_message *messages, uint32_t count,
                                    uint32_t raft_group)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (messages[i].raft_group == raft_group) {
            buf_put_u32(out, messages[i].partition);
            buf_put_u64(out, messages[i].offset);
            found++;
        }
    }
    return found;
}

static void control_messages(struct call *c, enum control_action action, slice_t group, uint32_t first)
{
    struct topic_ref *t = control_topic(c, action == CONTROL_REDRIVE ? "QUEUE.REDRIVE with ID" : c->cmd->name);
    struct named_message *messages = t != NULL ? arg_message_ids(c, t, first, CONTROL_MESSAGES_MAX) : NULL;
    if (messages == NULL) {
        return;
    }
    struct multi *m = multi_new(c, t, take_count, reply_count);
    m->missing_ok = true;
    buf_append_slice(&m->name, group);
    for (uint32_t g = 0; g < c->n->opt.groups; g++) {
        struct buf list = {0};
        if (put_messages_of_raft_group(&list, messages, c->argc - first, g) > 0) {
            struct request *r =
                control_request(m, g, (struct queue_control){.action = action, .messages = buf_slice(&list)});
            c->is_joined ? call_submit(c, r) : request_submit(c->n, r);
        }
        buf_fini(&list);
    }
    free(messages);
    multi_begin(m);
}

static void handle_queue_cancel(struct call *c)
{
    if (c->argc == 3 || !slice_ieq(c->argv[2], "FORCE")) {
        control_messages(c, CONTROL_CANCEL, SLICE_NONE, 2);
    } else {
        control_messages(c, CONTROL_FORCE_CANCEL, SLICE_NONE, 3);
    }
}

static void handle_queue_promote(struct call *c)
{
    slice_t group = SLICE_NONE;
    uint32_t first = arg_optional_group_and_ids(c, &group);
    if (first > 0) {
        control_messages(c, CONTROL_PROMOTE, group, first);
    }
}

/* --- Dead letters */

static void handle_queue_dlq(struct call *c)
{
    struct letter_request request = {.action = LETTERS_LIST, .count = DLQ_COUNT_DEFAULT};
    slice_t value;
    bool valid = arg_group(c, 2, &request.group);
    for (uint32_t i = ARG_OPTION; valid && i < c->argc; i += 2) {
        if (slice_ieq(c->argv[i], "COUNT")) {
            valid = arg_option(c, i, &value) && arg_u32(c, value, "COUNT", 1, LIMIT_CLAIM_MESSAGES, &request.count);
        } else if (slice_ieq(c->argv[i], "AFTER")) {
            valid = arg_option(c, i, &value) && dead_letters_parse_cursor(c, value, &request.from);
        } else {
            valid = arg_unknown(c, c->argv[i]);
        }
    }
    struct topic_ref *t = valid ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t != NULL) {
        dead_letters_begin(c, t, &request);
    }
}

static void redrive_or_discard(struct call *c, bool discards)
{
    struct letter_request request = {.action = discards ? LETTERS_DISCARD : LETTERS_REDRIVE, .count = LETTERS_ALL};
    if (!arg_group(c, 2, &request.group)) {
        return;
    }
    bool has_count = c->argc == ARG_VALUE + 1 && slice_ieq(c->argv[ARG_OPTION], "COUNT");
    if (c->argc > ARG_VALUE && slice_ieq(c->argv[ARG_OPTION], "ID")) {
        control_messages(c, discards ? CONTROL_DISCARD : CONTROL_REDRIVE, request.group, ARG_VALUE);
    } else if (c->argc > ARG_OPTION && !has_count) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
    } else if (!has_count || arg_u32(c, c->argv[ARG_VALUE], "COUNT", 1, LETTERS_ALL, &request.count)) {
        struct topic_ref *t = discards ? control_topic(c, c->cmd->name) : call_topic(c, c->argv[1], WANT_TOPIC);
        if (t != NULL) {
            dead_letters_begin(c, t, &request);
        }
    }
}

/* Without IDs, the command first has to list the dead letters. */
static bool letters_may_join(struct call *c)
{
    return c->argc > ARG_VALUE && slice_ieq(c->argv[ARG_OPTION], "ID") && topic_may_join(c);
}

static void handle_queue_redrive(struct call *c)
{
    redrive_or_discard(c, false);
}

static void handle_queue_discard(struct call *c)
{
    redrive_or_discard(c, true);
}

/* --- Pausing */

/* m->side holds the duration of a pause that has an end. */
static void send_everywhere(struct multi *m, enum control_action action)
{
    for (uint32_t g = 0; g < m->n->opt.groups; g++) {
        if (multi_has_group(m, g)) {
            send_control(m, g, (struct queue_control){.action = action, .messages = buf_slice(&m->side)});
        }
    }
}

/* Counts the consumer group's positions in m->stale, and pauses it once all m->want partitions have shown one. A
 * position that was created later would not be paused. */
static void take_positions(struct multi *m, uint32_t raft_group, slice_t reply)
{
    (void)raft_group;
    struct reader r = reader_of(reply);
    struct partition_row partition;
    struct group_info position;
    for (uint32_t left = reply_head_get(&r).count; left > 0 && partition_row_get(&r, &partition); left--) {
        m->stale += reader_u32(&r) == 1 && position_row_get(&r, &position);
    }
    if (m->stale == m->want) {
        m->part = take_count;
        send_everywhere(m, m->side.len > 0 ? CONTROL_PAUSE_FOR : CONTROL_PAUSE);
    }
}

static void reply_paused_or_resumed(struct multi *m, struct buf *reply)
{
    if (m->rows > 0) {
        resp_simple(reply, "OK");
    } else if (m->stale > 0 && m->stale < m->want) {
        resp_error(reply, "NOGROUP",
                   "the consumer group exists at only some partitions: nothing was done, "
                   "complete it with QUEUE.JOIN");
    } else {
        topic_code_error(reply, TOPIC_NO_GROUP, topic_name(m->topic));
    }
}

/* Begins QUEUE.PAUSE or QUEUE.RESUME. Returns NULL if the call was refused or deferred. */
static struct multi *pause_or_resume(struct call *c, multi_part_fn take)
{
    slice_t group;
    struct topic_ref *t = arg_group(c, 2, &group) ? control_topic(c, c->cmd->name) : NULL;
    if (t == NULL) {
        return NULL;
    }
    struct multi *m = multi_new(c, t, take, reply_paused_or_resumed);
    m->want = t->config.partitions;
    buf_append_slice(&m->name, group);
    return m;
}

static void handle_queue_pause(struct call *c)
{
    uint64_t for_ms = 0;
    if (c->argc > ARG_OPTION && (c->argc != ARG_VALUE + 1 || !slice_ieq(c->argv[ARG_OPTION], "FOR"))) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
        return;
    }
    bool valid = c->argc == ARG_OPTION || arg_u64(c, c->argv[ARG_VALUE], "FOR", 1, DELAY_MS_MAX, &for_ms);
    struct multi *m = valid ? pause_or_resume(c, take_positions) : NULL;
    if (m == NULL) {
        return;
    }
    if (for_ms > 0) {
        buf_put_u64(&m->side, for_ms);
    }
    struct queue_query q = {.kind = QQ_INFO, .topic = m->topic_id, .name = buf_slice(&m->name)};
    for (uint32_t g = 0; g < c->n->opt.groups; g++) {
        if (multi_has_group(m, g)) {
            request_submit(c->n, multi_query(m, g, g, &q));
        }
    }
    multi_begin(m);
}

static void handle_queue_resume(struct call *c)
{
    struct multi *m = pause_or_resume(c, take_count);
    if (m != NULL) {
        send_everywhere(m, CONTROL_RESUME);
        multi_begin(m);
    }
}

static const struct command ROWS[] = {
    {"QUEUE.CANCEL", -3, CMD_WRITE | CMD_REPLY_AUDITED | CMD_MANY_ARGS | CMD_METRIC(QUEUE_CHANGE), handle_queue_cancel,
     "queue",
     "Deletes up to 10,000 delayed, waiting or dead messages for all consumer groups, and returns how many. It skips "
     "those in flight, unless FORCE is given. "
     "After an error, some may have been deleted.",
     "topic [FORCE] id [id ...]", "0.8.0", FEATURE_QUEUE_CONTROL, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1),
     .may_join = topic_may_join},
    {"QUEUE.PROMOTE", -4, CMD_WRITE | CMD_MANY_ARGS | CMD_METRIC(QUEUE_CHANGE), handle_queue_promote, "queue",
     "Makes up to 10,000 delayed or retrying messages ready now, and returns how many. "
     "After an error, some may have been promoted.",
     "topic [GROUP group] ID id [id ...]", "0.10.0", FEATURE_RETRY_ORDER, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1),
     .may_join = topic_may_join},
    {"QUEUE.DLQ", -4, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(QUEUE_READ), handle_queue_dlq, "queue",
     "Lists up to COUNT dead letters of a consumer group (100 by default), in the order in which they died. "
     "For the next page, pass the last one's cursor to AFTER. Only an empty page marks the end.",
     "topic GROUP group [COUNT count] [AFTER cursor]", "0.2.0", FEATURE_ENGINE,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "id")},
    {"QUEUE.REDRIVE", -4, CMD_WRITE | CMD_MANY_ARGS | CMD_METRIC(QUEUE_CHANGE), handle_queue_redrive, "queue",
     "Makes dead letters available again, and returns how many: all, the first COUNT, or those with the given IDs.",
     "topic GROUP group [COUNT count | ID id [id ...]]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1),
     .may_join = letters_may_join},
    {"QUEUE.DISCARD", -4, CMD_WRITE | CMD_REPLY_AUDITED | CMD_MANY_ARGS | CMD_METRIC(QUEUE_CHANGE),
     handle_queue_discard, "queue",
     "Deletes dead letters of a consumer group, and returns how many: all, those that QUEUE.DLQ lists with the same "
     "COUNT, or those with the given IDs. After an error, some may have been deleted.",
     "topic GROUP group [COUNT count | ID id [id ...]]", "0.8.0", FEATURE_QUEUE_CONTROL,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1), .may_join = letters_may_join},
    {"QUEUE.LIMIT", -4, CMD_WRITE | CMD_METRIC(QUEUE_CHANGE), handle_queue_limit, "queue",
     "Limits a consumer group's messages in flight, and its rate of deliveries. An omitted limit is kept, and 0 "
     "removes one. "
     "It creates a missing consumer group, and a missing topic with one partition. A topic in several Raft groups "
     "needs SPLIT; "
     "after an error, only some of them may have the new limits.",
     "topic GROUP group [CONCURRENCY count] [RATE count milliseconds [BURST count]] [SPLIT]", "0.9.0", FEATURE_JOBS,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.PAUSE", -4, CMD_WRITE | CMD_METRIC(QUEUE_CHANGE), handle_queue_pause, "queue",
     "Stops deliveries to a consumer group until QUEUE.RESUME, or FOR a time. FOR never shortens an earlier pause. "
     "Messages in flight can still be acknowledged. After an error, some partitions may be paused.",
     "topic GROUP group [FOR milliseconds]", "0.8.0", FEATURE_QUEUE_CONTROL, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.RESUME", 4, CMD_WRITE | CMD_METRIC(QUEUE_CHANGE), handle_queue_resume, "queue",
     "Resumes deliveries to a paused consumer group.", "topic GROUP group", "0.8.0", FEATURE_QUEUE_CONTROL,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
};
const struct command_table cmd_queue_control_rows = COMMAND_TABLE(ROWS);
