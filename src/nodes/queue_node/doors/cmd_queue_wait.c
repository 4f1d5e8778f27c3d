/* Implements QUEUE.DESCRIBE and QUEUE.WAIT, which send one QQ_DESCRIBE to each Raft group that has some of their
 * messages (docs/internals/outcomes.md, "Waiting"). A query waits for a limited time, and is then sent again. */
#include "communication/resp_fields.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/database.h"
#include "utils/mutant.h"

#include <stdlib.h>

/* A Raft group has this long after a command's timeout to confirm that nothing has ended. */
enum { LATE_ANSWER_MS = 1000 };

struct asked_message {
    struct message_name name; /* Its topic is 0 if there is none of that name. */
    uint32_t raft_group;
    uint32_t topic_at; /* the index of its topic's name in the command */
};

struct description_call {
    struct gather g;
    struct deferred_call *call;     /* an owned copy of the command */
    struct asked_message *messages; /* owned, and sorted by Raft group and then by name */
    uint32_t n_messages;
    slice_t group;
    bool waits, with_payload;
    bool is_ending;    /* A later QUEUE.WAIT has begun, so this one replies once each leader has looked. */
    uint32_t unplaced; /* the queries that no leader has answered or reported as waiting */
    uint64_t until_ms;
    uint32_t found;
    struct buf maps;
};

/* --- The reply */

static void put_optional(struct buf *b, const char *name, bool has_value, slice_t value)
{
    resp_bulk_str(b, name);
    has_value ? resp_bulk(b, value) : resp_null(b);
}

static void put_time(struct buf *b, const char *name, uint64_t wall_ms)
{
    resp_bulk_str(b, name);
    wall_ms > 0 ? resp_u64(b, wall_ms) : resp_null(b);
}

static void put_batch(struct buf *b, const struct description_row *row)
{
    resp_bulk_str(b, "batch");
    if (!row->has_batch) {
        resp_null(b);
        return;
    }
    resp_map(b, 4);
    resp_field_u64(b, "size", row->size);
    resp_field_u64(b, "published", row->published);
    resp_field_u64(b, "ended", row->ended);
    resp_field_u64(b, "failed", row->failed);
}

static void put_description(struct description_call *w, const struct asked_message *asked, struct description *d,
                            const struct queue_message *m)
{
    enum { MORE_FIELDS = 10 };
    struct buf *b = &w->maps;
    struct message parts = {0};
    bool has_message = m->flags != MESSAGE_GONE && !(m->flags & MESSAGE_FIELDS) && message_get(m->body, &parts);
    resp_map(b, STATE_FIELD_COUNT + MORE_FIELDS);
    put_state_fields(b, w->call->call.argv[asked->topic_at], asked->name.partition, &d->state, d->details.error);
    put_time(b, "published", parts.wall_ms);
    put_time(b, "started", d->details.started_ms);
    put_time(b, "ended", job_state_is_outcome(d->state.state) ? d->state.ms : 0);
    put_optional(b, "key", parts.has_key, parts.key);
    has_message ? put_headers(b, &parts) : put_optional(b, "headers", false, SLICE_NONE);
    put_optional(b, "payload", has_message && w->with_payload, parts.payload);
    put_optional(b, "result", d->details.has_result, d->details.result);
    put_optional(b, "result_type", d->details.result_type.len > 0, d->details.result_type);
    put_optional(b, "progress", d->details.progress.len > 0, d->details.progress);
    put_batch(b, &d->row);
    w->found++;
}

static void put_reply(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n;
    struct description_call *w = (struct description_call *)g;
    if (w->waits) {
        resp_array(reply, w->found);
    }
    buf_append_slice(reply, buf_slice(&w->maps));
}

static void reply_now(struct node *n, struct description_call *w)
{
    struct buf reply = {0};
    put_reply(n, &w->g, &reply);
    gather_reply(n, &w->g, w->found == 0 && w->g.error.len > 0 ? buf_slice(&w->g.error) : buf_slice(&reply));
    buf_fini(&reply);
}

