/* XREAD and XREADGROUP: from a place of the reader's own, or for a consumer group.
 *
 * XREAD with BLOCK first puts ids in the place of $, then looks at all keys, then has the leader of each key's group keep the question until there is
 * something; it is asked anew before a request's time is over. Nothing is made for who reads: of a name that no stream has, the group where one would be
 * keeps the question until one is. XREADGROUP with > is a claim like QUEUE.CONSUME's; with an id it is the consumer's own pending messages. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/doors/queue_door.h"

#include <stdlib.h>

enum { STEP_LOOK = 0, STEP_WAIT = 1, STEP_SHIFT = 16, XREAD_KEYS_MAX = 64, XREAD_COUNT = 1000, FILLED_BYTES = 2 * 1024 * 1024 };
_Static_assert(XREAD_KEYS_MAX <= 64, "kept_call.absent has a bit for each");

/* topic NULL: nothing had the name, which is this word, when the directory was asked. */
struct xread_key { struct topic_ref *topic; uint64_t topic_id; struct stream_id after; uint32_t word; };

static bool read_block(struct call *c, slice_t s, struct read_options *o)
{
    int64_t ms;
    if (!arg_stream_int(c, s, "timeout is not an integer or out of range", &ms)) {
        return false;
    }
    if (ms < 0) {
        call_error(c, "ERR", "timeout is negative");
        return false;
    }
    o->block = true;
    o->block_ms = ms < LIMIT_TTL_MS ? (uint64_t)ms : LIMIT_TTL_MS;
    return true;
}

/* One option at *i; false: an error was told, or (no error) there is none that is known. */
static bool read_option(struct call *c, uint32_t *i, bool group, struct read_options *o)
{
    slice_t word = c->argv[*i];
    bool value = *i + 1 < c->argc, names = slice_ieq(word, "GROUP") && *i + 2 < c->argc;
    if (slice_ieq(word, "COUNT") && value) {
        int64_t v;
        if (!arg_stream_int(c, c->argv[*i + 1], NULL, &v)) {
            return false;
        }
        o->count = v <= 0 || v > LIMIT_CLAIM_MESSAGES ? LIMIT_CLAIM_MESSAGES : (uint32_t)v;
        *i += 2;
    } else if (slice_ieq(word, "BLOCK") && value) {
        if (!read_block(c, c->argv[*i + 1], o)) {
            return false;
        }
        *i += 2;
    } else if (!group && (names || slice_ieq(word, "NOACK"))) {
        call_error(c, "ERR", "The %s option is only supported by XREADGROUP. You called XREAD instead.", names ? "GROUP" : "NOACK");
        return false;
    } else if (slice_ieq(word, "NOACK")) {
        o->no_ack = true;
        *i += 1;
    } else if (names) {
        o->group = c->argv[*i + 1];
        o->consumer = c->argv[*i + 2];
        *i += 3;
    } else {
        call_error(c, "ERR", "syntax error");
        return false;
    }
    return true;
}

static bool read_options(struct call *c, bool group, struct read_options *o)
{
    *o = (struct read_options){.count = XREAD_COUNT};
    for (uint32_t i = 1; o->keys_at == 0 && i < c->argc;) {
        if (slice_ieq(c->argv[i], "STREAMS") && i + 1 < c->argc) {
            o->keys_at = i + 1;
        } else if (!read_option(c, &i, group, o)) {
            return false;
        }
    }
    uint32_t rest = o->keys_at > 0 ? c->argc - o->keys_at : 0;
    if (rest % 2 != 0) {
        call_error(c, "ERR", "Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.",
                   group ? "xreadgroup" : "xread", group ? '>' : '$');
    } else if (rest == 0) {
        call_error(c, "ERR", "syntax error");
    }
    o->n_keys = rest / 2;
    return rest != 0 && rest % 2 == 0;
}

static struct xread_key *keys_of(struct multi *m)
{
    return (struct xread_key *)(void *)m->name.ptr;
}

static void ask_key(struct multi *m, uint32_t i, uint32_t step)
{
    struct xread_key *k = &keys_of(m)[i];
    slice_t name = k->topic == NULL ? m->deferred->call.argv[k->word] : SLICE_NONE;
    struct queue_query q = {.kind = QQ_RANGE, .topic = k->topic_id, .name = name, .by_id = true, .first = k->after,
                            .last = {UINT64_MAX, UINT64_MAX}, .count = m->want};
    if (++q.first.seq == 0 && ++q.first.ms == 0) {
        q.last = (struct stream_id){0}; /* nothing is behind the greatest id */
    }
    if (step == STEP_WAIT) {
        uint64_t left = m->args[2] > m->n->now_ms ? m->args[2] - m->n->now_ms : 1, most = m->n->opt.request_timeout_ms / 2;
        q.wait_ms = (uint32_t)(left < most ? left : most);
    }
    m->args[0]++;
    struct request *r = multi_query(m, k->topic == NULL ? queue_group_of(m->n, name) : k->topic->groups[0], i | step << STEP_SHIFT, &q);
    r->wait_ms = 2 * (uint64_t)q.wait_ms; /* If the read is resent after an outage, the leader waits for q.wait_ms again. */
    request_submit(m->n, r);
}

