/* Implements ACK, NACK and EXTEND for HTTP requests that name a message ID instead of a consumer group and a receipt.
 *
 * A message may be in flight for several consumer groups, so the leader of its partition is first asked which groups
 * have it. If exactly one does, the command runs again with that group and the receipt of its delivery. If the delivery
 * ends in between, the receipt is stale and nothing is done. */
#include "nodes/queue_node/doors/queue_door.h"

#include "communication/resp_values.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"
#include "utils/settings/units.h"

#include <stdlib.h>

/* The HTTP handler passes these arguments: command, topic, "GROUP", consumer group or "", message ID, receipt or "",
 * and then the options that follow a receipt. */
enum { ARG_GROUP = 3, ARG_ID = 4, ARG_RECEIPT = 5, ARGS_MIN = 6 };

/* Each query carries a step number, which on_reply() receives with its result. This one marks the query that lists the
 * partition's consumer groups. */
enum { STEP_GROUPS = UINT32_MAX };

bool get_message_id(slice_t id, slice_t *topic, uint32_t *partition, uint64_t *offset)
{
    uint64_t numbers[2];
    slice_t rest = id;
    for (int i = 1; i >= 0; i--) {
        const uint8_t *colon = rest.len > 0 ? memrchr(rest.ptr, ':', rest.len) : NULL;
        slice_t unit = SLICE_NONE;
        if (colon == NULL ||
            !units_digits(slice_of(colon + 1, (size_t)(rest.ptr + rest.len - colon - 1)), &numbers[i], &unit) ||
            unit.len > 0) {
            return false;
        }
        rest.len = (size_t)(colon - rest.ptr);
    }
    *topic = rest;
    *partition = (uint32_t)numbers[0];
    *offset = numbers[1];
    return rest.len > 0 && numbers[0] < LIMIT_PARTITIONS;
}

/* Asks whether the message is in flight for one consumer group. m->args holds the message's partition and offset. The
 * group's name is appended to m->name, and its byte offset there serves as the step number, so that on_reply() can find
 * the name again. */
static void query_pending(struct multi *m, slice_t group)
{
    uint32_t at = (uint32_t)m->name.len;
    buf_put_bytes(&m->name, group);
    struct queue_query q = {.kind = QQ_PENDING,
                            .topic = m->topic_id,
                            .partition = (uint32_t)m->args[0],
                            .name = group,
                            .first = {m->args[1], 0},
                            .count = 1,
                            .by_id = true};
    request_submit(m->n, multi_query(m, m->raft_groups[m->args[0]], at, &q));
}

/* Replaces the saved command with its ordinary form, which names the consumer group and the receipt, and arranges for
 * it to run when all replies have arrived. */
static void rerun_with_receipt(struct multi *m, slice_t group, const struct receipt *receipt)
{
    struct deferred_call *k = m->deferred;
    struct conn *conn = conn_find(m->n, k->call.conn);
    struct buf text = {0};
    if (conn == NULL) {
        return;
    }
    put_receipt(&text, receipt);
    slice_t *argv = xcalloc(k->call.argc, sizeof *argv);
    memcpy(argv, k->call.argv, ARG_ID * sizeof *argv);
    argv[ARG_GROUP] = group;
    argv[ARG_ID] = resp_first_value(buf_slice(&text)).str;
    memcpy(&argv[ARG_RECEIPT], &k->call.argv[ARGS_MIN], (k->call.argc - ARGS_MIN) * sizeof *argv);
    struct call c = {.n = m->n,
                     .conn = conn,
                     .cmd = command_find(m->n->doors, argv[0]),
                     .argc = k->call.argc - 1,
                     .argv = argv,
                     .slot = k->call.slot,
                     .deferred = k,
                     .began_ms = k->call.began_ms};
    m->deferred = deferred_call_new(&c);
    m->again = true;
    deferred_call_free(k);
    free(argv);
    buf_fini(&text);
}

/* Reads a QQ_INFO reply, and queries each consumer group that has messages in flight at the message's partition. A
 * receipt goes straight to a sole consumer group, because it can still acknowledge after its delivery has timed out. */