/* --- Queries */

/* Counts a query whose leader has looked at its messages. The request's number is the index of its first message. */
static void on_waiting(struct node *n, struct request *r)
{
    struct description_call *w = (struct description_call *)(uintptr_t)r->arg;
    n->pending_work -= r->work; /* A request that only waits must not throttle the node's other clients. */
    r->work = 0;
    r->on_waiting = NULL;
    if (--w->unplaced == 0 && !w->g.over) {
        w->is_ending ? reply_now(n, w) : blocked_confirm(n, w->g.conn, w->g.slot);
    }
}

static uint32_t count_of_raft_group(const struct description_call *w, uint32_t first)
{
    uint32_t end = first;
    while (end < w->n_messages && w->messages[end].raft_group == w->messages[first].raft_group) {
        end++;
    }
    return end - first;
}

static void ask(struct node *n, struct description_call *w, uint32_t first, bool is_first_time)
{
    struct buf names = {0}, waiter = {0};
    uint64_t left_ms = max_u64(minus_or_zero(w->until_ms, n->now_ms), 1);
    struct queue_query q = {.kind = QQ_DESCRIBE,
                            .count = count_of_raft_group(w, first),
                            .omits_bodies = !w->with_payload,
                            .wait_ms = w->waits ? (uint32_t)min_u64(left_ms, n->opt.request_timeout_ms / 2) : 0};
    for (uint32_t i = 0; i < q.count; i++) {
        message_name_put(&names, &w->messages[first + i].name);
    }
    buf_put_u64(&waiter, n->origin);
    buf_put_u64(&waiter, w->g.conn);
    q.ids = buf_slice(&names);
    q.name = w->waits ? buf_slice(&waiter) : w->group;
    struct request *r = gather_ask(n, &w->g, w->messages[first].raft_group, first);
    uint64_t seq = r->seq;
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &q);
    r->wait_ms = 2 * (uint64_t)q.wait_ms; /* If the request is resent after an outage, the next leader waits again. */
    r->on_waiting = on_waiting;
    w->unplaced += !is_first_time;
    request_submit(n, r);
    if (w->waits && left_ms < n->opt.request_timeout_ms && (r = request_find(n, seq)) != NULL) {
        request_set_timeout(n, r, left_ms + LATE_ANSWER_MS);
    }
    buf_fini(&names);
    buf_fini(&waiter);
}

/* Runs the command again with new rows of its topics, one of which may have been deleted or created again. */
static void restart(struct node *n, struct description_call *w)
{
    struct deferred_call *again = w->call;
    for (uint32_t i = 0; i < w->n_messages; i++) {
        struct topic_ref *t = topic_by_id(n, w->messages[i].name.topic);
        if (t != NULL) {
            topic_invalidate(t, t->id);
        }
    }
    w->call = NULL;
    again->row_is_new = true;
    gather_leave(&w->g);
    blocked_set_owner(n, conn_find(n, w->g.conn), w->g.slot, NULL, NULL);
    deferred_call_restart(n, again);
}

