/* XREAD and XREADGROUP: from a place of the reader's own, or for a consumer group.
 *
 * XREAD with BLOCK first puts ids in the place of $, then looks at all keys, then has the leader of each key's group keep the question until there is
 * something; it is asked anew before a request's time is over. Nothing is made for who reads: of a name that no stream has, the group where one would be
 * keeps the question until one is. XREADGROUP with > is a claim like QUEUE.CONSUME's. cmd_stream_route.c decides which reads the engine executes
 * instead (keyspace/commands/streams/stream_read.c). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/stats/blocked_status.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/keyspace/engine/engine.h"
#include "nodes/keyspace/routing/handlers.h"
#include "nodes/legacy_handlers.h"
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/reply_rows.h"

#include <stdlib.h>

/* STEP_WATCH waits like STEP_WAIT, but its reply has no entries. It is used when too many streams could reply at once. */
enum { STEP_LOOK = 0, STEP_WAIT = 1, STEP_WATCH = 2, STEP_SHIFT = 30 };
enum { REQUEST_BYTES = 1024, NAME_COPIES = 4 };

struct xread_key {
    struct topic_ref *topic; /* NULL: nothing had the name, which is argv[word], when the directory was asked */
    uint64_t topic_id;
    struct stream_id after;
    uint32_t word;
    uint32_t found;          /* the number of its entries that have arrived */
    bool only_last;          /* Its ID is "+". */
};

/* The state of an XREAD, in multi.name. Each page of entries is a row, whose key orders it by stream and arrival. */
struct xread {
    uint32_t n_keys, asked;  /* `asked` counts the keys of the first round that have been requested. */
    uint32_t in_flight;
    bool blocks, woken;      /* `woken` is set once a STEP_WATCH of this round has led to a read. */
    bool full;               /* a page was left out for lack of room */
    uint64_t until_ms, budget, request_bytes;
    struct xread_key keys[];
};

static uint64_t free_client_memory(const struct node *n)
{
    uint64_t bound = n->opt.client_memory_bytes, used = client_memory_used(n);
    return bound == 0 ? UINT64_MAX : bound > used ? bound - used : 0;
}

uint32_t stream_read_budget(const struct node *n)
{
    uint64_t half = free_client_memory(n) / 2;
    return half > LIMIT_UNIT_BYTES ? LIMIT_UNIT_BYTES : half > FILL_BYTES_MAX ? (uint32_t)half : FILL_BYTES_MAX;
}

uint64_t stream_read_memory(const struct read_options *o)
{
    return o->n_keys > STREAMS_IN_FLIGHT ? o->n_keys * (REQUEST_BYTES + NAME_COPIES * (o->group.len + o->consumer.len)) : 0;
}

static bool streams_fit(struct call *c, const struct read_options *o)
{
    if (o->n_keys > doors_limits(c->n)->read_streams) {
        call_error(c, "LIMIT", "%s takes at most %u streams", c->cmd->name, doors_limits(c->n)->read_streams);
        return false;
    }
    if (c->deferred == NULL && stream_read_memory(o) > free_client_memory(c->n)) {
        call_error(c, "LIMIT", "CLIENT_MEMORY has no room to read %u streams at once: nothing was done, read fewer", o->n_keys);
        return false;
    }
    return true;
}

