/* Handles generic key commands (DEL, EXISTS, TYPE and so on) when no string has the name, by passing them to the
 * queue, which may have a stream of that name (other_types.h).
 *
 * Each command waits until its client's earlier commands on that name are answered, which preserves pipeline order. */
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/database.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/replay/cache_sm_entries.h"
#include "nodes/legacy/handlers/other_types.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { AGAIN_MS = 5 };

/* A command with its words, copied. */
struct key_args {
    uint32_t argc;
    slice_t argv[];
};

struct key_ask {
    struct key_call call;
    struct list link;            /* legacy_doors.key_asks, ... */
    bool waits;                  /* ... for its turn; else it is asked */
    uint64_t looked_at;          /* conn.first_slot when its turn had not come */
    uint64_t again_ms, until_ms; /* key_call.again: not before, and not after */
    conn_id_t conn;
    uint64_t slot;
    struct cache_join *join; /* whose part `part` it is; NULL: it is the command */
    uint32_t part;
    struct key_args *args;   /* owned */
    struct buf absent;       /* what is answered when nobody has the key */
    bool is_no_stream;       /* the queue has been asked, and does not have it */
    request_done_fn strings; /* RENAME and its like: how the strings' answer is answered */
};

struct key_args *key_args_new(const slice_t *argv, uint32_t argc)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < argc; i++) {
        bytes += argv[i].len;
    }
    struct key_args *w = xmalloc(sizeof *w + argc * sizeof *argv + bytes);
    w->argc = argc;
    uint8_t *at = (uint8_t *)&w->argv[argc];
    for (uint32_t i = 0; i < argc; i++) {
        if (argv[i].len > 0) {
            memcpy(at, argv[i].ptr, argv[i].len);
        }
        w->argv[i] = slice_of(at, argv[i].len);
        at += argv[i].len;
    }
    return w;
}

bool has_streams_beside_strings(const struct node *n)
{
    return n->cluster_version >= FEATURE_STREAM_KEYS &&
           layout_service_bit(service_by_id(SERVICE_QUEUE)) & n->layout.all && !cluster_uses_engine(n);
}

static bool key_is_absent(slice_t reply)
{
    static const char *const all[] = {":0\r\n", ":-2\r\n", "+none\r\n", "_\r\n"};
    bool is = false;
    for (size_t i = 0; i < sizeof all / sizeof all[0] && !is; i++) {
        is = slice_eq(reply, slice_str(all[i]));
    }
    return is;
}

/* Returns true if a command in the older format found no string, but a stream that has become a key. */
static bool found_typed_key(slice_t reply)
{
    return slice_eq(reply, SLICE_LIT(TYPED_KEY_REPLY));
}

static bool is(const struct key_ask *k, const char *name)
{
    return slice_ieq(k->call.argv[0], name);
}

static void ask_free(struct key_ask *k)
{
    list_remove(&k->link);
    buf_fini(&k->absent);
    free(k->args);
    free(k);
}

void key_asks_free(struct cache_doors *d)
{
    while (!list_empty(&d->legacy->key_asks)) {
        ask_free(CONTAINER_OF(d->legacy->key_asks.next, struct key_ask, link));
    }
}

static void answer(struct node *n, struct key_ask *take_k, slice_t reply)
{
    if (take_k->join != NULL) {
        cache_expiretime_is_known(take_k->join); /* EXPIRETIME: no string's home need say it */
        gather_answer(n, &take_k->join->g, take_k->part, reply);
    } else {
        cache_reply_to(n, take_k->conn, take_k->slot, reply);
    }
    ask_free(take_k);
}

static void answer_absent(struct node *n, struct key_ask *take_k)
{
    struct buf b = {0};
    buf_swap(&b, &take_k->absent);
    answer(n, take_k, buf_slice(&b));
    buf_fini(&b);
}

/* --- whose it is */

/* Returns true if the stream's group cannot decide the command by itself, because of its destination. */
static bool needs_other_group(const struct node *n, const struct key_ask *k)
{
    bool renames = is(k, "RENAME") || is(k, "RENAMENX");
    return is(k, "COPY") || k->call.new_is_string ||
           (renames && node_stream_group(n, k->call.key) != node_stream_group(n, k->call.argv[2]));
}

