/* Runs a script (CACHE_MULTI_SCRIPT) and implements redis.call on keys. Every replica runs the script when it applies
 * the entry (docs/internals/scripts.md).
 *
 * A script may access only the keys that were declared with it, because only their cached copies were recalled. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "communication/resp.h"
#include "lua/scripts.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/legacy/replay/cache_sm_entries.h"
#include "nodes/legacy/replay/script_host_call.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/hash.h"
#include "utils/number.h"

#include <stdlib.h>
#include <strings.h>

enum {
    KEYED = 1,
    READS_ONLY = 2,
    HAS_USER = 4,
    FLAGS = 7,
    WORDS_MAX = 1024,
    FEW_WORDS = 16,
    WORK_KEY = 100,
    WORK_OTHER = 3000
};
enum { BEYOND_BYTES = 16 * 1024 * 1024 };

/* What follows the first key of the entry. */
struct script_op {
    uint8_t flags;
    slice_t prefix, text, denied;
    struct reader args;
    uint32_t n_args;
    uint64_t user;
};

struct script_run {
    struct cache_sm *m;
    const struct multi *x;
    const struct script_op *op;
    const slice_t *keys; /* as the script has them; in the entry the prefix stands before each */
    uint32_t n_keys;
    uint32_t *places, last_place; /* of keys, by hash: their numbers from 1 on */
    struct buf code;              /* of the op that is run */
    bool full;                    /* there was no room when it began: it writes nothing that needs any */
    bool changed;
};

static bool get_script(slice_t bytes, struct script_op *s)
{
    struct reader r = reader_of(bytes);
    s->flags = reader_u8(&r);
    s->user = s->flags & HAS_USER ? reader_u64(&r) : 0;
    s->prefix = reader_bytes(&r);
    s->text = reader_bytes(&r);
    s->denied = reader_bytes(&r);
    s->n_args = reader_u32(&r);
    s->args = r;
    for (uint32_t i = 0; i < s->n_args && r.ok; i++) {
        reader_bytes(&r);
    }
    return reader_done(&r) && (s->flags & ~FLAGS) == 0;
}

static bool begins(slice_t key, slice_t prefix)
{
    return key.len >= prefix.len && slice_eq(slice_of(key.ptr, prefix.len), prefix);
}

bool script_valid(const struct cache_sm *m, struct reader r, uint32_t n)
{
    struct script_op s;
    struct batch_op o;
    bool ok = next_op(&r, &o) && get_script(o.op, &s) && begins(o.key, s.prefix) && (s.flags & KEYED || n == 1);
    ok = ok && (!(s.flags & HAS_USER) || sm_has_version(m, FEATURE_SCOPED_IDS));
    for (uint32_t i = 1; i < n && ok; i++) {
        ok = next_op(&r, &o) && o.op.len == 0 && begins(o.key, s.prefix);
    }
    return ok && reader_done(&r);
}

/* --- redis.call */

/* Where the key is among the places, or would be. */
static uint32_t *place_of(const struct script_run *s, slice_t key)
{
    uint32_t at = (uint32_t)hash_bytes(s->m->opt.own_key, key) & s->last_place;
    while (s->places[at] != 0 && !slice_eq(s->keys[s->places[at] - 1], key)) {
        at = (at + 1) & s->last_place;
    }
    return &s->places[at];
}

/* There may be a hundred thousand. */
static void place_keys(struct script_run *s)
{
    uint32_t n = 2;
    while (n < s->n_keys * 2) {
        n *= 2;
    }
    s->last_place = n - 1;
    s->places = xcalloc(n, sizeof *s->places);
    for (uint32_t i = 0; i < s->n_keys; i++) {
        *place_of(s, s->keys[i]) = i + 1;
    }
}

/* The key as it is stored, out of the entry. False: the script did not name it. */
static bool stored_key(const struct script_run *s, slice_t *key, struct buf *reply)
{
    size_t before = s->op->prefix.len;
    uint32_t found = *place_of(s, *key);
    if (found != 0) {
        *key = slice_of(s->keys[found - 1].ptr - before, s->keys[found - 1].len + before);
        return true;
    }
    resp_error(reply, "ERR",
               "Script attempted to access a key that is not among its KEYS: name all keys that it reads or writes "
               "when you call it");
    return false;
}