static void put_entries(struct multi *m, uint32_t i, struct reader *r, uint32_t n)
{
    struct conn *c = conn_find(m->n, m->g.conn);
    struct queue_message msg;
    multi_row_begin(m, i);
    put_streams_key(&m->out, c != NULL ? c->proto : 3, topic_name(keys_of(m)[i].topic));
    resp_array(&m->out, n);
    for (uint32_t k = 0; k < n && reply_get_message(r, &msg); k++) {
        put_stream_entry(&m->out, &msg);
    }
    multi_row_end(m);
    m->rows++;
}

/* In the order in which the streams were named. */
static void end_xread(struct multi *m, struct buf *reply)
{
    const struct conn *c = conn_find(m->n, m->g.conn);
    if (m->rows == 0) {
        resp_null(reply);
        return;
    }
    put_streams_head(reply, c != NULL ? c->proto : 3, m->rows);
    for (uint32_t i = 0; i < m->args[3]; i++) {
        for (uint32_t k = 0; k < m->n_order; k++) {
            if (m->order[k].key == i) {
                buf_append(reply, m->out.ptr + m->order[k].off, m->order[k].len);
            }
        }
    }
}

/* Answered with what there is; questions that still wait are not waited for. */
static void reply_now(struct multi *m)
{
    struct buf reply = {0};
    end_xread(m, &reply);
    gather_reply(m->n, &m->g, buf_slice(&reply));
    buf_fini(&reply);
}

bool xread_unblock(struct node *n, const struct conn *c, uint64_t slot, enum unblock how)
{
    struct multi *m = multi_of(n, c, slot);
    if (m == NULL || m->end != end_xread || m->args[1] == 0) {
        return false;
    }
    if (how == UNBLOCK_ERROR) {
        gather_reply(n, &m->g, UNBLOCKED_REPLY);
    } else if (how == UNBLOCK_TIMEOUT) {
        reply_now(m);
    }
    return true;
}

/* All answers of a round are in and nothing was found. */
static void next_round(struct multi *m)
{
    if (m->rows > 0 || m->args[1] == 0 || !gather_is_wanted(m->n, &m->g) || m->n->now_ms >= m->args[2]) {
        return;
    }
    for (uint32_t i = 0; i < m->args[3]; i++) {
        ask_key(m, i, STEP_WAIT);
    }
}

/* The group of a key does not know its topic: deleted, or so new that it was not told yet; or it has one by now where there was none. Other keys' questions are
 * not waited for. */
static void read_anew(struct multi *m)
{
    struct deferred_call *kept = m->deferred;
    bool was_new = m->row_is_new, waits = m->args[1] && !(was_new && m->n->now_ms >= m->args[2]);
    for (uint32_t i = 0; i < m->args[3]; i++) { /* the next time all rows are new */
        if (keys_of(m)[i].topic != NULL) {
            topic_invalidate(keys_of(m)[i].topic, keys_of(m)[i].topic_id);
        }
    }
    if (was_new && !waits) {
        return; /* there is nothing yet */
    }
    m->deferred = NULL;
    gather_leave(&m->g);
    kept->row_is_new = true;
    if (was_new) {
        deferred_call_retry_later(m->n, kept);
    } else {
        deferred_call_restart(m->n, kept);
    }
}

static void take_xread(struct multi *m, uint32_t part, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t i = part & 0xffff, step = part >> STEP_SHIFT;
    m->args[0]--;
    uint8_t code = reader_u8(&r);
    uint32_t n = reader_u32(&r);
    if (code == QUEUE_NO_TOPIC) {
        read_anew(m);
    } else if (code == QUEUE_DONE && n > 0) {
        put_entries(m, i, &r, n);
        if (step == STEP_WAIT) {
            reply_now(m);
        }
    }
    if (m->args[0] == 0) {
        next_round(m);
    }
}

/* $ in the place of an id: behind what the stream has now. First the row of a topic that this node does not know, then its last id; what is not there
 * begins at 0-0. `name`: an end for each. */
