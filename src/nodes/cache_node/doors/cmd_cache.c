/* String, key and expiry commands: of one key on its line, of several keys joined from such, or as one entry of their group. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "utils/database.h"
#include "utils/limits.h"

/* Every command of one key that is argv[1]. GET of a line that is here needs nothing else. */
void handle_cache_op(struct call *c)
{
    if (!cache_key_ok(c, c->argv[1]) || cache_has_no_room(c)) {
        return;
    }
    cache_submit(c, c->argv, c->argc, NULL, 0);
}

static bool get_hits(struct call *c)
{
    struct cache_item item;
    node_stay_awake(c->n);
    if (!cacher_hit(cache_here(c->n)->cacher, call_place(c), c->argv[1], &item) || item.large || !doors_turn_has_room(c->n, item.value.len)) {
        return false;
    }
    struct buf *out = call_output(c);
    if (item.exists && out != NULL) {
        size_t from = out->len;
        resp_bulk(out, item.value);
        call_written(c, from);
    } else if (item.exists) {
        resp_bulk(c->reply, item.value);
    } else if (item.other) {
        return false; /* it is refused */
    } else {
        resp_null(c->reply);
    }
    if (track_wants(c->conn)) {
        track_read(c->n, c->conn, c->argv[1]);
    }
    return true;
}

static void handle_cache_get(struct call *c)
{
    if (cache_key_ok(c, c->argv[1]) && (cache_here(c->n)->is_bft || c->transaction != NULL || !get_hits(c))) {
        cache_submit(c, c->argv, c->argc, NULL, 0);
    }
}

static bool keys_ok(struct call *c, uint32_t from, uint32_t step)
{
    for (uint32_t i = from; i < c->argc; i += step) {
        if (!cache_key_ok(c, c->argv[i])) {
            return false;
        }
    }
    return true;
}

/* The same command for each key by itself: what each does is one step, all of them together are not. */
static void each_key(struct call *c, enum cache_join_kind kind, const char *name)
{
    if (!keys_ok(c, 1, 1) || cache_many(c, kind, name, false)) {
        return;
    }
    struct cache_join *j = cache_join_new(c, kind, c->argc - 1);
    for (uint32_t i = 1; i < c->argc; i++) {
        slice_t argv[] = {slice_str(name), c->argv[i]};
        cache_submit(c, argv, 2, j, i - 1);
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
        return;
    }
    if (!keys_ok(c, 1, 2) || cache_has_no_room(c) || cache_many(c, JOIN_OK, "SET", true)) {
        return;
    }
    struct cache_join *j = cache_join_new(c, JOIN_OK, c->argc / 2);
    for (uint32_t i = 1; i < c->argc; i += 2) {
        slice_t argv[] = {slice_str("SET"), c->argv[i], c->argv[i + 1]};
        cache_submit(c, argv, 3, j, i / 2);
    }
}

/* --- several keys in one step: one entry of the group that they share */

/* The reply of an entry, which comes as that of a batch of one (cache_node/group_cache.c). */
struct reply cache_atomic_answer(struct reply a)
{
    struct reader in = reader_of(a.bytes);
    reader_u64(&in), reader_u32(&in);
    slice_t resp = reader_bytes(&in);
    return a.kind == REPLY_RESULT ? reply_from_resp(resp) : a;
}

void cache_done_atomic(struct node *n, struct request *r, struct reply a)
{
    door_done(n, r, cache_atomic_answer(a));
}

