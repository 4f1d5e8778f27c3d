/* XREAD and XREADGROUP: from a place of the reader's own, or for a consumer group.
 *
 * XREAD with BLOCK first puts ids in the place of $, then looks at all keys, then has the leader of each key's group keep the question until there is
 * something; it is asked anew before a request's time is over. Nothing is made for who reads: of a name that no stream has, the group where one would be
 * keeps the question until one is. XREADGROUP with > is a claim like QUEUE.CONSUME's; with an id, and in transactions, the engine executes it
 * (keyspace/stream_read.c). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/keyspace/engine.h"
#include "nodes/legacy/streams/streams.h"
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/doors/queue_door.h"

#include <stdlib.h>

enum { STEP_LOOK = 0, STEP_WAIT = 1, STEP_SHIFT = 16 };
_Static_assert(LIMIT_XREAD_STREAMS <= 64, "kept_call.absent has a bit for each");

/* topic NULL: nothing had the name, which is this word, when the directory was asked. */
struct xread_key { struct topic_ref *topic; uint64_t topic_id; struct stream_id after; uint32_t word; };

bool stream_in_turn(struct call *c, enum stream_kind kind)
{
    if (c->transaction != NULL) {
        return true; /* it stands alone */
    }
    struct conn *conn = c->conn;
    if (c->deferred != NULL || conn->kind != DOOR_RESP) {
        return true;
    }
    if (queue_conn(conn)->stream_end > conn->first_slot && (kind == STREAM_ONE || kind != queue_conn(conn)->stream_kind)) {
        c->again = conn->alone = true;
        return false;
    }
    queue_conn(conn)->stream_kind = (uint8_t)kind;
    queue_conn(conn)->stream_end = c->slot + 1;
    return true;
}

struct topic_ref *call_stream(struct call *c, slice_t key, enum topic_want want)
{
    struct topic_ref *t = call_topic(c, key, want);
    if (t != NULL && t->config.partitions != 1) {
        call_error(c, "WRONGTYPE", "Operation against a key holding the wrong kind of value: topic '%.*s' has %u partitions; Streams commands "
                   "take one (QUEUE.* takes any)", (int)(t->name_len < 64 ? t->name_len : 64), t->name, t->config.partitions);
        return NULL;
    }
    return t;
}

static bool stream_last_id(slice_t reply, struct stream_id *last)
{
    struct reader r = reader_of(reply);
    reader_u8(&r);
    uint32_t partitions = reader_u32(&r);
    reader_take(&r, sizeof(uint32_t) + 9 * sizeof(uint64_t)); /* the fields of a QQ_INFO row before its last ID */
    *last = stream_id_read(&r);
    return partitions > 0 && r.ok;
}