struct stream_end { struct topic_ref *topic; uint64_t topic_id; uint32_t word; bool row_is_new; char id[44]; };

static struct stream_end *end_of(struct multi *m, uint32_t i)
{
    return &((struct stream_end *)(void *)m->name.ptr)[i];
}

static void ask_end(struct multi *m, uint32_t i)
{
    struct stream_end *e = end_of(m, i);
    struct queue_query q = {.kind = QQ_TOPIC, .name = topic_name(e->topic)};
    e->topic_id = e->topic->state == TOPIC_KNOWN ? e->topic->id : 0;
    if (e->topic_id != 0) {
        q = (struct queue_query){.kind = QQ_INFO, .topic = e->topic_id};
    }
    request_submit(m->n, multi_query(m, e->topic_id != 0 ? e->topic->groups[0] : topics_group(m->n), i, &q));
}

static void take_end(struct multi *m, uint32_t i, slice_t reply)
{
    struct stream_end *e = end_of(m, i);
    struct stream_id last = {0, 0};
    if (e->topic_id == 0) {
        e->row_is_new = true;
        if (topic_take_row(m->n, e->topic, reply) && e->topic->state == TOPIC_KNOWN) {
            ask_end(m, i);
            return;
        }
    } else if (!stream_last_id(reply, &last) && !e->row_is_new) {
        topic_invalidate(e->topic, e->topic_id);
        ask_end(m, i);
        return;
    }
    int len = snprintf(e->id, sizeof e->id, "%llu-%llu", (unsigned long long)last.ms, (unsigned long long)last.seq);
    m->deferred->call.argv[e->word] = slice_of(e->id, (size_t)len);
}

