/* Implements the commands that set and show the expiry of a key of any type. Deadlines are kept on the clock of the
 * context (docs/internals/time.md). A Unix time is converted by the difference between that clock and the wall clock.
 */
#include "nodes/replicated/commands/keys/expire.h"

#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/string_value.h"

/* The longest time to live. It leaves room for the clock's current value. */
#define TTL_MS_MAX (INT64_MAX - (INT64_C(1) << 45))

static int64_t clamp(__int128 value)
{
    return value > INT64_MAX ? INT64_MAX : value < INT64_MIN ? INT64_MIN : (int64_t)value;
}

bool expiry_invalid_time(struct command_context *c)
{
    char name[COMMAND_NAME_MAX + 1];
    command_lower_name(c->cmd, name);
    return command_error(c, "ERR", "invalid expire time in '%s' command", name);
}

/* Parses a time into milliseconds. Returns false with an error in the reply. */
static bool parse_time(struct command_context *c, slice_t arg, unsigned form, int64_t *ms)
{
    if (!command_int(c, arg, ms)) {
        return false;
    }
    bool overflows = form & IN_SECONDS && __builtin_mul_overflow(*ms, 1000, ms);
    return (!overflows && (form & AS_UNIX_TIME || *ms <= TTL_MS_MAX)) || expiry_invalid_time(c);
}

int64_t expiry_deadline(const struct command_context *c, unsigned form, int64_t ms)
{
    return clamp((__int128)c->now_ms + ms - (form & AS_UNIX_TIME ? c->wall_ms : 0));
}

void key_set_deadline(const struct command_context *c, struct key *key, int64_t deadline_ms)
{
    bool passed = deadline_ms <= 0 || (uint64_t)deadline_ms <= c->now_ms;
    key->expire_ms = passed ? 0 : (uint64_t)deadline_ms;
    key->type = passed ? KEY_ABSENT : key->type;
}

void key_deadline_event(struct command_context *c, const struct key *key)
{
    key_event(c, key->name, KEY_ANY, key->type == KEY_ABSENT ? "del" : "expire");
}

void key_persist(struct command_context *c, struct key *key)
{
    bool expires = key->expire_ms != 0;
    key->expire_ms = 0;
    if (expires && key_modified(c, key)) {
        key_event(c, key->name, KEY_ANY, "persist");
    }
}

bool expiry_option_parse(const struct command_context *c, uint32_t *i, struct expiry_option *e)
{
    static const char *const NAMES[] = {"", "EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST"};
    for (unsigned kind = EXPIRY_EX; kind <= EXPIRY_PERSIST; kind++) {
        bool has_amount = kind < EXPIRY_KEEPTTL;
        if (slice_ieq(c->argv[*i], NAMES[kind]) && (e->kind == EXPIRY_OMITTED || e->kind == kind) &&
            (!has_amount || *i + 1 < c->argc)) {
            e->kind = kind;
            e->amount = has_amount ? c->argv[++*i] : SLICE_NONE;
            return true;
        }
    }
    return false;
}

bool expiry_option_resolve(struct command_context *c, struct expiry_option *e)
{
    int64_t ms;
    if (!expiry_option_has_time(e)) {
        return true;
    }
    unsigned form = expiry_option_form(e);
    if (!parse_time(c, e->amount, form, &ms) || (ms <= 0 && !expiry_invalid_time(c))) {
        return false;
    }
    e->deadline_ms = expiry_deadline(c, form, ms);
    return true;
}

/* --- EXPIRE */

struct expire_options {
    bool nx, xx, gt, lt;
    bool if_equal, adds;
    slice_t compared;
};

static bool parse_expire_options(struct command_context *c, unsigned form, struct expire_options *o)
{
    for (uint32_t i = 3; i < c->argc; i++) {
        slice_t arg = c->argv[i];
        bool *flag = slice_ieq(arg, "NX")   ? &o->nx
                     : slice_ieq(arg, "XX") ? &o->xx
                     : slice_ieq(arg, "GT") ? &o->gt
                     : slice_ieq(arg, "LT") ? &o->lt
                                            : NULL;
        if (flag != NULL) {
            *flag = true;
        } else if (slice_ieq(arg, "IFEQ") && i + 1 < c->argc) {
            o->if_equal = true;
            o->compared = c->argv[++i];
        } else if (slice_ieq(arg, "ADD") && o->if_equal && !(form & AS_UNIX_TIME)) {
            o->adds = true;
        } else {
            return command_error(c, "ERR", "Unsupported option %.*s",
                                 arg.len < LIMIT_ERROR_ECHO_BYTES ? (int)arg.len : LIMIT_ERROR_ECHO_BYTES,
                                 (const char *)arg.ptr);
        }
    }
    const char *clash = o->nx && (o->xx || o->gt || o->lt) ? "NX and XX, GT or LT"
                        : o->gt && o->lt                   ? "GT and LT"
                                                           : NULL;
    return clash == NULL || command_error(c, "ERR", "%s options at the same time are not compatible", clash);
}

/* A key without an expiry counts as expiring later than any deadline. */
static bool options_allow(const struct expire_options *o, const struct key *key, int64_t deadline_ms)
{
    bool expires = key->expire_ms != 0;
    bool later = expires && deadline_ms > 0 && (uint64_t)deadline_ms > key->expire_ms;
    bool sooner = !expires || deadline_ms < 0 || (uint64_t)deadline_ms < key->expire_ms;
    return !(o->nx && expires) && !((o->xx || o->adds) && !expires) && !(o->gt && !later) && !(o->lt && !sooner);
}