/* grows: it may make memory larger. */
static bool may_write(const struct script_run *s, bool grows, struct buf *reply)
{
    if (s->op->flags & READS_ONLY) {
        resp_error(reply, "ERR", "Write commands are not allowed from read-only scripts.");
    } else if (s->full && grows) {
        sm_say_full(reply);
    }
    return !(s->op->flags & READS_ONLY) && !(s->full && grows);
}

static void wrong_number(struct buf *reply)
{
    resp_error(reply, "ERR", "Wrong number of args calling Redis command from script");
}

/* Whatever a command looks through or copies beyond its own words. For the digest a write has the old value looked
 * through, too. */
static void count_work(struct script_run *s, slice_t key, enum cache_access access)
{
    const struct cell *c = sm_cell(s->m, key);
    size_t had = c != NULL ? cell_item(c).value.len : 0;
    uint64_t writes = access == CACHE_WRITES ? key.len + had / CACHE_COPY_SHARE : 0;
    scripts_add_work(s->m->opt.scripts, WORK_KEY + writes + cache_op_passes(buf_slice(&s->code), had));
}

static void run_one(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    static const char arity[] = "-ERR wrong number of arguments";
    enum cache_access access = CACHE_READS;
    size_t at = reply->len;
    buf_clear(&s->code);
    if (!cache_op_encode(argv, argc, &s->code, &access, reply)) {
        if (access == CACHE_WRITES &&
            s->op->flags & READS_ONLY) { /* that comes first, whatever else is wrong with it */
            reply->len = at;
            may_write(s, false, reply);
        } else if (reply->len - at >= sizeof arity && memcmp(reply->ptr + at, arity, sizeof arity - 1) == 0) {
            reply->len = at;
            wrong_number(reply);
        }
    } else if (access == CACHE_READS || may_write(s, cache_op_growth(buf_slice(&s->code)) > 0, reply)) {
        slice_t key = argv[cache_op_is_object(argv[0]) ? 2 : 1];
        count_work(s, key, access);
        s->changed |= sm_run(s->m, &(struct batch_op){key, buf_slice(&s->code)}, s->x->wall_ms, reply);
    }
}

/* The commands that are one step over several keys here, too. */
static void run_multi(struct script_run *s, enum cache_multi kind, const slice_t *argv, uint32_t argc,
                      struct buf *reply)
{
    struct buf body = {0};
    enum cache_access access;
    bool sets = kind == CACHE_MULTI_MSETNX,
         ok = may_write(s, sets || kind == CACHE_MULTI_COPY || kind == CACHE_MULTI_COPY_REPLACE, reply);
    buf_put_u8(&body, (uint8_t)kind);
    buf_put_u64(&body, s->x->wall_ms);
    buf_put_u32(&body, sets ? argc / 2 : 2);
    for (uint32_t i = 1; i < (sets ? argc : 3) && ok; i += sets ? 2 : 1) {
        const slice_t set[] = {SLICE_LIT("SET"), argv[i], sets ? argv[i + 1] : SLICE_NONE};
        buf_clear(&s->code);
        ok = !sets || cache_op_encode(set, 3, &s->code, &access, reply);
        count_work(s, argv[i], CACHE_WRITES);
        cache_put_op(&body, argv[i], buf_slice(&s->code));
    }
    if (ok) {
        s->changed |= multi_run(s->m, reader_of(buf_slice(&body)), reply);
    }
    buf_fini(&body);
}

/* DEL, EXISTS and their like: one after the other, and a sum. The first error ends it. */
static void run_sum(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    struct buf one = {0};
    int64_t sum = 0;
    bool ok = true;
    for (uint32_t i = 1; i < argc && ok; i++) {
        const slice_t words[] = {argv[0], argv[i]};
        buf_clear(&one);
        run_one(s, words, 2, &one);
        ok = one.len > 1 && one.ptr[0] == ':';
        sum += ok ? one.ptr[1] - '0' : 0;
    }
    if (ok) {
        resp_int(reply, sum);
    } else {
        buf_append_slice(reply, buf_slice(&one));
    }
    buf_fini(&one);
}