bool stream_in_turn(struct call *c, enum stream_kind kind)
{
    if (c->transaction != NULL) {
        return true; /* it stands alone */
    }
    struct conn *conn = c->conn;
    if (c->deferred != NULL || c->handed_back || conn->kind != DOOR_RESP) {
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
    struct partition_row row = {0};
    bool found = reader_u32(&r) > 0 && partition_row_get(&r, &row);
    *last = row.info.last_id;
    return found;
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

static struct xread *xread_of(struct multi *m)
{
    return (struct xread *)(void *)m->name.ptr;
}

static struct xread_key *keys_of(struct multi *m)
{
    return xread_of(m)->keys;
}

static void ask_key(struct multi *m, uint32_t i, uint32_t step)
{
    struct xread_key *k = &keys_of(m)[i];
    slice_t name = k->topic == NULL ? m->deferred->call.argv[k->word] : SLICE_NONE;
    struct queue_query q = {.kind = QQ_RANGE, .topic = k->topic_id, .name = name, .by_id = true, .first = k->after,
                            .last = {UINT64_MAX, UINT64_MAX}, .count = step == STEP_WATCH ? 0 : k->only_last ? 1 : m->want - k->found, .reverse = k->only_last};
    if (++q.first.seq == 0 && ++q.first.ms == 0) {
        q.last = (struct stream_id){0}; /* nothing is behind the greatest id */
    }
    if (step != STEP_LOOK && k->found == 0) {
        uint64_t left = xread_of(m)->until_ms > m->n->now_ms ? xread_of(m)->until_ms - m->n->now_ms : 1, most = m->n->opt.request_timeout_ms / 2;
        q.wait_ms = (uint32_t)(left < most ? left : most);
    }
    xread_of(m)->in_flight++;
    struct request *r = multi_query(m, k->topic == NULL ? queue_group_of(m->n, name) : k->topic->groups[0], i | step << STEP_SHIFT, &q);
    r->wait_ms = 2 * (uint64_t)q.wait_ms; /* If the read is resent after an outage, the leader waits for q.wait_ms again. */
    request_submit(m->n, r);
}

/* Adds a page of a stream's entries to the reply, if it has room. Returns true if the next page should be read. */
static bool take_page(struct multi *m, uint32_t i, slice_t page)
{
    struct xread *x = xread_of(m);
    struct xread_key *k = &x->keys[i];
    struct reader r = reader_of(page);
    struct queue_message msg;
    if (m->rows > 0 && m->out.len + page.len > x->budget) {
        x->full = true;
        return false;
    }
    reader_u8(&r);
    m->rows += k->found == 0;
    multi_row_begin(m, (uint64_t)i << 32 | k->found);
    for (uint32_t n = reader_u32(&r); n > 0 && reply_get_message(&r, &msg); n--) {
        put_stream_entry(&m->out, &msg);
        k->after = msg.id;
        k->found++;
    }
    multi_row_end(m);
    x->full |= m->out.len >= FILL_BYTES_MAX && !gather_hold(m->n, &m->g, m->g.conn, x->request_bytes + m->out.len);
    return page.len >= FILL_BYTES_MAX && k->found < m->want && !k->only_last && !x->full && doors_limits(m->n)->runs_to_end;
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
    multi_sort_rows(m);
    for (uint32_t i = 0; i < m->n_order; i++) {
        const struct xread_key *k = &keys_of(m)[m->order[i].key >> 32];
        if ((uint32_t)m->order[i].key == 0) {
            put_streams_key(reply, c != NULL ? c->proto : 3, topic_name(k->topic));
            resp_array(reply, k->found);
        }
        buf_append(reply, m->out.ptr + m->order[i].off, m->order[i].len);
    }
    buf_fini(&m->out);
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
    if (m == NULL || m->end != end_xread || m->again || !xread_of(m)->blocks) {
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
    if (m->rows > 0 || !xread_of(m)->blocks || !gather_is_wanted(m->n, &m->g) || m->n->now_ms >= xread_of(m)->until_ms) {
        return;
    }
    blocked_status_confirm(m->n, m->g.conn, m->g.slot); /* All IDs are fixed, so it cannot miss a later entry. */
    xread_of(m)->woken = false;
    for (uint32_t i = 0; i < xread_of(m)->n_keys && !m->g.over; i++) {
        ask_key(m, i, xread_of(m)->n_keys > STREAMS_IN_FLIGHT ? STEP_WATCH : STEP_WAIT);
    }
}

/* The group of a key does not know its topic: deleted, or so new that it was not told yet; or it has one by now where there was none. Other keys' questions are
 * not waited for. */
static void read_anew(struct multi *m)
{
    struct deferred_call *kept = m->deferred;
    bool was_new = m->row_is_new, waits = xread_of(m)->blocks && !(was_new && m->n->now_ms >= xread_of(m)->until_ms);
    for (uint32_t i = 0; i < xread_of(m)->n_keys; i++) { /* the next time all rows are new */
        if (keys_of(m)[i].topic != NULL) {
            topic_invalidate(keys_of(m)[i].topic, keys_of(m)[i].topic_id);
        }
    }
    if (was_new && !waits) {
        return; /* there is nothing yet */
    }
    m->deferred = NULL;
    gather_hold(m->n, &m->g, m->g.conn, 0);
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
    for (uint32_t k = 0; m->deferred->topic_gone && keys_of(m)[i].found == 0 && k < m->n_order && k < STREAMS_IN_FLIGHT; k++) {
        if (keys_of(m)[m->order[k].key >> 32].topic == keys_of(m)[i].topic) {
            return true;
        }
    }
    return false;
}

/* Requests further streams of the first round. */
static void ask_more(struct multi *m)
{
    struct xread *x = xread_of(m);
    while (x->asked < x->n_keys && x->in_flight < STREAMS_IN_FLIGHT && !x->full && gather_is_wanted(m->n, &m->g)) {
        ask_key(m, x->asked++, STEP_LOOK);
    }
}

static void take_xread(struct multi *m, uint32_t part, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t i = part % (1u << STEP_SHIFT), step = part >> STEP_SHIFT;
    xread_of(m)->in_flight--;
    uint8_t code = reader_u8(&r);
    uint32_t n = reader_u32(&r);
    if (code == QUEUE_NO_TOPIC) {
        m->deferred->topic_gone |= step != STEP_LOOK;
        read_anew(m);
    } else if (step == STEP_WATCH) {
        if (n > 0 && !xread_of(m)->woken) {
            xread_of(m)->woken = true;
            ask_key(m, i, STEP_WAIT);
            return;
        }
    } else if (code == QUEUE_DONE && n > 0 && !is_repeated_after_wait(m, i) && take_page(m, i, reply)) {
        ask_key(m, i, step);
        return;
    } else if (step == STEP_WAIT && keys_of(m)[i].found > 0) {
        reply_now(m);
    }
    ask_more(m);
    if (xread_of(m)->in_flight == 0) {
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
        /* Naming any consumer group keeps all the others out of the reply. */
        q = (struct queue_query){.kind = QQ_INFO, .topic = e->topic_id, .name = SLICE_LIT("$")};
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
    if (e->topic_id == 0 && !e->no_key && !e->topic->only_stream && reply.ptr[0] == TOPIC_UNKNOWN) {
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
    struct multi *m = multi_new(c, call_topic_named(c, c->argv[o->keys_at]), take_end, end_xread);
    uint32_t n = 0;
    m->sees_missing = m->again = true;
    for (uint32_t i = 0; i < o->n_keys; i++) {
        uint32_t word = o->keys_at + o->n_keys + i;
        if (slice_eq(c->argv[word], SLICE_LIT("$"))) {
            struct stream_end e = {.topic = call_topic_named(c, c->argv[o->keys_at + i]), .word = word, .no_key = !c->n->doors->use_engine};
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
        if (!arg_topic(c, c->argv[o->keys_at + i], WANT_IF_THERE)) {
            return false;
        }
        keys[i].only_last = stream_reads_last(&args, o, i);
        *ends |= end;
    }
    return true;
}

static bool is_absent(const struct call *c, uint32_t i)
{
    return c->deferred != NULL && i < c->deferred->absent.len && c->deferred->absent.ptr[i];
}

/* The stream that this word names, the i-th of the command; *t stays NULL where there is none. False: put off, or answered. */
static bool xread_topic(struct call *c, uint32_t word, uint32_t i, bool waits, struct topic_ref **t)
{
    bool makes = waits && c->n->cluster_version < FEATURE_AWAIT_STREAM;
    if (is_absent(c, i)) {
        return true;
    }
    c->missing = false;
    *t = call_stream(c, c->argv[word], makes ? WANT_OR_CREATE_STREAM : WANT_IF_THERE);
    if (*t == NULL && waits && !makes && slice_eq(buf_slice(c->reply), SLICE_LIT("-" IS_STRING "\r\n")) && !conn_slot(c->conn, c->slot)->lacks_place) {
        buf_clear(c->reply); /* A reader that has blocked keeps waiting while its key has another type. */
        c->missing = true;
    }
    if (*t == NULL && c->missing) {
        while (c->deferred->absent.len <= i) { /* what is missing was asked for, so this is no first run */
            buf_put_u8(&c->deferred->absent, 0);
        }
        c->deferred->absent.ptr[i] = 1;
    }
    return *t != NULL || c->missing;
}

/* Looks up all unknown names at once, and waits for the last. Waiting for each in turn would run the command once for
 * each name. Returns false as xread_topic does. */
static bool look_up_together(struct call *c, const struct read_options *o)
{
    struct topic_ref *t = NULL;
    uint32_t last = o->n_keys;
    bool ok = true;
    for (uint32_t i = 0; ok && i < o->n_keys; i++) {
        if (!is_absent(c, i) && call_topic_prefetch(c, c->argv[o->keys_at + i])) {
            last = i;
        } else {
            ok = xread_topic(c, o->keys_at + i, i, o->block, &t);
        }
    }
    if (ok && last < o->n_keys) {
        return xread_topic(c, o->keys_at + last, last, o->block, &t);
    }
    topics_release_txn(c->n, c->conn);
    return ok;
}

/* Fills in the streams to read. Returns false if the command has been answered or put off. */
static bool find_streams(struct call *c, const struct read_options *o, struct xread *x)
{
    bool ends;
    if (!xread_ids(c, o, x->keys, &ends)) {
        return false;
    }
    if (ends && o->block) {
        read_from_ends(c, o);
        return false;
    }
    if (o->n_keys > STREAMS_IN_FLIGHT && !look_up_together(c, o)) {
        return false;
    }
    for (uint32_t i = 0; i < o->n_keys; i++) {
        struct topic_ref *t = NULL;
        if (!xread_topic(c, o->keys_at + i, i, o->block, &t)) {
            return false;
        }
        if (t != NULL || o->block) {
            x->keys[x->n_keys++] = (struct xread_key){.topic = t, .topic_id = t != NULL ? t->id : 0, .after = x->keys[i].after, .word = o->keys_at + i, .only_last = x->keys[i].only_last};
        }
    }
    if (x->n_keys == 0) {
        put_null_array(c->reply, c->conn->proto);
    }
    return x->n_keys > 0;
}

void handle_xread(struct call *c)
{
    if (stream_read_route(c, false)) {
        return;
    }
    struct read_options o;
    struct command_context args = context_of(c);
    if (!stream_in_turn(c, STREAM_READS) || !stream_read_options(&args, doors_limits(c->n), false, &o) || !streams_fit(c, &o)) {
        return;
    }
    o.knows_last = c->n->cluster_version >= FEATURE_REDIS_7_4;
    if (o.block && c->deferred == NULL) {
        blocked_status_begin(c, &c->argv[o.keys_at], o.n_keys, false);
    }
    struct buf state = {0};
    struct xread *x = (struct xread *)(void *)buf_reserve(&state, sizeof *x + o.n_keys * sizeof x->keys[0]);
    *x = (struct xread){.blocks = o.block, .budget = stream_read_budget(c->n), .request_bytes = stream_read_memory(&o)};
    if (!find_streams(c, &o, x)) {
        buf_fini(&state);
        return;
    }
    struct multi *m = multi_new(c, NULL, take_xread, end_xread);
    m->deferred = deferred_call_new(c);
    m->sees_missing = true;
    m->want = o.count;
    m->name = state;
    x->until_ms = !o.block ? 0 : o.block_ms > 0 ? m->g.began_ms + o.block_ms : UINT64_MAX;
    for (uint32_t i = 0; i < x->n_keys; i++) {
        if (x->keys[i].topic != NULL) {
            multi_hold(m, x->keys[i].topic);
        }
    }
    if (x->request_bytes > 0) {
        gather_hold(c->n, &m->g, m->g.conn, x->request_bytes);
    }
    ask_more(m);
    multi_begin(m);
}

void handle_xreadgroup(struct call *c)
{
    if (stream_read_route(c, true)) {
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
    if (!stream_read_options(&args, doors_limits(c->n), true, &o)) {
        return;
    }
    o.knows_last = c->n->cluster_version >= FEATURE_REDIS_7_4;
    if (o.block && c->deferred == NULL) {
        blocked_status_begin(c, &c->argv[o.keys_at], o.n_keys, true);
    }
    for (uint32_t i = 0; i < o.n_keys; i++) {
        if (!stream_read_id(&args, &o, i, &after, &fresh)) {
            refuse_id(c, &o);
            return;
        }
    }
    if (!streams_fit(c, &o)) {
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
        c->n->legacy->read_history(c, t, &o, after);
        return;
    }
    if (!t->config.stream && !(arg_name(c, o.group, "the group", LIMIT_CONSUMER_BYTES) && arg_name(c, o.consumer, "the consumer", LIMIT_CONSUMER_BYTES))) {
        return; /* The consumers of a queue topic join the topic directory. */
    }
    struct consume_options co = {.count = o.count, .block = o.block, .block_ms = o.block_ms, .no_ack = o.no_ack, .view = VIEW_STREAM};
    /* Entries that do not fit into the reply cannot be given back with NOACK, so such a claim always bounds its size. */
    if (c->n->cluster_version >= FEATURE_LONG_COMMANDS && (t->config.stream || o.no_ack)) {
        co.max_bytes = multi_read_share(c);
    }
    struct local_member *m = t->config.stream ? local_member_of_stream(c->n, t, o.group, o.consumer) : local_member_get(c->n, t, o.group, o.consumer, false);
    if (!t->config.stream || c->n->cluster_version < FEATURE_REDIS_7_4) { /* No leader reports these claims. */
        blocked_status_confirm(c->n, c->conn->id, c->slot);
    }
    consume_begin(c, m, &co);
}