static void stream_group_answered(struct node *n, void *arg, struct reply result)
{
    struct key_ask *k = arg;
    if (result.bytes.len == 0 || resp_reply_size(result.bytes) != result.bytes.len) {
        answer(n, k, reply_malformed().bytes);
    } else if (!needs_other_group(n, k)) {
        k->call.done(n, &k->call, result.bytes);
    } else if (key_is_absent(result.bytes)) {
        answer_absent(n, k);
    } else {
        answer(n, k, SLICE_LIT(TYPED_KEY_REPLY));
    }
}

/* Where streams have groups of their own, the command has already run in the group of the strings, and must not run
 * there again after its client's later commands. */
static void pass_to_stream_group(struct node *n, struct key_ask *take_k, const struct engine_call *e)
{
    if (take_k->call.key_is_string || found_typed_key(buf_slice(&take_k->absent))) {
        answer_absent(n, take_k);
        return;
    }
    const slice_t exists[] = {SLICE_LIT("EXISTS"), take_k->call.key};
    bool only_looks = needs_other_group(n, take_k);
    struct buf step = {0};
    step_put_command(&step, e->db, 0, only_looks ? exists : e->argv, only_looks ? 2 : e->argc);
    client_queue_add_shared(n, &(struct unit){.steps = buf_slice(&step)},
                            &(struct unit_route){.group = node_stream_group(n, take_k->call.key),
                                                 .reads_only = only_looks || !(e->cmd->flags & CMD_WRITE),
                                                 .frees = e->cmd->traits & TRAIT_FREES,
                                                 .done = stream_group_answered,
                                                 .arg = take_k});
    buf_fini(&step);
}

/* The cluster was upgraded while the command was under way, so the stream may have become a key of the engine. The new
 * name of a MOVE already has the prefix of its database. */
static void pass_to_engine(struct node *n, struct key_ask *take_k)
{
    struct key_args *w = take_k->args;
    struct buf step = {0};
    w->argv[0] = is(take_k, "MOVE") ? SLICE_LIT("RENAMENX") : w->argv[0];
    struct engine_call e = {.cmd = engine_find_command(n, w->argv[0]),
                            .argv = w->argv,
                            .argc = w->argc,
                            .db = database_of(take_k->call.key)};
    if (n->layout.streams_apart) {
        pass_to_stream_group(n, take_k, &e);
        return;
    }
    uint64_t cookie =
        cache_ask_new(n, take_k->conn, take_k->slot, e.cmd->flags & CMD_WRITE, take_k->join, take_k->part);
    if (take_k->join != NULL) {
        cache_expiretime_is_known(take_k->join);
    }
    step_put_command(&step, e.db, 0, e.argv, e.argc);
    engine_enqueue(n, &e, buf_slice(&step), cookie, 0);
    buf_fini(&step);
    ask_free(take_k);
}

static void ask_next(struct node *n, struct key_ask *k)
{
    k->call.command = stream_key_command(k->call.argv[0]);
    if (k->call.command != NULL && !k->is_no_stream && has_streams_beside_strings(n)) {
        stream_key_find(n, &k->call);
    } else if (cluster_uses_engine(n) && engine_find_command(n, k->call.argv[0]) != NULL) {
        pass_to_engine(n, k);
    } else {
        answer_absent(n, k);
    }
}

static void key_string_gone(struct node *n, struct key_ask *k, slice_t reply)
{
    answer(n, k,
           reply.len > 0 && reply.ptr[0] == '-' && !found_typed_key(reply)
               ? SLICE_LIT("-UNCERTAIN the key was renamed, but a string of the same name may remain and hide it: DEL "
                           "deletes the string first\r\n")
               : SLICE_LIT("+OK\r\n"));
}