/* The parsers that the handlers share with the command functions use only these fields. */
static struct command_context context_of(const struct call *c)
{
    return (struct command_context){.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
}

/* Leaves the reply to the command function if it can open all streams. As Redis does, it reports a missing group or a
 * wrong type before an invalid ID. */
static void refuse_id(struct call *c, const struct read_options *o)
{
    bool one_group = c->n->doors->use_engine;
    for (uint32_t i = 1; i < o->n_keys; i++) {
        one_group = one_group && queue_group_of(c->n, c->argv[o->keys_at + i]) == queue_group_of(c->n, c->argv[o->keys_at]);
    }
    if (one_group) {
        buf_clear(c->reply);
        engine_handle(c);
    }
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
        put_null_array(reply, c != NULL ? c->proto : 3);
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

/* Returns true if a reader that was blocked already has entries of stream `i`, which it named twice. Redis 7.0 lists
 * such a stream once. */
static bool is_repeated_after_wait(struct multi *m, uint32_t i)
{
    for (uint32_t k = 0; m->deferred->topic_gone && k < m->n_order; k++) {
        if (keys_of(m)[m->order[k].key].topic == keys_of(m)[i].topic) {
            return true;
        }
    }
    return false;
}

static void take_xread(struct multi *m, uint32_t part, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t i = part & 0xffff, step = part >> STEP_SHIFT;
    m->args[0]--;
    uint8_t code = reader_u8(&r);
    uint32_t n = reader_u32(&r);
    if (code == QUEUE_NO_TOPIC) {
        m->deferred->topic_gone |= step == STEP_WAIT;
        read_anew(m);
    } else if (code == QUEUE_DONE && n > 0 && !is_repeated_after_wait(m, i)) {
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
struct stream_end { struct topic_ref *topic; uint64_t topic_id; uint32_t word; bool row_is_new, no_key; char id[44]; };

static struct stream_end *end_of(struct multi *m, uint32_t i)
{
    return &((struct stream_end *)(void *)m->name.ptr)[i];
}

static void ask_end(struct multi *m, uint32_t i)
{
    struct stream_end *e = end_of(m, i);
    struct queue_query q = {.kind = QQ_TOPIC, .name = topic_name(e->topic)};
    e->topic_id = e->topic->state == TOPIC_KNOWN ? e->topic->id : 0;
    uint32_t group = topics_group(m->n);
    if (e->topic_id != 0) {
        q = (struct queue_query){.kind = QQ_INFO, .topic = e->topic_id};
        group = e->topic->groups[0];
    } else if (!e->no_key) { /* The key's own group is asked before the directory. */
        q.kind = QQ_STREAM;
        group = queue_group_of(m->n, q.name);
    }
    request_submit(m->n, multi_query(m, group, i, &q));
}

static void take_end(struct multi *m, uint32_t i, slice_t reply)
{
    struct stream_end *e = end_of(m, i);
    struct stream_id last = {0, 0};
    if (e->topic_id == 0 && !e->no_key && reply.ptr[0] == TOPIC_UNKNOWN) {
        e->no_key = true;
        ask_end(m, i);
        return;
    }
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
            struct stream_end e = {.topic = topic_named(c->n, c->argv[o->keys_at + i]), .word = word, .no_key = !c->n->doors->use_engine};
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
        struct command_context args = context_of(c);
        bool end;
        if (!stream_read_id(&args, o, i, &keys[i].after, &end)) {
            refuse_id(c, o);
            return false;
        }
        if (!arg_name(c, c->argv[o->keys_at + i], "the topic", LIMIT_KEY_BYTES)) {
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

void handle_xread(struct call *c)
{
    if (c->transaction != NULL) {
        engine_handle(c);
        return;
    }
    if (!stream_in_turn(c, STREAM_READS)) {
        return;
    }
    struct read_options o;
    struct xread_key keys[LIMIT_XREAD_STREAMS];
    bool ends;
    uint32_t n = 0;
    struct command_context args = context_of(c);
    if (!stream_read_options(&args, false, &o)) {
        return;
    }
    if (o.n_keys > LIMIT_XREAD_STREAMS) {
        call_error(c, "LIMIT", "XREAD takes at most %d streams", LIMIT_XREAD_STREAMS);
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
        put_null_array(c->reply, c->conn->proto);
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

void handle_xreadgroup(struct call *c)
{
    if (c->transaction != NULL) {
        engine_handle(c);
        return;
    }
    if (!stream_in_turn(c, STREAM_ONE)) {
        return;
    }
    if (multi_read_is_late(c)) {
        put_null_array(c->reply, c->conn->proto);
        return;
    }
    struct read_options o;
    struct stream_id after = {0};
    bool fresh = false;
    struct command_context args = context_of(c);
    if (!stream_read_options(&args, true, &o)) {
        return;
    }
    for (uint32_t i = 0; i < o.n_keys; i++) {
        if (!stream_read_id(&args, &o, i, &after, &fresh)) {
            refuse_id(c, &o);
            return;
        }
    }
    if (o.n_keys > LIMIT_XREAD_STREAMS) {
        call_error(c, "LIMIT", "XREADGROUP takes at most %d streams", LIMIT_XREAD_STREAMS);
        return;
    }
    if (o.n_keys > 1) {
        multi_read_begin(c, &o);
        return;
    }
    if (!fresh && c->n->doors->use_engine) {
        engine_handle(c);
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
        legacy_read_history(c, t, &o, after);
        return;
    }
    struct consume_options co = {.count = o.count, .block = o.block, .block_ms = o.block_ms, .no_ack = o.no_ack, .view = VIEW_STREAM};
    struct local_member *m = t->config.stream ? local_member_of_stream(c->n, t, o.group, o.consumer) : local_member_get(c->n, t, o.group, o.consumer);
    consume_begin(c, m, &co);
}
