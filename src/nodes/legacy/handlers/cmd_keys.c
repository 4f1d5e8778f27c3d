/* The string, key and expiry commands of cluster versions 1 to 7. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/other_types.h"
#include "utils/database.h"

static bool keys_ok(struct call *c, uint32_t from, uint32_t step)
{
    for (uint32_t i = from; i < c->argc; i += step) {
        if (!cache_key_ok(c, c->argv[i])) {
            return false;
        }
    }
    return true;
}

/* Every command of one key that is argv[1]. GET of a line that is here needs nothing else. */
void handle_cache_op(struct call *c)
{
    if (!cache_key_ok(c, c->argv[1]) || cache_has_no_room(c)) {
        return;
    }
    cache_submit(c, c->argv, c->argc, NULL, 0);
}

static void handle_cache_get(struct call *c)
{
    if (cache_key_ok(c, c->argv[1]) && (cache_here(c->n)->is_bft || c->transaction != NULL || !cache_get_hit(c))) {
        cache_submit(c, c->argv, c->argc, NULL, 0);
    }
}

static void each_key(struct call *c, enum cache_join_kind kind, const char *name)
{
    if (keys_ok(c, 1, 1)) {
        cache_each_key(c, kind, name);
    }
}

static void handle_cache_del(struct call *c)
{
    each_key(c, JOIN_SUM, "DEL");
}

static void handle_cache_exists(struct call *c)
{
    each_key(c, JOIN_SUM, "EXISTS");
}

static void handle_cache_mget(struct call *c)
{
    each_key(c, JOIN_ARRAY, "GET");
}

static void handle_cache_mset(struct call *c)
{
    if (c->argc % 2 == 0) {
        call_error(c, "ERR", "wrong number of arguments for 'mset' command");
    } else if (keys_ok(c, 1, 2) && !cache_has_no_room(c)) {
        cache_each_key(c, JOIN_OK, "SET");
    }
}

/* n: of its keys, which follow. */
static struct request *atomic_begin(struct call *c, enum cache_multi multi, uint32_t n)
{
    struct request *r = cache_atomic_begin(c, cache_group(c->n, c->argv[1]), multi);
    buf_put_u32(&r->payload, n);
    return r;
}

static bool one_group(struct call *c, uint32_t last, uint32_t step)
{
    for (uint32_t i = 1 + step; i <= last; i += step) {
        if (cache_group(c->n, c->argv[i]) != cache_group(c->n, c->argv[1])) {
            call_error(c, "CROSSGROUP", "the keys live in different groups: nothing was done. " CROSSGROUP_HINT);
            return false;
        }
    }
    return true;
}

static bool says_no_key(slice_t reply)
{
    static const char none[] = "-ERR no such key";
    return reply.len >= sizeof none - 1 && memcmp(reply.ptr, none, sizeof none - 1) == 0;
}

/* As RENAMENX, but that there is no such key is no error. */
static void done_move(struct node *n, struct request *r, struct reply a)
{
    if (a.kind == REPLY_RESULT && says_no_key(cache_atomic_answer(a).bytes)) {
        door_done(n, r, reply_from_resp(SLICE_LIT(":0\r\n")));
    } else {
        cache_done_atomic(n, r, a);
    }
}

/* In a transaction, whose parts are answered with nothing but the reply. */
static void done_move_txn(struct node *n, struct request *r, struct reply a)
{
    door_done(n, r, says_no_key(a.bytes) ? reply_from_resp(SLICE_LIT(":0\r\n")) : a);
}

static void two_keys(struct call *c, enum cache_multi multi, slice_t to, request_done_fn done)
{
    struct request *r = atomic_begin(c, multi, 2);
    r->done = done;
    cache_put_op(&r->payload, c->argv[1], SLICE_NONE);
    cache_put_op(&r->payload, to, SLICE_NONE);
    if (c->transaction == NULL && c->conn->kind == DOOR_RESP && has_streams_beside_strings(c->n)) {
        key_ask_after(c, r, to);
        return;
    }
    call_submit(c, r);
    if (c->transaction != NULL && done == done_move) { /* else it may be answered and gone */
        r->done = done_move_txn;
    }
}

static void handle_cache_rename(struct call *c)
{
    if (keys_ok(c, 1, 1) && one_group(c, 2, 1)) {
        two_keys(c, CACHE_MULTI_RENAME, c->argv[2], cache_done_atomic);
    }
}

static void handle_cache_renamenx(struct call *c)
{
    if (keys_ok(c, 1, 1) && one_group(c, 2, 1)) {
        two_keys(c, CACHE_MULTI_RENAMENX, c->argv[2], cache_done_atomic);
    }
}

static bool other_database(struct call *c, slice_t number, uint32_t *database)
{
    bool digits = number.len > (number.len > 1 && number.ptr[0] == '-') && number.len < 20;
    for (size_t i = number.len > 1 && number.ptr[0] == '-'; i < number.len; i++) {
        digits &= number.ptr[i] >= '0' && number.ptr[i] <= '9';
    }
    if (!database_number(number, database)) {
        call_error(c, "ERR", digits ? "DB index is out of range" : "value is not an integer or out of range");
        return false;
    }
    if (*database != 0 && c->n->cluster_version < FEATURE_DATABASES) {
        call_error(c, "LOADING", DATABASES_UNAVAILABLE_TEXT);
        return false;
    }
    return true;
}