static void read_from_ends(struct call *c, const struct read_options *o)
{
    struct multi *m = multi_new(c, topic_named(c->n, c->argv[o->keys_at]), take_end, end_xread);
    uint32_t n = 0;
    m->sees_missing = m->again = true;
    for (uint32_t i = 0; i < o->n_keys; i++) {
        uint32_t word = o->keys_at + o->n_keys + i;
        if (slice_eq(c->argv[word], SLICE_LIT("$"))) {
            struct stream_end e = {.topic = topic_named(c->n, c->argv[o->keys_at + i]), .word = word};
            multi_hold(m, e.topic);
            buf_append(&m->name, &e, sizeof e);
            n++;
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        ask_end(m, i);
    }
    multi_begin(m);
}

/* False: answered. */
static bool xread_ids(struct call *c, const struct read_options *o, struct xread_key *keys, bool *ends)
{
    *ends = false;
    for (uint32_t i = 0; i < o->n_keys; i++) {
        slice_t id = c->argv[o->keys_at + o->n_keys + i];
        bool end = slice_eq(id, SLICE_LIT("$"));
        if (slice_eq(id, SLICE_LIT(">"))) {
            call_error(c, "ERR", "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
            return false;
        }
        keys[i].after = (struct stream_id){UINT64_MAX, UINT64_MAX};
        if ((!end && !arg_stream_id(c, id, 0, &keys[i].after)) || !arg_name(c, c->argv[o->keys_at + i], "the topic", LIMIT_KEY_BYTES)) {
            return false;
        }
        *ends |= end;
    }
    return true;
}

/* The stream that this word names, the i-th of the command; *t stays NULL where there is none. False: put off, or answered. */
static bool xread_topic(struct call *c, uint32_t word, uint32_t i, bool waits, struct topic_ref **t)
{
    bool makes = waits && c->n->cluster_version < FEATURE_AWAIT_STREAM;
    if (c->deferred != NULL && c->deferred->absent >> i & 1) {
        return true;
    }
    c->missing = false;
    *t = call_stream(c, c->argv[word], makes ? WANT_OR_CREATE_STREAM : WANT_IF_THERE);
    if (*t == NULL && c->missing) {
        c->deferred->absent |= 1ull << i; /* what is missing was asked for, so this is no first run */
    }
    return *t != NULL || c->missing;
}

static void handle_xread(struct call *c)
{
    if (!stream_in_turn(c, STREAM_READS)) {
        return;
    }
    struct read_options o;
    struct xread_key keys[XREAD_KEYS_MAX];
    bool ends;
    uint32_t n = 0;
    if (!read_options(c, false, &o)) {
        return;
    }
    if (o.n_keys > XREAD_KEYS_MAX) {
        call_error(c, "LIMIT", "XREAD takes at most %d streams", XREAD_KEYS_MAX);
        return;
    }
    if (!xread_ids(c, &o, keys, &ends)) {
        return;
    }
    if (ends && o.block) {
        read_from_ends(c, &o);
        return;
    }
    for (uint32_t i = 0; i < o.n_keys; i++) {
        struct topic_ref *t = NULL;
        if (!xread_topic(c, o.keys_at + i, i, o.block, &t)) {
            return;
        }
        if (t != NULL || o.block) {
            keys[n++] = (struct xread_key){.topic = t, .topic_id = t != NULL ? t->id : 0, .after = keys[i].after, .word = o.keys_at + i};
        }
    }
    if (n == 0) {
        resp_null(c->reply);
        return;
    }
    struct multi *m = multi_new(c, NULL, take_xread, end_xread);
    m->deferred = deferred_call_new(c);
    m->sees_missing = true;
    m->want = o.count;
    m->args[1] = o.block;
    m->args[2] = !o.block ? 0 : o.block_ms > 0 ? m->g.began_ms + o.block_ms : UINT64_MAX;
    m->args[3] = n;
    buf_append(&m->name, keys, n * sizeof keys[0]);
    for (uint32_t i = 0; i < n; i++) {
        if (keys[i].topic != NULL) {
            multi_hold(m, keys[i].topic);
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        ask_key(m, i, STEP_LOOK);
    }
    multi_begin(m);
}

/* XREADGROUP with an id: what the consumer has pending behind it. Step 0: a page of rows, until there are enough, 1: the messages, 2: what was
 * read is counted. `side`: the names; `name`: offset and id of each row. */
static void history_messages(struct multi *m, struct reader *r, uint32_t n, struct buf *shown)
{
    struct queue_message msg;
    size_t all = reader_left(r);
    for (uint32_t i = 0; i < n && reply_get_message(r, &msg); i++) {
        if (msg.flags == 255 && all - reader_left(r) >= FILLED_BYTES) {
            return; /* not deleted, but beyond what one answer holds: the reader goes on behind its last id */
        }
        if (msg.flags == 255) {
            const uint8_t *row = m->name.ptr + (size_t)i * 24;
            msg.id = (struct stream_id){le64_get(row + 8), le64_get(row + 16)};
        } else {
            buf_put_u64(shown, msg.offset);
        }
        put_stream_entry(&m->out, &msg);
        m->rows++;
    }
}

static void ask_history_messages(struct multi *m)
{
    struct buf offsets = {0};
    for (size_t at = 0; at < m->name.len; at += 24) {
        buf_put_u64(&offsets, le64_get(m->name.ptr + at));
    }
    struct queue_query q = {.kind = QQ_FETCH, .topic = m->topic->id, .count = (uint32_t)(offsets.len / 8), .ids = buf_slice(&offsets)};
    request_submit(m->n, multi_query(m, m->topic->groups[0], 1, &q));
    buf_fini(&offsets);
}

/* Each counts one delivery more, as in Redis; they are shown even when that cannot be written now. */
static void count_again(struct multi *m, slice_t group, slice_t consumer, slice_t offsets)
{
    if (offsets.len == 0 || !m->topic->config.stream || m->n->cluster_version < FEATURE_REDELIVERY) {
        return;
    }
    m->keep_errors = true;
    struct request *r = multi_op(m, m->topic->groups[0], QUEUE_OP_AGAIN, 2);
    queue_put_again(&r->payload, &(struct queue_again){.topic = m->topic->id, .group = group, .consumer = consumer,
                                                       .n = (uint32_t)(offsets.len / 8), .offsets = offsets});
    request_submit(m->n, r);
}

static void take_history(struct multi *m, uint32_t step, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint8_t code = reader_u8(&r);
    uint32_t n = reader_u32(&r);
    slice_t group = slice_of(m->side.ptr, m->args[2]), consumer = slice_of(m->side.ptr + group.len, m->side.len - group.len);
    if (step == 2) {
        return;
    }
    if (code == QUEUE_NO_GROUP) {
        fail_no_group(m, group, " in XREADGROUP with GROUP option");
        return;
    }
    if (step == 1) {
        struct buf shown = {0};
        history_messages(m, &r, n, &shown);
        count_again(m, group, consumer, buf_slice(&shown));
        buf_fini(&shown);
        return;
    }
    struct pending_row p = {0};
    struct stream_id after = {m->args[0], m->args[1]};
    for (uint32_t i = 0; i < n && m->name.len / 24 < m->want && get_pending_row(&r, &p); i++) {
        if (stream_id_less(after, p.id)) {
            buf_put_u64(&m->name, p.offset);
            buf_put_u64(&m->name, p.id.ms);
            buf_put_u64(&m->name, p.id.seq);
        }
    }
    if (n == PENDING_PAGE && m->name.len / 24 < m->want) {
        ask_pending(m, 0, group, consumer, p.offset + 1);
    } else if (m->name.len > 0) {
        ask_history_messages(m);
    }
}

static void end_history(struct multi *m, struct buf *reply)
{
    const struct conn *c = conn_find(m->n, m->g.conn);
    int proto = c != NULL ? c->proto : 3;
    put_streams_head(reply, proto, 1);
    put_streams_key(reply, proto, topic_name(m->topic));
    resp_array(reply, m->rows);
    buf_append_slice(reply, buf_slice(&m->out));
}

static void read_history(struct call *c, struct topic_ref *t, const struct read_options *o, struct stream_id after)
{
    struct multi *m = multi_new(c, t, take_history, end_history);
    m->want = o->count;
    m->args[0] = after.ms;
    m->args[1] = after.seq;
    m->args[2] = o->group.len;
    buf_append_slice(&m->side, o->group);
    buf_append_slice(&m->side, o->consumer);
    ask_pending(m, 0, o->group, o->consumer, 0);
    multi_begin(m);
}

/* Where a consumer reads a stream from: what is new, or what it has pending behind an id. False: answered. */
static bool group_id(struct call *c, slice_t id, bool *fresh, struct stream_id *after)
{
    *fresh = slice_eq(id, SLICE_LIT(">"));
    if (slice_eq(id, SLICE_LIT("$"))) {
        call_error(c, "ERR", "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a "
                   "proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.");
        return false;
    }
    return *fresh || arg_stream_id(c, id, 0, after);
}

static void handle_xreadgroup(struct call *c)
{
    if (!stream_in_turn(c, STREAM_ONE)) {
        return;
    }
    if (multi_read_is_late(c)) {
        resp_null(c->reply);
        return;
    }
    struct read_options o;
    struct stream_id after = {0};
    bool fresh = false;
    if (!read_options(c, true, &o)) {
        return;
    }
    if (o.group.len == 0 || !arg_name(c, o.group, "the group", LIMIT_CONSUMER_BYTES) ||
        !arg_name(c, o.consumer, "the consumer", LIMIT_CONSUMER_BYTES)) {
        if (o.group.len == 0) {
            call_error(c, "ERR", "Missing GROUP option for XREADGROUP");
        }
        return;
    }
    for (uint32_t i = 0; i < o.n_keys; i++) {
        if (!group_id(c, c->argv[o.keys_at + o.n_keys + i], &fresh, &after)) {
            return;
        }
    }
    if (o.n_keys > XREAD_KEYS_MAX) {
        call_error(c, "LIMIT", "XREADGROUP takes at most %d streams", XREAD_KEYS_MAX);
        return;
    }
    if (o.n_keys > 1) {
        multi_read_begin(c, &o);
        return;
    }
    slice_t key = c->argv[o.keys_at];
    struct topic_ref *t = call_stream(c, key, WANT_IF_THERE);
    if (t == NULL) {
        if (c->missing) {
            call_error(c, "NOGROUP", "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option", (int)key.len,
                       (const char *)key.ptr, (int)o.group.len, (const char *)o.group.ptr);
        }
        return;
    }
    if (!fresh) {
        read_history(c, t, &o, after);
        return;
    }
    struct consume_options co = {.count = o.count, .block = o.block, .block_ms = o.block_ms, .no_ack = o.no_ack, .view = VIEW_STREAM};
    struct local_member *m = t->config.stream ? local_member_of_stream(c->n, t, o.group, o.consumer) : local_member_get(c->n, t, o.group, o.consumer);
    consume_begin(c, m, &co);
}

static const struct command ROWS[] = {
    {"XREAD", -4, CMD_READ | CMD_BIG_REPLY | CMD_BLOCKING | CMD_METRIC(CONSUME), handle_xread, "stream", "Reads entries of streams behind given ids; may wait for them.",
     "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", "0.2.0", NAMES(0, 0, 0, {.kind = NAME_STREAM, .first = 1, .keyword = "STREAMS", .options = "COUNT BLOCK", .first_half = true, .reply_names = REPLY_NAMES_STREAMS})},
    {"XREADGROUP", -7, CMD_WRITE | CMD_BIG_REPLY | CMD_BLOCKING | CMD_METRIC(CONSUME), handle_xreadgroup, "stream", "Reads new or own pending entries for a consumer of a group.",
     "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]", "0.2.0", NAMES(0, 0, 0, {.kind = NAME_STREAM, .first = 1, .keyword = "STREAMS", .options = "GROUP GROUP COUNT BLOCK", .first_half = true, .reply_names = REPLY_NAMES_STREAMS})},
};
const struct command_table cmd_stream_read_rows = COMMAND_TABLE(ROWS);
