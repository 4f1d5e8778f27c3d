/* XREAD and XREADGROUP: from a place of the reader's own, or for a consumer group.
 *
 * The engine executes XREAD (replicated/commands/streams/stream_read.c), and xread.c completes what it hands back. XREADGROUP with > is a claim like
 * QUEUE.CONSUME's, unless cmd_stream_route.c passes it to the engine. */
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/replicated/commands/handlers.h"
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/doors/queue_door.h"

enum { REQUEST_BYTES = 1024, NAME_COPIES = 4 };

/* Several XREADs of a connection may be in progress together, because none of them changes anything. */
enum stream_kind { STREAM_ONE, STREAM_READS };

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
    if (c->deferred == NULL && stream_read_memory(o) > free_client_memory(c->n)) {
        call_error(c, "LIMIT", "CLIENT_MEMORY has no room to read %u streams at once: nothing was done, read fewer", o->n_keys);
        return false;
    }
    return true;
}

/* Returns false if the command must wait until the earlier ones of its pipeline are answered. */
static bool stream_in_turn(struct call *c, enum stream_kind kind)
{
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

/* Returns NULL if the call was deferred or answered, or if there is no such stream, which sets c->missing. */
static struct topic_ref *call_stream(struct call *c, slice_t key)
{
    struct topic_ref *t = call_topic(c, key, WANT_IF_THERE);
    if (t != NULL && t->config.partitions != 1) {
        call_error(c, "WRONGTYPE", "Operation against a key holding the wrong kind of value: topic '%.*s' has %u partitions; Streams commands "
                   "take one (QUEUE.* takes any)", (int)(t->name_len < 64 ? t->name_len : 64), t->name, t->config.partitions);
        return NULL;
    }
    return t;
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
    bool one_group = true;
    for (uint32_t i = 1; i < o->n_keys; i++) {
        one_group = one_group && node_stream_group(c->n, c->argv[o->keys_at + i]) == node_stream_group(c->n, c->argv[o->keys_at]);
    }
    if (one_group) {
        buf_clear(c->reply);
        engine_handle(c);
    }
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
    o.knows_last = true;
    if (o.block && c->deferred == NULL) {
        blocked_set_keys(c, &c->argv[o.keys_at], o.n_keys, false);
    }
    for (uint32_t i = 0; i < o.n_keys; i++) {
        struct stream_id after;
        bool only_new;
        if (!stream_read_id(&args, &o, i, &after, &only_new)) {
            refuse_id(c, &o);
            return;
        }
        if (!arg_topic(c, c->argv[o.keys_at + i], WANT_IF_THERE)) {
            return;
        }
    }
    xread_begin(c, &o, c->handed_back != NULL ? buf_slice(c->handed_back) : SLICE_NONE);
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
    o.knows_last = true;
    if (o.block && c->deferred == NULL) {
        blocked_set_keys(c, &c->argv[o.keys_at], o.n_keys, true);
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
    if (!fresh) {
        engine_handle(c);
        return;
    }
    slice_t key = c->argv[o.keys_at];
    struct topic_ref *t = call_stream(c, key);
    if (t == NULL) {
        if (c->missing) {
            call_error(c, "NOGROUP", "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option", (int)key.len,
                       (const char *)key.ptr, (int)o.group.len, (const char *)o.group.ptr);
        }
        return;
    }
    if (!t->config.stream && !(arg_name(c, o.group, "the group", LIMIT_CONSUMER_BYTES) && arg_name(c, o.consumer, "the consumer", LIMIT_CONSUMER_BYTES))) {
        return; /* The consumers of a queue topic join the topic directory. */
    }
    struct consume_options co = {.count = o.count, .block = o.block, .block_ms = o.block_ms, .no_ack = o.no_ack, .view = VIEW_STREAM};
    /* Entries that do not fit into the reply cannot be given back with NOACK, so such a claim always bounds its size. */
    if (t->config.stream || o.no_ack) {
        co.max_bytes = multi_read_share(c);
    }
    struct local_member *m = t->config.stream ? local_member_of_stream(c->n, t, o.group, o.consumer) : local_member_get(c->n, t, o.group, o.consumer, false);
    if (!t->config.stream) { /* No leader reports these claims. */
        blocked_confirm(c->n, c->conn->id, c->slot);
    }
    consume_begin(c, m, &co);
}
