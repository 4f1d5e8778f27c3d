/* QUEUE.* commands on deliveries and positions: ACK, NACK, EXTEND, SEEK, PURGE. Each asks every group that it concerns, and sums up. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/replicated/commands/service_commands.h"
#include "nodes/queue_node/doors/write_queue.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"

/* Counts the results of receipts, each of which is one byte of enum settle_status. */
static void settled(struct multi *m, uint32_t part, slice_t results)
{
    (void)part;
    for (size_t i = 0; i < results.len; i++) {
        m->sum += results.ptr[i] == SETTLE_OK;
    }
}

static void end_settled(struct multi *m, struct buf *reply)
{
    put_settled(reply, m->sum, false);
}

/* A receipt may name a partition of an earlier or later topic with this name. Any Raft group of `t` can tell which. */
static void settle(struct call *c, struct topic_ref *t, slice_t group, const struct settle_item *items, uint32_t n)
{
    struct multi *m = multi_new(c, NULL, settled, end_settled);
    buf_append_slice(&m->name, group);
    buf_append_slice(&m->side, items->reason);
    gather_expect(&m->g, n);
    for (uint32_t i = 0; i < n; i++) {
        struct queued_write *w = xmalloc(sizeof *w + items[i].data.len + items[i].type.len);
        w->target = (struct write_target){.topic = t, .all = &m->g, .partition = items[i].receipt.partition % t->config.partitions};
        w->consumer_group = buf_slice(&m->name);
        w->settlement = items[i];
        if (items[i].data.len > 0) {
            w->settlement.data.ptr = memcpy(w->bytes, items[i].data.ptr, items[i].data.len);
        }
        if (items[i].type.len > 0) {
            w->settlement.type.ptr = memcpy(w->bytes + items[i].data.len, items[i].type.ptr, items[i].type.len);
        }
        w->settlement.reason = buf_slice(&m->side);
        write_queue_add(c, w);
    }
    if (c->transaction != NULL || c->is_joined) {
        write_batches_submit(c->n, c);
    }
    multi_begin(m);
}

static void handle_settle(struct call *c, enum settle_kind kind)
{
    struct parser p = call_parser(c);
    struct settle_arguments a;
    struct topic_ref *t = queue_parse_settle(&p, kind, &a) ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t == NULL) {
        return;
    }
    struct settle_item *items = xmalloc(a.n_receipts * sizeof *items);
    if (queue_parse_receipts(&p, &a, t->config.partitions, items)) {
        settle(c, t, a.group, items, a.n_receipts);
    } else if (c->deferred == NULL && c->transaction == NULL && queue_parse_receipts(&p, &a, LIMIT_PARTITIONS, items)) {
        topic_invalidate(t, t->id); /* The topic may have been created again, with more partitions. */
        call_topic(c, c->argv[1], WANT_TOPIC);
    }
    free(items);
}

static void handle_queue_ack(struct call *c)
{
    handle_settle(c, SETTLE_ACK);
}

static void handle_queue_extend(struct call *c)
{
    handle_settle(c, SETTLE_EXTEND);
}

static void handle_queue_nack(struct call *c)
{
    handle_settle(c, SETTLE_NACK);
}

static void add_sum(struct multi *m, uint32_t part, slice_t reply)
{
    (void)part;
    struct reader r = reader_of(reply);
    if (reader_u8(&r) == QUEUE_DONE) {
        m->sum += reader_u64(&r);
    } else {
        m->stale++;
    }
}

/* Checks QUEUE.PURGE's option, if it is given. */
static bool arg_before(struct call *c)
{
    uint64_t offset;
    bool valid = c->argc == 2 || (slice_ieq(c->argv[2], "BEFORE") ? arg_needs_version(c, "BEFORE", FEATURE_CHECKED_REMOVALS) : arg_unknown(c, c->argv[2]));
    for (uint32_t i = 3; valid && i < c->argc; i++) {
        valid = arg_u64(c, c->argv[i], "BEFORE", 0, UINT64_MAX - 1, &offset);
    }
    return valid;
}

