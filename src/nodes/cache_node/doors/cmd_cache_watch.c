/* Implements WATCH. It queries the current state of each key and records it as a condition for the connection's next
 * transaction (nodes/doors/transactions/multi.h). */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/transactions/multi.h"

/* The keys are queried this many at a time, so that a long list does not flood the leader. */
enum { KEYS_AT_ONCE = 1024 };

struct watch {
    struct gather g;
    struct buf keys; /* each with a length prefix */
    size_t next;     /* the offset in `keys` of the first one that has not been queried */
};

static slice_t key_at(const struct watch *w, size_t offset)
{
    return slice_of(w->keys.ptr + offset + sizeof(uint32_t), le32_get(w->keys.ptr + offset));
}

/* Where streams are stored apart, a name is queried in its key group, and then in its stream group. The number of a
 * query is the offset of its key times QUERY_KINDS, plus its kind. */
enum query_kind { QUERY_KEY, QUERY_STREAM, QUERY_HIDDEN_STREAM, QUERY_KINDS };

static void query_key(struct node *n, struct watch *w, size_t offset, enum query_kind kind)
{
    slice_t key = key_at(w, offset);
    uint32_t group = kind == QUERY_KEY ? cache_group(n, key) : node_stream_group(n, key);
    struct request *r = gather_ask(n, &w->g, group, (uint32_t)(QUERY_KINDS * offset + kind));
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_WATCH);
    buf_put_bytes(&r->payload, key);
    request_submit(n, r);
}

/* Transactions on keys must work without the queue's nodes. If those are down, this records that the state of the
 * stream is unknown, and returns true. */
static bool skip_stream_group(struct node *n, struct conn *c, slice_t key)
{
    uint32_t group = node_stream_group(n, key);
    bool skips = group_is_unreachable(n, group);
    if (skips) {
        multi_watch(n, c, group, key, WATCH_INDEX_UNKNOWN, WATCH_OF_STREAM);
    }
    return skips;
}

static void watch_on_error(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    struct conn *c = conn_find(n, g->conn);
    slice_t key = key_at((struct watch *)g, number / QUERY_KINDS);
    if (c == NULL || number % QUERY_KINDS == QUERY_KEY || !skip_stream_group(n, c, key)) {
        gather_fail(g, error);
    }
}

/* Records the leader's result as a WATCH condition. Its format has already been validated (cache_reply_format.c). */
static void watch_on_result(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct watch *w = (struct watch *)g;
    struct conn *c = conn_find(n, g->conn);
    struct reader r = reader_of(slice_of(result.ptr + 1, result.len - 1));
    uint64_t index = reader_u64(&r);
    bool exists = reader_u8(&r) != 0;
    uint8_t was = (exists ? CACHE_WAS_THERE : 0) | (n->opt.cache_back ? CACHE_WAS_OWNED : 0);
    slice_t key = key_at(w, number / QUERY_KINDS);
    enum query_kind kind = number % QUERY_KINDS;
    if (c == NULL) {
        return;
    }
    if (kind != QUERY_KEY) {
        was = (was & CACHE_WAS_THERE) | (kind == QUERY_STREAM ? WATCH_OF_STREAM : WATCH_OF_HIDDEN_STREAM);
        multi_watch(n, c, node_stream_group(n, key), key, index, was);
    } else if (n->layout.streams_apart) {
        multi_watch(n, c, cache_group(n, key), key, index, exists ? was : was | WATCH_OF_KEY);
        if (!skip_stream_group(n, c, key)) {
            query_key(n, w, number / QUERY_KINDS, exists ? QUERY_HIDDEN_STREAM : QUERY_STREAM);
        }
    } else {
        multi_watch(n, c, cache_group(n, key), key, index, was);
    }
}

/* Queries the next keys. The reply is sent only when there are none left. */
static void watch_end(struct node *n, struct gather *g, struct buf *reply)
{
    struct watch *w = (struct watch *)g;
    for (uint32_t i = 0; i < KEYS_AT_ONCE && w->next < w->keys.len; i++) {
        query_key(n, w, w->next, QUERY_KEY);
        w->next += sizeof(uint32_t) + key_at(w, w->next).len;
    }
    resp_simple(reply, "OK");
}

static void watch_fini(struct gather *g)
{
    buf_fini(&((struct watch *)g)->keys);
}

static const struct gather_kind WATCH = {.size = sizeof(struct watch),
                                         .take = watch_on_result,
                                         .refused = watch_on_error,
                                         .end = watch_end,
                                         .fini = watch_fini,
                                         .counted = true};

static void handle_watch(struct call *c)
{
    for (uint32_t i = 1; i < c->argc; i++) {
        if (!cache_key_ok(c, c->argv[i])) {
            return;
        }
    }
    if (c->conn->multi) {
        call_error(c, "ERR", "WATCH inside MULTI is not allowed");
        return;
    }
    if (multi_watch_is_full(c)) {
        call_error(c, "LIMIT", "this connection watches too many keys: send UNWATCH or EXEC first");
        return;
    }
    struct watch *w = gather_new(c->n, &WATCH, c);
    for (uint32_t i = 1; i < c->argc; i++) {
        buf_put_bytes(&w->keys, c->argv[i]);
    }
    gather_go(c->n, &w->g);
}

static const struct command ROWS[] = {
    {"WATCH", -2, CMD_READ | CMD_FAST | CMD_ALONE | CMD_NOT_QUEUED | CMD_MANY_BYTES | CMD_METRIC(CACHE_READ),
     handle_watch, "transactions", "Makes the next transaction abort if any of these keys changes before EXEC.",
     "key [key ...]", "0.4.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, -1, 1), NULL, TRAIT_ANY_TYPE},
};
const struct command_table cmd_cache_watch_rows = COMMAND_TABLE(ROWS);