static void on_result(struct node *n, struct gather *g, uint32_t first, slice_t result)
{
    struct description_call *w = (struct description_call *)g;
    struct reader r = reader_of(result);
    uint32_t count = count_of_raft_group(w, first);
    if (!gather_is_wanted(n, g)) {
        return;
    }
    for (uint32_t left = reply_head_get(&r).count; left > 0 && (w->waits || w->found == 0); left--) {
        struct description d;
        struct queue_message m;
        if (!description_row_get(&r, &d.row) || !state_row_get(&r, &d.state) || !job_details_get(&r, &d.details) ||
            !reply_get_message(&r, &m) || d.row.index >= count) {
            break;
        }
        if (d.state.state == JOB_UNKNOWN && !w->call->row_is_new) {
            restart(n, w);
            return;
        }
        put_description(w, &w->messages[first + d.row.index], &d, &m);
    }
    if (w->found > 0) {
        reply_now(n, w);
    } else if (!w->waits) {
        gather_fail(g, SLICE_LIT("-BUSY the leader has not described the message: retry\r\n"));
    } else if (w->is_ending && w->unplaced == 0) {
        reply_now(n, w);
    } else if (!w->is_ending && n->now_ms < w->until_ms && g->error.len == 0) {
        ask(n, w, first, false);
    }
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct description_call *w = owner;
    (void)c, (void)slot;
    w->is_ending = true;
    if (why == UNBLOCK_CLOSED) {
        gather_leave(&w->g);
    } else if (why >= UNBLOCK_ERROR) {
        gather_reply(n, &w->g, UNBLOCKED_REPLY);
    } else if (why != UNBLOCK_HALF_CLOSED || w->unplaced == 0) {
        reply_now(n, w);
    }
}

static void description_call_fini(struct gather *g)
{
    struct description_call *w = (struct description_call *)g;
    deferred_call_free(w->call);
    free(w->messages);
    buf_fini(&w->maps);
}

static const struct gather_kind DESCRIPTION_CALL = {.size = sizeof(struct description_call),
                                                    .take = on_result,
                                                    .end = put_reply,
                                                    .fini = description_call_fini,
                                                    .counted = true};

/* --- Commands */

static int by_raft_group(const void *a, const void *b)
{
    const struct asked_message *x = a, *y = b;
    return x->raft_group != y->raft_group ? (x->raft_group < y->raft_group ? -1 : 1)
                                          : message_name_compare(&x->name, &y->name);
}

/* Parses `count` pairs of a topic and a message ID from argv[first] on. Returns NULL if the call was refused, or was
 * put off until a topic is known. The caller frees the array.
 *
 * It stops after the messages of a missing topic, and lowers *count. A node does not remember that a topic is missing,
 * so looking for a second one would run the call again, which would look for the first. */
static struct asked_message *arg_messages(struct call *c, uint32_t first, uint32_t *count, enum topic_want want)
{
    struct asked_message *messages = xcalloc(*count, sizeof *messages);
    const struct topic_ref *t = NULL;
    for (uint32_t i = 0, at = first; i < *count; i++, at += 2) {
        struct asked_message *m = &messages[i];
        slice_t topic = c->argv[at], id = c->argv[at + 1], named;
        if (!get_message_id(id, &named, &m->name.partition, &m->name.offset) ||
            !(slice_eq(named, topic) || slice_eq(named, database_name(topic)))) {
            call_error(c, "ERR",
                       "'%.*s' is not a message ID of topic '%.*s': use the topic:partition:offset that QUEUE.PUBLISH "
                       "returned",
                       shown_length(id), (const char *)id.ptr, shown_length(topic), (const char *)topic.ptr);
        } else if (i > 0 && slice_eq(topic, c->argv[at - 2])) {
            m->topic_at = at;
        } else if (i > 0 && t == NULL) {
            *count = i;
            break;
        } else {
            c->missing = false;
            t = call_topic(c, topic, want);
            m->topic_at = t != NULL || c->missing ? at : 0;
        }
        if (m->topic_at == 0) {
            free(messages);
            return NULL;
        }
        m->name.topic = t != NULL ? t->id : 0;
        m->raft_group = t != NULL ? t->groups[m->name.partition % t->config.partitions] : 0;
    }
    qsort(messages, *count, sizeof *messages, by_raft_group);
    return messages;
}

static struct description_call *description_call_new(struct call *c, struct asked_message *take_messages,
                                                     uint32_t count)
{
    struct description_call *w = gather_new(c->n, &DESCRIPTION_CALL, c);
    w->call = deferred_call_new(c);
    w->messages = take_messages;
    w->n_messages = count;
    return w;
}