static void handle_queue_purge(struct call *c)
{
    struct topic_ref *t = arg_before(c) ? call_topic(c, c->argv[1], WANT_FRESH) : NULL;
    if (t == NULL) {
        return;
    }
    if (t->config.stream) {
        call_error(c, "WRONGTYPE", "this is a stream: XTRIM key MAXLEN 0 deletes its entries");
        return;
    }
    if (c->argc > 2 && c->argc - 3 != t->config.partitions) {
        call_error(c, "ERR", "BEFORE needs one offset for each of the topic's %u partitions: nothing was done", t->config.partitions);
        return;
    }
    struct multi *m = multi_new(c, t, add_sum, multi_reply_sum);
    m->missing_ok = true;
    for (uint32_t p = 0; p < t->config.partitions; p++) {
        struct request *r = multi_op(m, t->groups[p], QUEUE_OP_PURGE, p);
        uint64_t before = 0;
        bool is_bounded = c->argc > 2 && digits_u64(c->argv[3 + p], &before);
        queue_put_trim(&r->payload, &(struct queue_trim){.topic = t->id, .partition = p, .start = is_bounded ? before + 1 : 0});
        request_submit(c->n, r);
    }
    multi_begin(m);
}

static void end_seek(struct multi *m, struct buf *reply)
{
    if (m->out.len > 0) {
        buf_append_slice(reply, buf_slice(&m->out));
    } else if (m->stale > 0 && m->sum == 0 && m->stale >= m->n_partitions) {
        topic_code_error(reply, TOPIC_NO_GROUP, topic_name(m->topic));
    } else {
        resp_simple(reply, "OK");
    }
}

static void seek_to_offset(struct multi *m, uint32_t partition, slice_t group, enum seek_to to, uint64_t offset)
{
    struct request *r = multi_op(m, m->raft_groups[partition], QUEUE_OP_SEEK, partition);
    queue_put_seek(&r->payload, &(struct queue_seek){.topic = m->topic_id, .partition = partition, .group = group, .to = to, .offset = offset});
    request_submit(m->n, r);
}

enum { SEEK_UNDONE = UINT32_MAX };

/* Removes the positions that a refused seek has created, which m->side lists. `as_of` spares those to which a consumer has subscribed since. */
static void undo_seek(struct multi *m)
{
    while (m->side.len > 0) {
        m->side.len -= sizeof(uint32_t);
        uint32_t partition = le32_get(m->side.ptr + m->side.len);
        struct request *r = multi_op(m, m->raft_groups[partition], QUEUE_OP_GROUP, SEEK_UNDONE);
        queue_put_group(&r->payload, &(struct queue_group){.topic = m->topic_id, .partition = partition, .group = buf_slice(&m->name),
                                                           .action = GROUP_DESTROY, .as_of = SUBSCRIBED_BY_SEEK});
        request_submit(m->n, r);
    }
}

/* By time: each partition's group first says which offset that is. */
static void sought(struct multi *m, uint32_t partition, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint8_t code = reader_u8(&r);
    uint64_t offset = reader_u64(&r);
    if (partition == SEEK_UNDONE) {
        return;
    }
    if (code == QUEUE_DONE && reader_left(&r) > 0) {
        buf_put_u32(&m->side, partition);
    } else if (code == QUEUE_LIMIT && m->out.len == 0) {
        topic_limit_error(m->n, &m->out, slice_of(reply.ptr + 1, reply.len - 1), m->topic);
    }
    if (m->out.len > 0) {
        undo_seek(m);
        return;
    }
    if (m->args[0] >> 63 && reply.len == 9 && code == QUEUE_DONE && !(m->parts_asked[partition / 64] >> (partition % 64) & 1)) {
        m->parts_asked[partition / 64] |= 1ull << (partition % 64);
        seek_to_offset(m, partition, buf_slice(&m->name), SEEK_OFFSET, offset);
        return;
    }
    add_sum(m, partition, reply);
}

struct seek_args { slice_t group; enum seek_to to; uint64_t value; bool time, is_ambiguous; uint32_t only; };

/* Returns true if a number is a Unix time in seconds between the years 2001 and 2106. */
static bool is_unix_seconds(uint64_t number)
{
    return number >= 1000000000 && number <= UINT32_MAX;
}

/* topic GROUP group <BEGIN | END | [OFFSET] offset | TIME ms> [PARTITION p] */
static bool seek_args(struct call *c, struct seek_args *s)
{
    slice_t word = c->argv[4], v;
    uint32_t at = 5;
    *s = (struct seek_args){.only = UINT32_MAX};
    s->to = slice_ieq(word, "BEGIN") ? SEEK_BEGIN : slice_ieq(word, "END") ? SEEK_END : SEEK_OFFSET;
    s->time = slice_ieq(word, "TIME");
    if (!arg_group(c, 2, &s->group)) {
        return false;
    }
    if (s->time || slice_ieq(word, "OFFSET")) {
        if (!arg_option(c, 4, &word)) {
            return false;
        }
        at = 6;
    }
    if (s->to == SEEK_OFFSET && !arg_u64(c, word, "the offset or time", 0, UINT64_MAX / 2, &s->value)) {
        return false;
    }
    /* A bare number from 10^12 on is a time: Unix milliseconds since 2001; no partition has so many messages. */
    s->time |= s->to == SEEK_OFFSET && s->value >= 1000000000000ull && at == 5;
    s->is_ambiguous = s->to == SEEK_OFFSET && at == 5 && is_unix_seconds(s->value);
    if (at < c->argc) {
        if (!slice_ieq(c->argv[at], "PARTITION")) {
            return arg_unknown(c, c->argv[at]);
        }
        if (!arg_option(c, at, &v) || !arg_u32(c, v, "PARTITION", 0, LIMIT_PARTITIONS - 1, &s->only)) {
            return false;
        }
        at += 2;
    }
    return at >= c->argc || arg_unknown(c, c->argv[at]);
}