static void run_mget(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    size_t at = reply->len;
    resp_array(reply, argc - 1);
    for (uint32_t i = 1; i < argc && reply->len - at <= SCRIPT_MEMORY_BYTES; i++) {
        const slice_t words[] = {SLICE_LIT("GET"), argv[i]};
        size_t from = reply->len;
        run_one(s, words, 2, reply);
        if (reply_refuses_other(slice_of(reply->ptr + from, reply->len - from))) {
            reply->len = from;
            resp_null(reply);
        }
    }
    if (reply->len - at > SCRIPT_MEMORY_BYTES) {
        reply->len = at;
        resp_error(reply, "ERR", "these values do not fit in the %d MiB that a script has", SCRIPT_MEMORY_BYTES >> 20);
    }
}

/* A value that is too long, or finds no room, leaves those before it. */
static void run_mset(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    struct buf one = {0};
    bool ok = true;
    for (uint32_t i = 1; i < argc && ok; i += 2) {
        const slice_t words[] = {SLICE_LIT("SET"), argv[i], argv[i + 1]};
        buf_clear(&one);
        run_one(s, words, 3, &one);
        ok = one.len > 0 && one.ptr[0] == '+';
    }
    buf_append_slice(reply, buf_slice(&one));
    buf_fini(&one);
}

/* Unix time as the entry says it: the same for all replicas, and during all of the script. */
static void run_time(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    (void)argv, (void)argc;
    resp_array(reply, 2);
    resp_bulk_u64(reply, s->x->wall_ms / 1000);
    resp_bulk_u64(reply, s->x->wall_ms % 1000 * 1000);
}

static void run_ping(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    (void)s;
    if (argc == 1) {
        resp_simple(reply, "PONG");
    } else {
        resp_bulk(reply, argv[1]);
    }
}

/* Commands that are no op of one key. last: the last word that is a key, counted from the end when it is below 0; 0:
 * there are none. */
static const struct script_key_command {
    const char *name;
    uint32_t argc_min, argc_max, step;
    int last;
    enum cache_multi multi;
    void (*run)(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply);
} COMMANDS[] = {
    {"DEL", 2, WORDS_MAX, 1, -1, 0, run_sum},
    {"UNLINK", 2, WORDS_MAX, 1, -1, 0, run_sum},
    {"EXISTS", 2, WORDS_MAX, 1, -1, 0, run_sum},
    {"TOUCH", 2, WORDS_MAX, 1, -1, 0, run_sum},
    {"MGET", 2, WORDS_MAX, 1, -1, 0, run_mget},
    {"MSET", 3, WORDS_MAX, 2, -2, 0, run_mset},
    {"MSETNX", 3, WORDS_MAX, 2, -2, CACHE_MULTI_MSETNX, NULL},
    {"RENAME", 3, 3, 1, 2, CACHE_MULTI_RENAME, NULL},
    {"RENAMENX", 3, 3, 1, 2, CACHE_MULTI_RENAMENX, NULL},
    {"COPY", 3, WORDS_MAX, 1, 2, CACHE_MULTI_COPY, NULL},
    {"TIME", 1, 1, 1, 0, 0, run_time},
    {"PING", 1, 2, 1, 0, 0, run_ping},
    {"ECHO", 2, 2, 1, 0, 0, run_ping},
};

static const struct script_key_command *find(slice_t name)
{
    for (size_t i = 0; i < sizeof COMMANDS / sizeof COMMANDS[0]; i++) {
        if (slice_ieq(name, COMMANDS[i].name)) {
            return &COMMANDS[i];
        }
    }
    return NULL;
}

/* Each name has a space behind it. */
static bool is_denied(slice_t denied, slice_t name)
{
    const uint8_t *at = denied.ptr, *end = denied.ptr + denied.len;
    while (at < end) {
        const uint8_t *space = memchr(at, ' ', (size_t)(end - at));
        const uint8_t *next = space != NULL ? space : end;
        if (name.len == (size_t)(next - at) && strncasecmp((const char *)at, (const char *)name.ptr, name.len) == 0) {
            return true;
        }
        at = next + 1;
    }
    return false;
}