static void on_groups_reply(struct multi *m, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct partition_row partition = {0};
    struct group_info group = {0};
    for (uint32_t parts = reply_head_get(&r).count; parts > 0 && partition_row_get(&r, &partition); parts--) {
        for (uint32_t groups = reader_u32(&r), i = 0; i < groups && position_row_get(&r, &group); i++) {
            struct receipt given;
            if (partition.number == m->args[0] && groups == 1 &&
                get_receipt(m->deferred->call.argv[ARG_RECEIPT], &given) && given.partition == m->args[0] &&
                given.offset == m->args[1]) {
                rerun_with_receipt(m, group.name, &given);
            } else if (partition.number == m->args[0] && group.pending > 0) {
                query_pending(m, group.name);
            }
        }
    }
}

/* Handles the reply to one query. m->sum counts the consumer groups for which the message is in flight, and m->out
 * lists their names. */
static void on_reply(struct multi *m, uint32_t step, slice_t reply)
{
    if (step == STEP_GROUPS) {
        on_groups_reply(m, reply);
        return;
    }
    struct reader r = reader_of(reply), names = reader_of(slice_of(m->name.ptr + step, m->name.len - step));
    slice_t group = reader_bytes(&names);
    struct pending_info p = {0};
    if (reader_u8(&r) != QUEUE_DONE || reader_u32(&r) == 0 || !pending_row_get(&r, &p)) {
        return;
    }
    struct receipt found = {
        .partition = (uint32_t)m->args[0], .generation = p.generation, .offset = p.offset, .delivery = p.delivery};
    struct receipt expected;
    slice_t given = m->sum == 0 ? m->deferred->call.argv[ARG_RECEIPT] : SLICE_NONE;
    bool mismatch = given.len > 0 && get_receipt(given, &expected) &&
                    (expected.generation != found.generation || expected.delivery != found.delivery);
    if (p.offset != m->args[1] || mismatch) {
        return;
    }
    buf_append_str(&m->out, m->sum > 0 ? ", " : "");
    buf_append_slice(&m->out, group);
    if (m->sum++ == 0) {
        rerun_with_receipt(m, group, &found);
    } else {
        m->again = false;
    }
}

/* Writes the error for a message that is in flight for no consumer group, or for more than one. */
static void reply_error(struct multi *m, struct buf *reply)
{
    slice_t topic = topic_name(m->topic), groups = buf_slice(&m->out);
    int shown = (int)(topic.len < LIMIT_ERROR_ECHO_BYTES ? topic.len : LIMIT_ERROR_ECHO_BYTES),
        listed = (int)(groups.len < LIMIT_ERROR_ECHO_BYTES ? groups.len : LIMIT_ERROR_ECHO_BYTES);
    unsigned long long partition = m->args[0], offset = m->args[1];
    if (m->sum > 1) {
        resp_error(reply, "ERR",
                   "message %.*s:%llu:%llu is in flight for %llu consumer groups (%.*s): specify consumer_group; "
                   "nothing was done",
                   shown, (const char *)topic.ptr, partition, offset, (unsigned long long)m->sum, listed,
                   (const char *)groups.ptr);
    } else {
        resp_error(reply, "STALERECEIPT",
                   "message %.*s:%llu:%llu is in flight for no consumer group that matches the request: it was "
                   "acknowledged, timed out, or was not delivered; nothing was done",
                   shown, (const char *)topic.ptr, partition, offset);
    }
}

static void handle_settle_by_id(struct call *c)
{
    slice_t topic;
    uint32_t partition = 0;
    uint64_t offset = 0;
    bool valid = c->argc >= ARGS_MIN && get_message_id(c->argv[ARG_ID], &topic, &partition, &offset);
    syn_assert(valid);
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_TOPIC);
    if (t == NULL || !call_has_partition(c, t, partition)) {
        return;
    }
    struct multi *m = multi_new(c, t, on_reply, reply_error);
    m->args[0] = partition;
    m->args[1] = offset;
    if (c->argv[ARG_GROUP].len > 0) {
        query_pending(m, c->argv[ARG_GROUP]);
    } else {
        struct queue_query q = {.kind = QQ_INFO, .topic = t->id};
        request_submit(c->n, multi_query(m, t->groups[partition], STEP_GROUPS, &q));
    }
    multi_begin(m);
}

const struct command queue_settle_by_id = {.name = "QUEUE.ACK",
                                           .flags = CMD_WRITE,
                                           .fn = handle_settle_by_id,
                                           .group = "queue",
                                           .names = {{.kind = NAME_STREAM, .first = 1}}};