/* A bare number that may be Unix seconds (m->args[1]) counts as an offset only if a partition has reached it. m->want is
 * the chosen partition or UINT32_MAX, m->args[0] counts the Raft groups that have not answered, and m->rows the partitions that
 * have reached the offset. */
static void take_ends(struct multi *m, uint32_t raft_group, slice_t reply)
{
    (void)raft_group;
    struct reader r = reader_of(reply);
    struct partition_row partition;
    struct group_info position;
    for (uint32_t left = reply_head_get(&r).count; left > 0 && partition_row_get(&r, &partition); left--) {
        m->rows += partition.info.end >= m->args[1] && (m->want == UINT32_MAX || m->want == partition.number);
        for (uint32_t positions = reader_u32(&r); positions > 0 && position_row_get(&r, &position);) {
            positions--;
        }
    }
    if (--m->args[0] > 0) {
        return;
    }
    if (m->rows == 0) {
        resp_error(&m->out, "ERR", "%llu looks like a time in seconds, and as an offset it would skip every message: nothing was done, "
                   "give the time in milliseconds, or use END", (unsigned long long)m->args[1]);
        return;
    }
    m->part = sought;
    for (uint32_t p = 0; p < m->n_partitions; p++) {
        if (m->want == UINT32_MAX || m->want == p) {
            seek_to_offset(m, p, buf_slice(&m->name), SEEK_OFFSET, m->args[1]);
        }
    }
}

static void ask_ends(struct multi *m, const struct seek_args *s)
{
    struct queue_query q = {.kind = QQ_INFO, .topic = m->topic_id, .name = s->group};
    m->part = take_ends;
    m->args[1] = s->value;
    m->want = s->only;
    for (uint32_t g = 0; g < m->n->opt.groups; g++) {
        if (topic_has_group(m->topic, g)) {
            m->args[0]++;
            request_submit(m->n, multi_query(m, g, g, &q));
        }
    }
}

static void handle_queue_seek(struct call *c)
{
    struct seek_args s;
    struct topic_ref *t = seek_args(c, &s) ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t == NULL || (s.only != UINT32_MAX && !call_has_partition(c, t, s.only))) {
        return;
    }
    /* The IDs of a stream need not be times. */
    if (s.time && !t->config.stream && (is_unix_seconds(s.value) || is_unix_seconds(s.value / 1000000) || is_unix_seconds(s.value / 1000000000))) {
        call_error(c, "ERR", "%llu looks like a time in seconds, microseconds or nanoseconds: nothing was done, give it in milliseconds", (unsigned long long)s.value);
        return;
    }
    struct multi *m = multi_new(c, t, sought, end_seek);
    m->args[0] = s.time ? 1ull << 63 : 0;
    buf_append_slice(&m->name, s.group);
    if (s.is_ambiguous) {
        ask_ends(m, &s);
    }
    for (uint32_t p = 0; p < t->config.partitions && !s.is_ambiguous; p++) {
        if (s.only != UINT32_MAX && p != s.only) {
            continue;
        }
        if (s.time) {
            struct queue_query q = {.kind = QQ_SEEK, .topic = t->id, .partition = p, .by_id = true, .first = {.ms = s.value}};
            request_submit(c->n, multi_query(m, t->groups[p], p, &q));
        } else {
            seek_to_offset(m, p, s.group, s.to, s.value);
        }
    }
    multi_begin(m);
}

enum { FORGET_IN_GROUP_0 = UINT32_MAX };

static void end_forget(struct multi *m, struct buf *reply)
{
    resp_int(reply, m->sum > 0);
}