struct request *cache_atomic_begin(struct call *c, uint32_t group, enum cache_multi multi)
{
    struct request *r = call_request(c, group, REQUEST_WRITE, false);
    r->done = cache_done_atomic;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    cache_put_head(&r->payload, CACHE_ENTRY_ATOMIC, request_id_of(c->n, r), request_low(c->n, r->group, false));
    buf_put_u8(&r->payload, (uint8_t)multi);
    buf_put_u64(&r->payload, c->n->wall_ms);
    return r;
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
    struct reader in = reader_of(a.bytes);
    reader_u64(&in), reader_u32(&in);
    if (a.kind == REPLY_RESULT && says_no_key(reader_bytes(&in))) {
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
    if (c->transaction == NULL && c->conn->kind == DOOR_RESP && keys_beside_strings(c->n, 0) != NULL) {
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
        call_error(c, "CROSSGROUP", "the key and database %u live in different groups: nothing was done. Read the value, and write it there", database);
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

/* --- the cache itself */

static void handle_cache_look(struct call *c)
{
    if (cache_key_ok(c, c->argv[1])) {
        struct cache_join *j = cache_join_new(c, JOIN_ENTRY, 1);
        const slice_t argv[] = {SLICE_LIT("GET"), c->argv[1]};
        buf_append_slice(&j->key, c->argv[1]);
        cache_submit(c, argv, 2, j, 0);
    }
}

static void handle_cache_state(struct call *c)
{
    if (cache_key_ok(c, c->argv[1])) {
        cache_poll_begin(c, c->argv[1], false);
    }
}

static void handle_cache_invalidate(struct call *c)
{
    if (cache_key_ok(c, c->argv[1])) {
        cache_poll_begin(c, c->argv[1], true);
    }
}

static void handle_cache_stats(struct call *c)
{
    struct cacher_stats s;
    struct cache_counts k;
    cache_line_counts(c->n, &s);
    cache_counts(c->n, &k);
    const struct { const char *name; uint64_t value; } rows[] = {
        {"lines", s.lines}, {"bytes", s.bytes}, {"dirty", s.dirty}, {"transient", s.busy}, {"hits", s.hits}, {"misses", s.misses},
        {"writes_through", s.writes}, {"bus_rd", s.gets}, {"bus_rdx", s.getx}, {"bus_upgr", s.upgr}, {"flushes", s.flushes},
        {"invalidated", s.invalidated}, {"downgraded", s.downgraded}, {"evicted", s.evicted}, {"lost_writes", s.lost}, {"leases_ended", s.lease_ends},
        {"homes", k.homes}, {"directory_keys", k.home.keys}, {"served_bus_rd", k.home.bus_rd}, {"served_bus_rdx", k.home.bus_rdx},
        {"served_bus_upgr", k.home.bus_upgr}, {"served_flushes", k.home.flushes}, {"served_writes", k.home.writes},
        {"sent_invalidations", k.home.invs}, {"sent_downgrades", k.home.downs}, {"fences", k.home.fences},
        {"leases_granted", k.home.leases}, {"acks_overdue", k.home.overdue}, {"memory_keys", k.memory.keys}, {"memory_bytes", k.memory.bytes}, {"memory_bound", k.memory.bound},
        {"memory_with_expiry", k.memory.with_expiry}, {"memory_expired", k.memory.expired}, {"flushes_refused", k.memory.flushes_refused},
        {"lease_waiters", right_waiters(c->n)}, {"fills_open", k.memory.fills}, {"stale_copies", k.memory.stales}, {"fill_bytes", k.memory.fill_bytes}};
    uint32_t n = sizeof rows / sizeof rows[0];
    resp_map(c->reply, n);
    for (uint32_t i = 0; i < n; i++) {
        resp_bulk_str(c->reply, rows[i].name);
        resp_u64(c->reply, rows[i].value);
    }
}

static const struct command ROWS[] = {
    {"GET", 2, CMD_READ | CMD_FAST | CMD_DEFERS_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_get, "string", "Returns the value of a key.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"SETNX", 3, CMD_WRITE | CMD_LONG_ARG | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Sets a key that does not exist.", "key value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"SETEX", 4, CMD_WRITE | CMD_LONG_ARG | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Sets a key with a time to live in seconds.", "key seconds value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PSETEX", 4, CMD_WRITE | CMD_LONG_ARG | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Sets a key with a time to live in milliseconds.", "key milliseconds value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"GETSET", 3, CMD_WRITE | CMD_LONG_ARG | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Sets a key and returns what it had.", "key value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"GETDEL", 2, CMD_WRITE | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Returns a value and deletes the key.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"GETEX", -2, CMD_WRITE | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Returns a value and sets its time to live.",
     "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"APPEND", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Appends to a value; returns its length.", "key value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"STRLEN", 2, CMD_READ | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "string", "Returns the length of a value.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"SETRANGE", 4, CMD_WRITE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Overwrites a part of a value.", "key offset value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"GETRANGE", 4, CMD_READ | CMD_BIG_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "string", "Returns a part of a value.", "key start end", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"SUBSTR", 4, CMD_READ | CMD_BIG_REPLY | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "string", "The same as GETRANGE.", "key start end", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"INCR", 2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Adds one to an integer.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"DECR", 2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Takes one from an integer.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"INCRBY", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Adds to an integer.", "key increment", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"DECRBY", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Takes from an integer.", "key decrement", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"INCRBYFLOAT", 3, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "string", "Adds to a number with a fraction.", "key increment", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"MGET", -2, CMD_READ | CMD_MANY_BYTES | CMD_BIG_REPLY | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_mget, "string", "Returns the values of several keys.", "key [key ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 1)},
    {"MSET", -3, CMD_WRITE | CMD_MANY_BYTES | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_mset, "string", "Sets several keys, each by itself.", "key value [key value ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 2)},
    {"MSETNX", -3, CMD_WRITE | CMD_MANY_ARGS | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_msetnx, "string", "Sets several keys of one group in one step, if none exists.",
     "key value [key value ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 2)},
    {"DEL", -2, CMD_WRITE | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_del, "generic", "Deletes keys, each by itself; returns how many there were.", "key [key ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 1)},
    {"UNLINK", -2, CMD_WRITE | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_del, "generic", "The same as DEL.", "key [key ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 1)},
    {"DELEX", -2, CMD_WRITE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Deletes a key, perhaps only if its value is, or is not, a given one.",
     "key [IFEQ value | IFNE value]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"EXISTS", -2, CMD_READ | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_exists, "generic", "Counts the keys that exist.", "key [key ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 1)},
    {"TOUCH", -2, CMD_READ | CMD_ANY_TYPE | CMD_MANY_BYTES | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_exists, "generic", "Counts the keys that exist, and uses them.", "key [key ...]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, -1, 1)},
    {"TYPE", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "generic", "Says string, stream or none.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"EXPIRE", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Sets a time to live in seconds.", "key seconds [NX | XX | GT | LT] [IFEQ value [ADD]]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PEXPIRE", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Sets a time to live in milliseconds; IFEQ: if it has this value; ADD: to what is left.", "key milliseconds [NX | XX | GT | LT] [IFEQ value [ADD]]",
     "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"EXPIREAT", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Sets when a key goes, in Unix seconds.", "key unix-seconds [NX | XX | GT | LT] [IFEQ value]",
     "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PEXPIREAT", -3, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Sets when a key goes, in Unix milliseconds.",
     "key unix-milliseconds [NX | XX | GT | LT] [IFEQ value]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"TTL", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "generic", "Returns the seconds that a key has left.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PTTL", 2, CMD_READ | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "generic", "Returns the milliseconds that a key has left.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PERSIST", 2, CMD_WRITE | CMD_ANY_TYPE | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "generic", "Takes a key's time to live away.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"RENAME", 3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_rename, "generic", "Renames a key; both names must share a group.", "key newkey", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 2, 1)},
    {"RENAMENX", 3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_renamenx, "generic", "Renames a key to a name that does not exist.", "key newkey", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 2, 1)},
    {"COPY", -3, CMD_WRITE | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_copy, "generic", "Copies a value to another key of its group.", "source destination [DB database] [REPLACE]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 2, 1)},
    {"MOVE", 3, CMD_WRITE | CMD_FAST | CMD_ALONE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_move, "generic", "Moves a key to another database, if that lives in the same group.", "key database", "0.4.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"SETBIT", 4, CMD_WRITE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_op, "bitmap", "Sets one bit of a value; returns what it was.", "key offset value", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"GETBIT", 3, CMD_READ | CMD_FAST | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "bitmap", "Returns one bit of a value.", "key offset", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"BITCOUNT", -2, CMD_READ | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "bitmap", "Counts the bits that are set.", "key [start end [BYTE | BIT]]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"BITPOS", -3, CMD_READ | CMD_TXN_OK | CMD_METRIC(CACHE_READ), handle_cache_op, "bitmap", "Finds the first bit that is set, or clear.", "key bit [start [end [BYTE | BIT]]]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"CACHE.GET", 2, CMD_READ | CMD_BIG_REPLY | CMD_FAST | CMD_METRIC(CACHE_READ), handle_cache_look, "cache", "Returns a value with its version, and the state of this node's line.", "key",
     "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1, .reply_names = "key")},
    {"CACHE.STATE", 2, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_state, "cache", "Shows memory and directory of a key at its home, and its line on every node.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1, .reply_names = "key")},
    {"CACHE.INVALIDATE", 2, CMD_WRITE | CMD_ALONE | CMD_METRIC(CACHE_WRITE), handle_cache_invalidate, "cache", "Drops the copies of a key on all nodes; returns how many there were.", "key",
     "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"CACHE.STATS", 1, CMD_READ, handle_cache_stats, "cache", "Counts lines, hits, misses, bus transactions and leases of this node.", "", "0.3.0", NO_NAMES},
};
const struct command_table cmd_cache_rows = COMMAND_TABLE(ROWS);