static void handle_queue_describe(struct call *c)
{
    uint32_t group_at = 0;
    bool with_payload = false, valid = true;
    slice_t group;
    for (uint32_t i = 3; valid && i < c->argc; i++) {
        if (slice_ieq(c->argv[i], "PAYLOAD")) {
            with_payload = true;
        } else if (slice_ieq(c->argv[i], "GROUP")) {
            valid = arg_group(c, i, &group);
            group_at = ++i;
        } else {
            valid = arg_unknown(c, c->argv[i]);
        }
    }
    struct asked_message *message = valid ? arg_messages(c, 1, &(uint32_t){1}, WANT_TOPIC) : NULL;
    if (message != NULL) {
        struct description_call *w = description_call_new(c, message, 1);
        w->group = group_at > 0 ? w->call->call.argv[group_at] : SLICE_NONE;
        w->with_payload = with_payload;
        ask(c->n, w, 0, false);
        gather_go(c->n, &w->g);
    }
}

static void handle_queue_wait(struct call *c)
{
    uint32_t count = (c->argc - 2) / 2;
    uint64_t timeout_ms;
    if (c->argc % 2 != 0) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
        return;
    }
    if (count > LIMIT_WAIT_IDS) {
        call_error(c, "LIMIT", "a command takes at most %d message IDs: use several connections", LIMIT_WAIT_IDS);
        return;
    }
    if (!arg_u64(c, c->argv[1], "the timeout", 0, LIMIT_TTL_MS, &timeout_ms)) {
        return;
    }
    call_may_block(c, BLOCKED_PLACING);
    if (!call_take_turn(c, false)) {
        return;
    }
    bool is_replaced = blocked_replace(c->n, c->conn, c->slot);
    struct asked_message *messages = arg_messages(c, 2, &count, WANT_IF_THERE);
    if (messages == NULL) {
        return;
    }
    struct description_call *w = description_call_new(c, messages, count);
    w->waits = true;
    w->is_ending = is_replaced;
    w->until_ms = timeout_ms > 0 ? w->g.began_ms + timeout_ms : UINT64_MAX;
    for (const struct asked_message *m = messages; m < messages + count && m->name.topic == 0; m++) {
        struct description d = {.state = {.offset = m->name.offset, .state = JOB_UNKNOWN}};
        put_description(w, m, &d, &(struct queue_message){.flags = MESSAGE_GONE});
    }
    for (uint32_t first = 0; w->found == 0 && first < count; first += count_of_raft_group(w, first)) {
        w->unplaced++;
    }
    blocked_set_owner(c->n, c->conn, c->slot, end_wait, w);
    for (uint32_t first = 0; w->found == 0 && !w->g.over && first < count; first += count_of_raft_group(w, first)) {
        ask(c->n, w, first, true);
    }
    gather_go(c->n, &w->g);
}

static const struct command ROWS[] = {
    {"QUEUE.DESCRIBE", -3, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(QUEUE_READ), handle_queue_describe, "queue",
     "Shows one message's state or outcome, with its headers, times, progress, last error and result.",
     "topic id [GROUP group] [PAYLOAD]", "0.11.0", FEATURE_OUTCOMES,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "id")},
    {"QUEUE.WAIT", -4, CMD_READ | CMD_BLOCKING | CMD_MANY_ARGS | CMD_METRIC(QUEUE_READ), handle_queue_wait, "queue",
     "Waits until some of the messages have ended or are dead letters, and describes those. A timeout of 0 waits for "
     "ever. A later QUEUE.WAIT on the same connection ends this one.",
     "milliseconds topic id [topic id ...]", "0.11.0", FEATURE_OUTCOMES,
     HIDDEN_NAMES(NAME_STREAM, 2, -1, 2, .reply_names = "id"), NULL, TRAIT_TAKES_TURN | TRAIT_REPLACES_EARLIER},
};
const struct command_table cmd_queue_wait_rows = COMMAND_TABLE(ROWS);