/* Group 0 first: it knows whether anybody is a member. Then the partitions let go of the group's positions, and of what only it had kept. */
static void forgotten(struct multi *m, uint32_t part, slice_t reply)
{
    m->sum += reply.ptr[0] == QUEUE_DONE;
    if (part != FORGET_IN_GROUP_0) {
        return;
    }
    if (reply.ptr[0] != TOPIC_DONE && reply.ptr[0] != TOPIC_NO_GROUP) {
        multi_fail_code(m, reply.ptr[0], topic_name(m->topic));
        return;
    }
    uint64_t as_of = reply.len > sizeof(uint64_t) ? le64_get(reply.ptr + 1) : 0;
    m->missing_ok = true;
    for (uint32_t p = 0; p < m->n_partitions; p++) {
        struct request *r = multi_op(m, m->raft_groups[p], QUEUE_OP_GROUP, p);
        queue_put_group(&r->payload, &(struct queue_group){.topic = m->topic_id, .partition = p, .group = buf_slice(&m->name),
                                                           .action = GROUP_DESTROY, .as_of = as_of});
        request_submit(m->n, r);
    }
}

static void handle_queue_forget(struct call *c)
{
    slice_t group;
    struct topic_ref *t = arg_group(c, 2, &group) ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t == NULL) {
        return;
    }
    struct multi *m = multi_new(c, t, forgotten, end_forget);
    buf_append_slice(&m->name, group);
    if (topic_is_key(t)) {
        forgotten(m, FORGET_IN_GROUP_0, slice_of(&(uint8_t){TOPIC_NO_GROUP}, 1));
    } else {
        struct request *r = multi_topic_op(m, TOPIC_OP_FORGET);
        r->arg2 = FORGET_IN_GROUP_0;
        topic_put_member(&r->payload, &(struct topic_member){.topic = t->id, .group = group});
        request_submit(c->n, r);
    }
    multi_begin(m);
}

static const struct command ROWS[] = {
    {"QUEUE.ACK", -5, CMD_WRITE | CMD_MANY_ARGS | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(ACK), handle_queue_ack, "queue", "Acknowledges deliveries, so that the consumer group does not receive their messages again. Returns their number, or fails with STALERECEIPT if none of the receipts is valid. Options apply to the receipt before them.",
     "topic GROUP group receipt [RESULT result [TYPE type]] [OUTCOME milliseconds] [EARLY] [receipt ...]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1), queue_ack_command, TRAIT_SCRIPTS_ONLY, .may_join = topic_may_join},
    {"QUEUE.NACK", -5, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(NACK), handle_queue_nack, "queue",
     "Rejects a delivery, so that the message is delivered again, optionally after a delay. With SILENT, the attempt is not counted. With FATAL, the message becomes a dead letter at once.",
     "topic GROUP group receipt [DELAY milliseconds] [SILENT | FAIL | FATAL] [REASON reason]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1), queue_nack_command, TRAIT_SCRIPTS_ONLY, .may_join = topic_may_join},
    {"QUEUE.EXTEND", -6, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(ACK), handle_queue_extend, "queue", "Sets the visibility deadline of a delivery to the given number of milliseconds from the present, and may store its progress.",
     "topic GROUP group receipt milliseconds [PROGRESS progress]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1), queue_extend_command, TRAIT_SCRIPTS_ONLY, .may_join = topic_may_join},
    {"QUEUE.SEEK", -5, CMD_WRITE | CMD_REPLY_AUDITED | CMD_METRIC(QUEUE_CHANGE), handle_queue_seek, "queue",
     "Moves a consumer group to the beginning, the end, an offset, or a time (Unix milliseconds). A bare number from 10^12 on is a time. A time in another unit is refused. "
     "A seek backwards drops nothing. A seek forwards skips the earlier messages that had no DELAY and were never delivered, and END skips all but dead letters.",
     "topic GROUP group <BEGIN | END | OFFSET offset | TIME time | offset-or-time> [PARTITION partition]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.FORGET", 4, CMD_WRITE | CMD_REPLY_AUDITED | CMD_METRIC(QUEUE_CHANGE), handle_queue_forget, "queue",
     "Deletes a consumer group that has no members, with its dead letters. Its unfinished messages stay if another consumer group needs them, or if it was the last.", "topic GROUP group", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.PURGE", -2, CMD_WRITE | CMD_MANY_ARGS | CMD_REPLY_AUDITED | CMD_METRIC(QUEUE_CHANGE), handle_queue_purge, "queue",
     "Deletes all messages of a topic, including delayed ones, those in flight and dead letters, and returns how many. The topic, its options and its consumer groups remain. "
     "Each partition is purged separately, so a message that is published meanwhile may remain. "
     "BEFORE takes an offset for each partition, such as its end in QUEUE.INFO, and spares the messages from there on.",
     "topic [BEFORE offset [offset ...]]", "0.6.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
};
const struct command_table cmd_queue_settle_rows = COMMAND_TABLE(ROWS);