static void look_again(struct node *n, struct key_call *call)
{
    struct key_ask *k = CONTAINER_OF(call, struct key_ask, call);
    k->until_ms = k->until_ms != 0 ? k->until_ms : n->now_ms + n->opt.request_timeout_ms;
    if (n->now_ms >= k->until_ms) {
        answer(n, k,
               call->awaits_upgrade
                   ? SLICE_LIT(TYPED_KEY_REPLY)
                   : SLICE_LIT(
                         "-BUSY another client is renaming or deleting this key, and its group has not been notified: "
                         "nothing was done, retry\r\n"));
        return;
    }
    k->waits = true;
    k->looked_at = 0;
    k->again_ms = n->now_ms + AGAIN_MS;
    doors_wake(n, k->again_ms);
}

static void delete_string(struct node *n, slice_t key, struct key_ask *k)
{
    uint64_t cookie = cache_ask_new(n, 0, 0, false, NULL, 0);
    cache_ask_find(cache_doors(n), cookie)->renamed = k;
    legacy_run_inside(n, "DEL", key, cookie);
}

static void answered(struct node *n, struct key_call *call, slice_t reply)
{
    struct key_ask *k = CONTAINER_OF(call, struct key_ask, call);
    if (reply.len == 0) {
        k->is_no_stream = true;
        ask_next(n, k);
    } else if (is(k, "RENAME") && reply.ptr[0] != '-') { /* a string of the new name would hide it */
        delete_string(n, k->call.argv[2], k);
    } else {
        answer(n, k, reply);
    }
}

/* --- what strings have to do with it */

static bool only_new(const struct key_ask *k)
{
    return is(k, "RENAMENX") || is(k, "MOVE");
}

static void string_known(struct node *n, struct request *r, struct reply a)
{
    struct key_ask *k = (struct key_ask *)(uintptr_t)r->arg;
    struct reader in = reader_of(a.bytes);
    reader_u8(&in), reader_u64(&in);
    bool there = reader_u8(&in) != 0;
    if (a.kind != REPLY_RESULT) {
        answer(n, k, a.bytes);
    } else if (there && !only_new(k) && !cluster_uses_engine(n) && !n->opt.cache_back) {
        /* A string refused the command. After an upgrade the key could be a stream instead, so the engine decides.
         * With write-back, the command ran on a cached copy, so only the lookup can reveal an upgrade. */
        answer_absent(n, k);
    } else {
        k->call.new_is_string = there && only_new(k);
        k->call.key_is_string = there && !only_new(k);
        ask_next(n, k);
    }
}

static void ask_for_string(struct node *n, struct key_ask *k, slice_t key)
{
    struct request *r = request_new(n, cache_group(n, key), REQUEST_READ, false, string_known);
    r->arg = (uintptr_t)k;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_WATCH);
    buf_put_bytes(&r->payload, key);
    request_submit(n, r);
}

static bool changes(const struct node *n, const struct key_ask *k)
{
    const struct key_command *c = has_streams_beside_strings(n) ? stream_key_command(k->call.argv[0]) : NULL;
    return c != NULL && c->writes;
}

/* Returns true if an earlier command that is not answered yet writes the name, or (`reads`) looks at it. */
static bool conn_is_busy(struct conn *c, uint64_t slot, uint32_t hash, bool reads)
{
    bool busy = false;
    for (uint64_t i = c->first_slot; i < slot && !busy; i++) {
        const struct door_slot *s = conn_slot(c, i);
        busy = !s->done && ((s->writes && (s->writes_many || s->name_hash == hash)) ||
                            (reads && s->reads && (s->reads_many || s->name_hash == hash)));
    }
    return busy;
}

static bool has_turn(const struct node *n, struct key_ask *k)
{
    struct conn *c = conn_find(n, k->conn);
    if (c == NULL || c->first_slot >= k->slot) {
        return true;
    }
    if (k->looked_at == c->first_slot + 1) {
        return false;
    }
    k->looked_at = c->first_slot + 1;
    return !conn_is_busy(c, k->slot, cache_place(n, k->call.key).hash, changes(n, k));
}

static void look(struct node *n, struct key_ask *k)
{
    if (n->now_ms < k->again_ms) {
        doors_wake(n, k->again_ms);
        return;
    }
    k->waits = !has_turn(n, k);
    if (k->waits) {
        return;
    }
    if (only_new(k)) {
        ask_for_string(n, k, k->call.argv[2]);
    } else if (is(k, "PERSIST") ||
               (k->call.argc > 3 && changes(n, k))) { /* a string that refuses answers as if there were none */
        ask_for_string(n, k, k->call.key);
    } else {
        ask_next(n, k);
    }
}