static void set_expiry(struct command_context *c, unsigned form)
{
    struct expire_options o = {0};
    struct key key;
    int64_t ms;
    bool equal = true;
    /* IFEQ renews a lock, so it must not delete the key. */
    if (!parse_expire_options(c, form, &o) || !parse_time(c, c->argv[2], form, &ms) ||
        (o.if_equal && ms < (o.adds ? 0 : 1) && !expiry_invalid_time(c)) ||
        !key_open_write(c, c->argv[1], KEY_ANY, &key) || (o.if_equal && !string_compare(c, &key, o.compared, &equal))) {
        return;
    }
    int64_t deadline_ms = o.adds ? clamp((__int128)key.expire_ms + ms) : expiry_deadline(c, form, ms);
    bool sets = key.type != KEY_ABSENT && equal && options_allow(&o, &key, deadline_ms);
    resp_int(c->reply, sets);
    if (sets) {
        key_set_deadline(c, &key, deadline_ms);
        if (key_modified(c, &key)) {
            key_deadline_event(c, &key);
        }
    }
}

static void expire_command(struct command_context *c)
{
    set_expiry(c, IN_SECONDS);
}

static void pexpire_command(struct command_context *c)
{
    set_expiry(c, IN_MILLISECONDS);
}

static void expireat_command(struct command_context *c)
{
    set_expiry(c, IN_SECONDS | AS_UNIX_TIME);
}

static void pexpireat_command(struct command_context *c)
{
    set_expiry(c, AS_UNIX_TIME);
}

static void persist_command(struct command_context *c)
{
    struct key key;
    if (key_open_write(c, c->argv[1], KEY_ANY, &key)) {
        resp_int(c->reply, key.expire_ms != 0);
        key_persist(c, &key);
    }
}

/* --- TTL */

static void show_expiry(struct command_context *c, unsigned form)
{
    struct key key;
    if (!key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        return;
    }
    __int128 ms = (__int128)key.expire_ms - c->now_ms + (form & AS_UNIX_TIME ? c->wall_ms : 0);
    resp_int(c->reply, key.type == KEY_ABSENT ? -2
                       : key.expire_ms == 0   ? -1
                                              : clamp(form & IN_SECONDS ? (ms + 500) / 1000 : ms));
}

static void ttl_command(struct command_context *c)
{
    show_expiry(c, IN_SECONDS);
}

static void pttl_command(struct command_context *c)
{
    show_expiry(c, IN_MILLISECONDS);
}

static void expiretime_command(struct command_context *c)
{
    show_expiry(c, IN_SECONDS | AS_UNIX_TIME);
}

static void pexpiretime_command(struct command_context *c)
{
    show_expiry(c, AS_UNIX_TIME);
}

#define SETS_EXPIRY (TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_EXPIRY_ONLY | TRAIT_FREES)

/* EXPIRETIME does not use cached copies, which know only the remaining time. Each node would report another instant. */
static const struct command ROWS[] = {
    {"EXPIRE", -3, KEY_WRITE | CMD_FAST, engine_handle, "generic", "Sets a key's time to live in seconds.",
     "key seconds [NX | XX | GT | LT] [IFEQ value [ADD]]", "0.3.0", FEATURE_ENGINE, ONE_KEY, expire_command,
     SETS_EXPIRY},
    {"PEXPIRE", -3, KEY_WRITE | CMD_FAST, engine_handle, "generic",
     "Sets a key's time to live in milliseconds. IFEQ requires the given value, and ADD adds to the remaining time.",
     "key milliseconds [NX | XX | GT | LT] [IFEQ value [ADD]]", "0.3.0", FEATURE_ENGINE, ONE_KEY, pexpire_command,
     SETS_EXPIRY},
    {"EXPIREAT", -3, KEY_WRITE | CMD_FAST, engine_handle, "generic", "Sets when a key expires, in Unix seconds.",
     "key unix-seconds [NX | XX | GT | LT] [IFEQ value]", "0.3.0", FEATURE_ENGINE, ONE_KEY, expireat_command,
     SETS_EXPIRY},
    {"PEXPIREAT", -3, KEY_WRITE | CMD_FAST, engine_handle, "generic", "Sets when a key expires, in Unix milliseconds.",
     "key unix-milliseconds [NX | XX | GT | LT] [IFEQ value]", "0.3.0", FEATURE_ENGINE, ONE_KEY, pexpireat_command,
     SETS_EXPIRY},
    {"PERSIST", 2, KEY_WRITE | CMD_FAST, engine_handle, "generic", "Removes a key's expiry.", "key", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, persist_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_EXPIRY_ONLY},
    {"TTL", 2, KEY_READ | CMD_FAST, engine_handle, "generic", "Returns a key's time to live in seconds.", "key",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, ttl_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_NO_TOUCH},
    {"PTTL", 2, KEY_READ | CMD_FAST, engine_handle, "generic", "Returns a key's time to live in milliseconds.", "key",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, pttl_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_NO_TOUCH},
    {"EXPIRETIME", 2, KEY_READ, engine_handle, "generic", "Returns when a key expires, in Unix seconds.", "key",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, expiretime_command, TRAIT_ANY_TYPE},
    {"PEXPIRETIME", 2, KEY_READ, engine_handle, "generic", "Returns when a key expires, in Unix milliseconds.", "key",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, pexpiretime_command, TRAIT_ANY_TYPE},
};
const struct command_table expire_rows = COMMAND_TABLE(ROWS);