static bool takes(const struct script_key_command *c, uint32_t argc, struct buf *reply)
{
    if (argc < c->argc_min || argc > c->argc_max) {
        wrong_number(reply);
        return false;
    }
    if (c->step == 2 && argc % 2 == 0) {
        resp_error(reply, "ERR", "wrong number of arguments for '%s' command",
                   c->multi == CACHE_MULTI_MSETNX ? "msetnx" : "mset");
        return false;
    }
    return true;
}

/* Returns what COPY is to do; 0: something else, and the reply says why. Keys of another database cannot be among those
 * of the script. */
static enum cache_multi copy_options(const struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    enum cache_multi copy = may_write(s, false, reply) ? CACHE_MULTI_COPY : 0;
    for (uint32_t i = 3; i < argc && copy != 0; i++) {
        bool database = slice_ieq(argv[i], "DB") && i + 1 < argc;
        int64_t number;
        uint32_t chosen;
        if (slice_ieq(argv[i], "REPLACE")) {
            copy = CACHE_MULTI_COPY_REPLACE;
        } else if (database && database_number(argv[i + 1], &chosen)) {
            if (chosen != database_of(s->op->prefix)) {
                resp_error(reply, "ERR", "a script copies keys within its database alone");
                return 0;
            }
            i++;
        } else {
            resp_error(reply, "ERR",
                       !database                            ? "syntax error"
                       : number_parse(argv[i + 1], &number) ? "DB index is out of range"
                                                            : "value is not an integer or out of range");
            return 0;
        }
    }
    return copy;
}

static void run_several(struct script_run *s, const struct script_key_command *c, slice_t *argv, uint32_t argc,
                        struct buf *reply)
{
    uint32_t last = c->last < 0 ? argc - (uint32_t)-c->last : (uint32_t)c->last;
    bool ok = takes(c, argc, reply);
    enum cache_multi multi = ok && c->multi == CACHE_MULTI_COPY ? copy_options(s, argv, argc, reply) : c->multi;
    ok = ok && (multi != 0 || c->multi == 0);
    for (uint32_t i = 1; i <= last && ok; i += c->step) {
        ok = stored_key(s, &argv[i], reply);
    }
    if (ok && c->run != NULL) {
        c->run(s, argv, argc, reply);
    } else if (ok) {
        run_multi(s, multi, argv, argc, reply);
    }
}

/* Redis has them, or this cluster does, but they are about more than a group's state, or about a connection. Whoever
 * changes this list changes what scripts are answered. */
static const char *why_not(slice_t name)
{
    static const char *const whole[] = {
        "SCAN",        "KEYS",    "RANDOMKEY", "DBSIZE",  "FLUSHALL", "FLUSHDB", "SWAPDB",     "LCS",    "EXPIRETIME",
        "PEXPIRETIME", "MEMORY",  "INFO",      "CONFIG",  "CLIENT",   "CLUSTER", "SELECT",     "MULTI",  "EXEC",
        "WATCH",       "UNWATCH", "DISCARD",   "EVAL",    "EVALSHA",  "EVAL_RO", "EVALSHA_RO", "SCRIPT", "SUBSCRIBE",
        "PUBLISH",     "AUTH",    "HELLO",     "MONITOR", "RESET",    "QUIT"};
    static const char *const begins[] = {"LOCK.", "SESSION.", "QUEUE.", "CACHE.", "CLUSTER.", "X", "ACL"};
    bool any = false;
    for (size_t i = 0; i < sizeof whole / sizeof whole[0] && !any; i++) {
        any = slice_ieq(name, whole[i]);
    }
    for (size_t i = 0; i < sizeof begins / sizeof begins[0] && !any; i++) {
        any = name.len >= strlen(begins[i]) && slice_ieq(slice_of(name.ptr, strlen(begins[i])), begins[i]);
    }
    return any ? "This Redis command is not allowed from script: it waits, concerns a connection or more than the "
                 "script's keys; send it outside of the script"
               : "Unknown Redis command called from script";
}

static bool stored_name(void *arg, slice_t *name, struct buf *reply)
{
    return stored_key(arg, name, reply);
}