static struct key_ask *ask_new(struct node *n, struct key_args *take_words, conn_id_t conn, uint64_t slot)
{
    struct key_ask *k = xcalloc(1, sizeof *k);
    *k = (struct key_ask){
        .conn = conn,
        .slot = slot,
        .args = take_words,
        .call = {.argv = take_words->argv, .argc = take_words->argc, .done = answered, .retry = look_again}};
    k->call.key = take_words->argv[cache_op_is_object(take_words->argv[0]) ? 2 : 1];
    list_push_back(&legacy_doors_of(n)->key_asks, &k->link);
    return k;
}

static void key_ask_begin(struct node *n, const struct cache_ask *a, struct key_args *take_words, slice_t absent)
{
    struct key_ask *k = ask_new(n, take_words, a->conn, a->slot);
    k->join = a->join;
    k->part = a->part;
    buf_append_slice(&k->absent, absent);
    look(n, k);
}

/* True: another service may have the key, and answers. */
static bool asks_others(struct node *n, const struct cache_ask *a, uint64_t cookie, slice_t resp)
{
    const struct legacy_doors *d = cache_doors(n)->legacy;
    bool now = d != NULL && d->argv != NULL && d->cookie == cookie;
    bool asks = (now || a->args != NULL) && (key_is_absent(resp) || found_typed_key(resp));
    if (asks) {
        key_ask_begin(n, a, now ? key_args_new(d->argv, d->argc) : a->args, resp);
    } else {
        free(a->args);
    }
    return asks;
}

bool legacy_takes_reply(struct node *n, const struct cache_ask *a, uint64_t cookie, slice_t resp)
{
    if (a->renamed != NULL) {
        key_string_gone(n, a->renamed, resp);
        return true;
    }
    return asks_others(n, a, cookie, resp);
}

static void strings_answered(struct node *n, struct request *r, struct reply a)
{
    struct key_ask *k = (struct key_ask *)(uintptr_t)r->arg;
    static const char no_key[] = "-ERR no such key";
    slice_t reply = a.kind == REPLY_RESULT ? cache_atomic_answer(a).bytes : SLICE_NONE;
    bool absent = is(k, "COPY") ? slice_eq(reply, SLICE_LIT(":0\r\n"))
                                : reply.len >= sizeof no_key - 1 && memcmp(reply.ptr, no_key, sizeof no_key - 1) == 0;
    bool typed = !is(k, "COPY") && found_typed_key(reply);
    if (!absent && !typed) {
        request_done_fn done = k->strings;
        ask_free(k);
        done(n, r, a);
        return;
    }
    buf_append_slice(&k->absent, is(k, "MOVE") && !typed ? SLICE_LIT(":0\r\n") : reply);
    look(n, k);
}

void key_ask_after(struct call *c, struct request *r, slice_t to)
{
    const slice_t words[] = {c->argv[0], c->argv[1], to};
    struct key_ask *k = ask_new(c->n, key_args_new(words, 3), c->conn->id, c->slot);
    k->strings = r->done;
    r->done = strings_answered;
    r->arg = (uintptr_t)k;
    call_submit(c, r);
}

bool key_asks_wait(const struct node *n)
{
    list_each (it, &cache_doors(n)->legacy->key_asks) {
        const struct key_ask *k = CONTAINER_OF(it, struct key_ask, link);
        const struct conn *c = k->waits ? conn_find(n, k->conn) : NULL;
        if (k->waits && n->now_ms >= k->again_ms && (c == NULL || k->looked_at != c->first_slot + 1)) {
            return true;
        }
    }
    return false;
}

void key_asks_turn(struct node *n)
{
    list_each_safe (it, &cache_doors(n)->legacy->key_asks) {
        struct key_ask *k = CONTAINER_OF(it, struct key_ask, link);
        if (k->waits) {
            look(n, k);
        }
    }
}