/* name: as it is stored in this database. */
static void bring_to(struct call *c, enum cache_multi multi, uint32_t database, slice_t name)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    struct buf to = {0};
    buf_append(&to, prefix, database_prefix(database, prefix));
    buf_append_slice(&to, c->conn->db != 0 ? database_name(name) : name);
    if (!cache_key_ok(c, buf_slice(&to))) {
        buf_fini(&to);
        return;
    }
    if (cache_group(c->n, buf_slice(&to)) != cache_group(c->n, c->argv[1])) {
        call_error(
            c, "CROSSGROUP",
            "the key and database %u live in different groups: nothing was done. Read the value, and write it there",
            database);
    } else {
        two_keys(c, multi, buf_slice(&to), multi == CACHE_MULTI_RENAMENX ? done_move : cache_done_atomic);
    }
    buf_fini(&to);
}

static void handle_cache_copy(struct call *c)
{
    enum cache_multi multi = CACHE_MULTI_COPY;
    uint32_t database = c->conn->db;
    for (uint32_t i = 3; i < c->argc; i++) {
        if (slice_ieq(c->argv[i], "REPLACE")) {
            multi = CACHE_MULTI_COPY_REPLACE;
        } else if (!slice_ieq(c->argv[i], "DB") || i + 1 == c->argc) {
            call_error(c, "ERR", "syntax error");
            return;
        } else if (!other_database(c, c->argv[++i], &database)) {
            return;
        }
    }
    if (!cache_key_ok(c, c->argv[1]) || !cache_key_ok(c, c->argv[2])) {
        return;
    }
    if (database != c->conn->db) {
        bring_to(c, multi, database, c->argv[2]);
    } else if (one_group(c, 2, 1)) {
        two_keys(c, multi, c->argv[2], cache_done_atomic);
    }
}

static void handle_cache_move(struct call *c)
{
    uint32_t database;
    if (!cache_key_ok(c, c->argv[1]) || !other_database(c, c->argv[2], &database)) {
        return;
    }
    if (database == c->conn->db) {
        call_error(c, "ERR", "source and destination objects are the same");
    } else {
        bring_to(c, CACHE_MULTI_RENAMENX, database, c->argv[1]);
    }
}

static void handle_cache_msetnx(struct call *c)
{
    if (c->argc % 2 == 0) {
        call_error(c, "ERR", "wrong number of arguments for 'msetnx' command");
        return;
    }
    if (!keys_ok(c, 1, 2) || !one_group(c, c->argc - 2, 2)) {
        return;
    }
    struct buf ops = {0}, op = {0};
    enum cache_access access;
    for (uint32_t i = 1; i < c->argc; i += 2) {
        slice_t argv[] = {slice_str("SET"), c->argv[i], c->argv[i + 1]};
        buf_clear(&op);
        if (!cache_op_encode(argv, 3, &op, &access, c->reply)) {
            buf_fini(&ops);
            buf_fini(&op);
            return;
        }
        cache_put_op(&ops, c->argv[i], buf_slice(&op));
    }
    struct request *r = atomic_begin(c, CACHE_MULTI_MSETNX, c->argc / 2);
    buf_append_slice(&r->payload, buf_slice(&ops));
    buf_fini(&ops);
    buf_fini(&op);
    call_submit(c, r);
}

const struct legacy_row legacy_keys_rows[] = {
    {"GET", 2, CMD_READ | CMD_FAST | CMD_DEFERS_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_get},
    {"SETNX", 3, CMD_WRITE | CMD_LONG_ARG | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"SETEX", 4, CMD_WRITE | CMD_LONG_ARG | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"PSETEX", 4, CMD_WRITE | CMD_LONG_ARG | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"GETSET", 3, CMD_WRITE | CMD_LONG_ARG | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE),
     handle_cache_op},
    {"GETDEL", 2, CMD_WRITE | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"GETEX", -2, CMD_WRITE | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"APPEND", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"STRLEN", 2, CMD_READ | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"SETRANGE", 4, CMD_WRITE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"GETRANGE", 4, CMD_READ | CMD_BIG_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"SUBSTR", 4, CMD_READ | CMD_BIG_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"INCR", 2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"DECR", 2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"INCRBY", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"DECRBY", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"INCRBYFLOAT", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"MGET", -2, CMD_READ | CMD_MANY_BYTES | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ),
     handle_cache_mget},
    {"MSET", -3, CMD_WRITE | CMD_MANY_BYTES | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_mset},
    {"MSETNX", -3, CMD_WRITE | CMD_MANY_ARGS | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_msetnx},
    {"DEL", -2, CMD_WRITE | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_del},
    {"UNLINK", -2, CMD_WRITE | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE),
     handle_cache_del},
    {"DELEX", -2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"EXISTS", -2, CMD_READ | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ),
     handle_cache_exists},
    {"TOUCH", -2, CMD_READ | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ),
     handle_cache_exists},
    {"TYPE", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"EXPIRE", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"PEXPIRE", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"EXPIREAT", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"PEXPIREAT", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"TTL", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"PTTL", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"PERSIST", 2, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"RENAME", 3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_rename},
    {"RENAMENX", 3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_renamenx},
    {"COPY", -3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_copy},
    {"MOVE", 3, CMD_WRITE | CMD_FAST | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_move},
    {"SETBIT", 4, CMD_WRITE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op},
    {"GETBIT", 3, CMD_READ | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"BITCOUNT", -2, CMD_READ | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {"BITPOS", -3, CMD_READ | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op},
    {0},
};