/* A command that is about no key's value. */
static void run_other(struct script_run *s, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    const struct script_host_call c = {.argv = argv,
                                       .argc = argc,
                                       .wall_ms = s->x->wall_ms,
                                       .number = ++s->m->calls,
                                       .database = database_of(s->op->prefix),
                                       .read_only = s->op->flags & READS_ONLY,
                                       .user = s->op->user,
                                       .resolve_key = stored_name,
                                       .arg = s};
    scripts_add_work(s->m->opt.scripts, WORK_OTHER);
    if (s->m->opt.other == NULL || !s->m->opt.other(s->m->opt.other_arg, &c, reply)) {
        resp_error(reply, "ERR", "%s", why_not(argv[0]));
    }
}

/* A command of one key. */
static void run_op(struct script_run *s, slice_t *argv, uint32_t argc, struct buf *reply)
{
    uint32_t at = cache_op_is_object(argv[0]) ? 2 : 1;
    bool idle = at == 2 && argc == 3 && slice_ieq(argv[1], "IDLETIME"); /* it is kept by nodes, each its own */
    if (idle) {
        resp_error(reply, "ERR", "Unknown Redis command called from script");
    } else if (!cache_op_knows(argv[0])) {
        run_other(s, argv, argc, reply);
    } else if (argc <= at) {
        wrong_number(reply);
    } else if (stored_key(s, &argv[at], reply)) {
        run_one(s, argv, argc, reply);
    }
}

static void call(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    struct script_run *s = arg;
    slice_t few[FEW_WORDS], *words = argc <= FEW_WORDS ? few : xmalloc(argc * sizeof *words);
    memcpy(words, argv, argc * sizeof *words); /* keys among them become those of the entry */
    const struct script_key_command *c = find(words[0]);
    if (is_denied(s->op->denied, words[0])) {
        resp_error(reply, "ERR", "The user executing the script can't run this command or subcommand");
    } else if (c != NULL) {
        run_several(s, c, words, argc, reply);
    } else {
        run_op(s, words, argc, reply);
    }
    if (words != few) {
        free(words);
    }
}

bool script_run(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out)
{
    struct script_op op;
    struct script_run s = {.m = m, .x = x, .op = &op};
    struct batch_op o;
    bool ok = next_op(&r, &o) && get_script(o.op, &op), has_room = m->has_room, together = m->combined_reply;
    syn_assert(ok); /* script_valid */
    if (m->opt.scripts == NULL) {
        resp_error(out, "ERR", "this memory runs no scripts");
        return false;
    }
    uint32_t n_keys = op.flags & KEYED ? x->n : 0;
    slice_t *words = xmalloc((n_keys + op.n_args + 1) * sizeof *words);
    for (uint32_t i = 0; i < n_keys; i++) {
        words[i] = slice_of(o.key.ptr + op.prefix.len, o.key.len - op.prefix.len);
        next_op(&r, &o);
    }
    for (uint32_t i = 0; i < op.n_args; i++) {
        words[n_keys + i] = reader_bytes(&op.args);
    }
    s.keys = words;
    s.n_keys = n_keys;
    place_keys(&s);
    op.flags |= scripts_is_read_only(op.text) ? READS_ONLY : 0;
    m->has_room = false;
    m->combined_reply = true;
    s.full = !sm_has_room(m, 0, 1);
    m->beyond = BEYOND_BYTES; /* who began finds room to the end, as in Redis: else the bound would part what belongs
                                 together */
    int64_t work_before = m->script_work;
    scripts_run(m->opt.scripts,
                &(struct script_request){.text = op.text,
                                         .keys = words,
                                         .n_keys = n_keys,
                                         .args = words + n_keys,
                                         .n_args = op.n_args,
                                         .work = &m->script_work},
                &(struct script_host){.arg = &s, .call = call}, out);
    m->script_account.spent +=
        m->cluster_version >= FEATURE_SCRIPT_BUDGET ? (uint64_t)(work_before - m->script_work) : 0;
    m->beyond = 0;
    m->has_room = has_room;
    m->combined_reply = together;
    free(words);
    free(s.places);
    buf_fini(&s.code);
    return s.changed;
}
