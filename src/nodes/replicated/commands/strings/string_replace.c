/* Implements SET and the other commands that replace a whole string, and the conditional deletions. */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/keys/expire.h"
#include "nodes/replicated/commands/keys/key_arguments.h"
#include "nodes/replicated/commands/strings/since_option.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/fenced_write.h"
#include "nodes/replicated/engine/string_value.h"

#include "utils/number.h"
#include "utils/settings/units.h"

enum condition { ALWAYS, IF_ABSENT, IF_EXISTS, IF_EQUAL, IF_NOT_EQUAL };

struct set_options {
    uint32_t value_arg; /* the index of the value in argv */
    enum condition condition;
    slice_t compared; /* the argument of IFEQ or IFNE */
    struct expiry_option expiry;
    bool returns_old, returns_count;
    uint32_t fence_arg, fill_arg, since_arg; /* the indexes of the options FENCE, FILL and SINCE, or 0 */
    uint64_t fence_token, fill_token;
};

/* Returns ALWAYS if the argument names no condition. */
static enum condition condition_named(slice_t arg)
{
    static const char *const NAMES[] = {
        [IF_ABSENT] = "NX", [IF_EXISTS] = "XX", [IF_EQUAL] = "IFEQ", [IF_NOT_EQUAL] = "IFNE"};
    for (enum condition k = IF_ABSENT; k <= IF_NOT_EQUAL; k++) {
        if (slice_ieq(arg, NAMES[k])) {
            return k;
        }
    }
    return ALWAYS;
}

bool set_is_condition(slice_t arg)
{
    return condition_named(arg) != ALWAYS;
}

/* Consumes the condition at argv[*i]. Returns false if it is none, or contradicts an earlier one. */
static bool parse_condition(const struct command_context *c, uint32_t *i, struct set_options *o)
{
    enum condition k = condition_named(c->argv[*i]);
    bool compares = k >= IF_EQUAL;
    if (k == ALWAYS || (o->condition != ALWAYS && o->condition != k) || (compares && *i + 1 == c->argc)) {
        return false;
    }
    o->condition = k;
    o->compared = compares ? c->argv[++*i] : SLICE_NONE;
    return true;
}

/* Sets *holds if the key meets the condition. Returns false with an error in the reply. */
static bool test_condition(struct command_context *c, const struct set_options *o, const struct key *key, bool *holds)
{
    if (o->condition < IF_EQUAL) {
        *holds = o->condition == ALWAYS || (key->type == KEY_ABSENT) == (o->condition == IF_ABSENT);
        return true;
    }
    bool equal, ok = string_compare(c, key, o->compared, &equal);
    *holds = equal == (o->condition == IF_EQUAL);
    return ok;
}

static bool parse_token(struct command_context *c, slice_t arg, const char *option, uint64_t *token)
{
    slice_t rest;
    return (units_digits(arg, token, &rest) && rest.len == 0) ||
           command_error(c, "ERR", "the token of %s must be a whole number between 0 and %llu", option,
                         (unsigned long long)UINT64_MAX);
}

static bool parse_fence(struct command_context *c, struct set_options *o)
{
    size_t len = c->argv[o->fence_arg + 1].len;
    if (len == 0 || len > LIMIT_KEY_BYTES) {
        return command_error(c, len == 0 ? "ERR" : "LIMIT",
                             "the resource of FENCE must have between 1 and %d bytes, not %zu", LIMIT_KEY_BYTES, len);
    }
    return parse_token(c, c->argv[o->fence_arg + 2], "FENCE", &o->fence_token);
}

static bool parse_fill(struct command_context *c, struct set_options *o)
{
    if (c->large_arg != 0) {
        return command_error(c, "LIMIT",
                             "not done: a right to fill takes a value of at most %d bytes; write a longer one without "
                             "FILL",
                             LIMIT_VALUE_BYTES);
    }
    if (o->fill_arg + 1 == c->argc) {
        return command_error(c, "ERR", "syntax error: FILL token, the token that CACHE.LEASE gave");
    }
    return parse_token(c, c->argv[o->fill_arg + 1], "FILL", &o->fill_token);
}

static bool parse_set_options(struct command_context *c, struct set_options *o)
{
    for (uint32_t i = 3; i < c->argc; i++) {
        if (slice_ieq(c->argv[i], "GET")) {
            o->returns_old = true;
        } else if (slice_ieq(c->argv[i], "FENCE") && i + 2 < c->argc) {
            o->fence_arg = i;
            i += 2;
        } else if (slice_ieq(c->argv[i], "FILL") && o->fill_arg == 0) {
            o->fill_arg = i++;
        } else if (since_is_at(c, i) && o->since_arg == 0) {
            o->since_arg = i++;
        } else if ((!parse_condition(c, &i, o) && !expiry_option_parse(c, &i, &o->expiry)) ||
                   o->expiry.kind == EXPIRY_PERSIST) {
            return command_syntax_error(c);
        }
    }
    if (o->since_arg != 0 && (o->condition != ALWAYS || o->returns_old || o->fill_arg != 0)) {
        return command_error(c, "ERR", "syntax error: SINCE excludes other conditions, GET and FILL");
    }
    return (o->fill_arg == 0 || parse_fill(c, o)) && (o->fence_arg == 0 || parse_fence(c, o));
}

/* Applies the option FENCE to the opened key. Returns false, with an error in the reply, if the token is stale. Sets
 * *raised if the key's guard has changed. */
static bool apply_fence(struct command_context *c, const struct set_options *o, struct key *key, bool *raised)
{
    slice_t resource = c->argv[o->fence_arg + 1];
    key_load_guard(c, key, resource);
    bool same = slice_eq(resource, key->guard);
    /* A transaction has checked the lock before its first command, which may have released it. */
    bool is_checked = c->nested && !c->in_script;
    uint64_t newest = key->token;
    if ((same && o->fence_token < key->token) ||
        (!is_checked && lock_has_passed_on(c->run, c->db, resource, o->fence_token, &newest))) {
        return command_error(c, "FENCED", "token %llu of '%.*s' is old, %llu was seen: the lock was lost, stop",
                             (unsigned long long)o->fence_token,
                             resource.len < LIMIT_ERROR_ECHO_BYTES ? (int)resource.len : LIMIT_ERROR_ECHO_BYTES,
                             (const char *)resource.ptr, (unsigned long long)newest);
    }
    *raised = !same || o->fence_token > key->token;
    key->guard = resource;
    key->token = o->fence_token;
    return true;
}

static bool reply_set(struct command_context *c, const struct set_options *o, const struct key *key, bool done)
{
    if (o->returns_old) {
        return string_reply(c, key);
    }
    if (o->returns_count) {
        resp_int(c->reply, done);
    } else if (done) {
        buf_append_slice(c->reply, SLICE_LIT("+OK\r\n"));
    } else {
        resp_null(c->reply);
    }
    return true;
}

/* Gives an opened key a value and an expiry. Returns false if an absent key stays absent, because the time has passed.
 */
static bool assign(const struct command_context *c, struct key *key, slice_t value, const struct expiry_option *expiry)
{
    bool existed = key->type != KEY_ABSENT;
    key->type = KEY_STRING;
    key->value = value;
    key->expire_ms = expiry->kind == EXPIRY_KEEPTTL ? key->expire_ms : 0;
    if (expiry_option_has_time(expiry)) {
        key_set_deadline(c, key, expiry->deadline_ms);
    }
    return existed || key->type != KEY_ABSENT;
}

static void notify_set(struct command_context *c, const struct key *key, const struct expiry_option *expiry)
{
    key_event(c, key->name, KEY_STRING, "set");
    if (expiry_option_has_time(expiry)) {
        key_deadline_event(c, key);
    }
}

static void set_opened_key(struct command_context *c, struct set_options *o, struct key *key)
{
    bool done, changes = false, guard_raised = false;
    if ((o->fence_arg != 0 && !apply_fence(c, o, key, &guard_raised)) || !test_condition(c, o, key, &done) ||
        !reply_set(c, o, key, done)) {
        return;
    }
    if (done) {
        key->large = c->large_arg == o->value_arg;
        key->filled = o->fill_arg != 0;
        changes = assign(c, key, c->argv[o->value_arg], &o->expiry);
    }
    if (o->condition == ALWAYS && o->fence_arg == 0 && o->expiry.kind <= EXPIRY_PX) {
        key_overwritten(c);
    }
    /* A token counts as seen even if the command's own condition has failed. */
    if ((guard_raised || changes) && key_modified(c, key) && changes) {
        notify_set(c, key, &o->expiry);
    }
}

static void set_key(struct command_context *c, struct set_options *o)
{
    struct key key;
    enum key_type expected = o->returns_old || o->condition >= IF_EQUAL ? KEY_STRING : KEY_ANY;
    if ((o->expiry.kind != EXPIRY_OMITTED && !expiry_option_resolve(c, &o->expiry)) ||
        !command_string_fits(c, c->argv[o->value_arg].len)) {
        return;
    }
    if (o->fill_arg == 0 && key_open_write(c, c->argv[1], expected, &key)) {
        set_opened_key(c, o, &key);
    } else if (o->fill_arg != 0 && key_open_fill(c, c->argv[1], o->fill_token, expected, &key)) {
        set_opened_key(c, o, &key);
        key_close_fill(c, c->argv[1]);
    }
}

static void set_command(struct command_context *c)
{
    struct set_options o = {.value_arg = 2};
    struct since since;
    if (!parse_set_options(c, &o)) {
        return;
    }
    if (o.since_arg == 0) {
        set_key(c, &o);
    } else if (since_holds(c, o.since_arg + 1, &since)) {
        set_key(c, &o);
        since_finish(c, &since);
    }
}

static void setnx_command(struct command_context *c)
{
    set_key(c, &(struct set_options){.value_arg = 2, .condition = IF_ABSENT, .returns_count = true});
}

static void getset_command(struct command_context *c)
{
    set_key(c, &(struct set_options){.value_arg = 2, .returns_old = true});
}

static void setex_command(struct command_context *c)
{
    set_key(c, &(struct set_options){.value_arg = 3, .expiry = {.kind = EXPIRY_EX, .amount = c->argv[2]}});
}

static void psetex_command(struct command_context *c)
{
    set_key(c, &(struct set_options){.value_arg = 3, .expiry = {.kind = EXPIRY_PX, .amount = c->argv[2]}});
}

/* The keys and values from argv[first] up to argv[end], which is not included, and the expiry that they get. */
struct pairs {
    uint32_t first, end;
    struct expiry_option expiry;
    bool any_exists, any_absent; /* set by check_pairs() */
};

/* Checks all pairs before any is written. */
static bool check_pairs(struct command_context *c, struct pairs *p)
{
    struct key key;
    bool valid = (p->end - p->first) % 2 == 0 || command_arity_error(c);
    for (uint32_t i = p->first; i < p->end && valid; i += 2) {
        valid = command_string_fits(c, c->argv[i + 1].len) && key_open_read(c, c->argv[i], KEY_ANY, &key);
        p->any_exists |= valid && key.type != KEY_ABSENT;
        p->any_absent |= valid && key.type == KEY_ABSENT;
    }
    return valid;
}

/* Checks memory and work for all pairs, so that none of them can fail after the first. */
static bool prepay_pairs(struct command_context *c, const struct pairs *p)
{
    uint64_t growth = 0, bytes = 0;
    for (uint32_t i = p->first; i < p->end; i += 2) {
        growth += string_growth(c, c->argv[i], c->argv[i + 1].len);
        bytes += c->argv[i + 1].len;
    }
    /* Only in database 0 can the keys name several databases. Each of those then needs room for the whole command. */
    for (uint32_t i = p->first, checked = 0; i < p->end; i += 2) {
        uint32_t bit = 1u << database_of(c->argv[i]);
        if (!(checked & bit) && !command_has_room(c, c->argv[i], growth)) {
            return false;
        }
        checked |= bit;
    }
    c->prepaid = command_charge(c, bytes / COPY_BYTES_PER_WORK);
    return c->prepaid;
}

static bool set_pairs(struct command_context *c, const struct pairs *p)
{
    struct key key;
    if (p->end - p->first > 2 && command_limits(c)->runs_to_end && !prepay_pairs(c, p)) {
        return false;
    }
    for (uint32_t i = p->first; i < p->end; i += 2) {
        if (!key_open_write(c, c->argv[i], KEY_ANY, &key)) {
            return false;
        }
        key.large = false;
        if (!assign(c, &key, c->argv[i + 1], &p->expiry)) {
            continue;
        }
        if (!key_modified(c, &key)) {
            return false;
        }
        notify_set(c, &key, &p->expiry);
    }
    return true;
}

static void mset_command(struct command_context *c)
{
    struct pairs p = {.first = 1, .end = c->argc};
    if (check_pairs(c, &p) && set_pairs(c, &p)) {
        key_overwritten(c);
        resp_simple(c->reply, "OK");
    }
}

static void msetnx_command(struct command_context *c)
{
    struct pairs p = {.first = 1, .end = c->argc};
    if (check_pairs(c, &p) && (p.any_exists || set_pairs(c, &p))) {
        resp_int(c->reply, !p.any_exists);
    }
}

static bool parse_msetex(struct command_context *c, struct pairs *p, struct set_options *o)
{
    int64_t count;
    if (!number_parse(c->argv[1], &count) || count < 1 || count > INT32_MAX) {
        return command_error(c, "ERR", "invalid numkeys value");
    }
    if (count > (c->argc - p->first) / 2) {
        return command_error(c, "ERR", "wrong number of key-value pairs");
    }
    p->end = p->first + 2 * (uint32_t)count;
    for (uint32_t i = p->end; i < c->argc; i++) {
        bool known = parse_condition(c, &i, o) || expiry_option_parse(c, &i, &p->expiry);
        if (!known || o->condition >= IF_EQUAL || p->expiry.kind == EXPIRY_PERSIST) {
            return command_syntax_error(c);
        }
    }
    return expiry_option_resolve(c, &p->expiry);
}

static void msetex_command(struct command_context *c)
{
    struct pairs p = {.first = 2};
    struct set_options o = {0};
    if (!parse_msetex(c, &p, &o) || !check_pairs(c, &p)) {
        return;
    }
    bool refused = (o.condition == IF_ABSENT && p.any_exists) || (o.condition == IF_EXISTS && p.any_absent);
    if (refused || set_pairs(c, &p)) {
        resp_int(c->reply, !refused);
    }
}

static void delete_if(struct command_context *c, const struct set_options *o)
{
    struct key key;
    bool holds;
    if (key_open_write(c, c->argv[1], o->condition == ALWAYS ? KEY_ANY : KEY_STRING, &key) &&
        test_condition(c, o, &key, &holds)) {
        bool deletes = key.type != KEY_ABSENT && holds;
        resp_int(c->reply, deletes);
        if (deletes && key_delete(c, &key)) {
            key_event(c, key.name, KEY_ANY, "del");
        }
    }
}

static void delete_since(struct command_context *c, uint32_t mark_arg)
{
    struct since since;
    if (c->run->env.cluster.layout->streams_apart && c->run->env.version < FEATURE_ORDERED_WRITES) {
        command_error(c, "ERR", "syntax error: DELEX has no SINCE where streams are stored apart, use WATCH and DEL");
    } else if (since_holds(c, mark_arg, &since)) {
        delete_if(c, &(struct set_options){0});
        since_finish(c, &since);
    }
}

static void delex_command(struct command_context *c)
{
    struct set_options o = {0};
    uint32_t i = 2;
    if (c->argc > 4) {
        command_arity_error(c);
    } else if (since_is_at(c, i)) {
        delete_since(c, i + 1);
    } else if (c->argc > 2 && (!parse_condition(c, &i, &o) || o.condition < IF_EQUAL)) {
        command_syntax_error(c);
    } else {
        delete_if(c, &o);
    }
}

static void delifeq_command(struct command_context *c)
{
    delete_if(c, &(struct set_options){.condition = IF_EQUAL, .compared = c->argv[2]});
}

#define SETS (KEY_WRITE | CMD_LONG_ARG)
#define STORES (TRAIT_CACHED | TRAIT_GROWS)

static const struct command ROWS[] = {
    {"SET", -3, SETS, handle_set, "string", "Sets a key to a string, always or under a condition.",
     "key value [NX | XX | IFEQ value | IFNE value | SINCE mark] [GET] [EX seconds | PX milliseconds | EXAT "
     "unix-seconds | PXAT "
     "unix-milliseconds | KEEPTTL] [FENCE resource token] [FILL token]",
     "0.3.0", FEATURE_ENGINE,
     NAMES(1, 1, 1, {.kind = NAME_KEY, .first = 1},
           {.kind = NAME_RESOURCE,
            .first = 3,
            .keyword = "FENCE",
            .options = "EX PX EXAT PXAT IFEQ IFNE FENCE FENCE FILL",
            .no_db_prefix = true}),
     set_command, STORES | TRAIT_CONDITIONAL},
    {"SETNX", 3, SETS | CMD_FAST, engine_handle, "string", "Sets a key if it does not exist.", "key value", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, setnx_command, STORES | TRAIT_CONDITIONAL},
    {"SETEX", 4, SETS, engine_handle, "string", "Sets a key with a time to live in seconds.", "key seconds value",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, setex_command, STORES},
    {"PSETEX", 4, SETS, engine_handle, "string", "Sets a key with a time to live in milliseconds.",
     "key milliseconds value", "0.3.0", FEATURE_ENGINE, ONE_KEY, psetex_command, STORES},
    {"GETSET", 3, SETS | CMD_FAST | CMD_BIG_REPLY, engine_handle, "string",
     "Sets a key and returns its previous value.", "key value", "0.3.0", FEATURE_ENGINE, ONE_KEY, getset_command,
     STORES},
    {"MSET", -3, KEY_WRITE | CMD_MANY_BYTES, engine_handle_keys, "string", "Sets several keys.",
     "key value [key value ...]", "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, -1, 2), mset_command, STORES},
    {"MSETNX", -3, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "string",
     "Sets several keys atomically if none of them exists.", "key value [key value ...]", "0.3.0", FEATURE_ENGINE,
     PLAIN_NAMES(NAME_KEY, 1, -1, 2), msetnx_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"MSETEX", -4, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "string",
     "Sets several keys and their expiry atomically, always or if none or all of them exist.",
     "numkeys key value [key value ...] [NX | XX] [" EXPIRY_TIME_SYNTAX " | KEEPTTL]", "0.7.0", FEATURE_REDIS_7_4,
     NAMES(0, 0, 0, {.kind = NAME_KEY, .first = 1, .step = 2, .has_count = true}), msetex_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"DELIFEQ", 3, KEY_WRITE | CMD_FAST, engine_handle, "string", "The same as DELEX with IFEQ.", "key value", "0.7.0",
     FEATURE_REDIS_7_4, ONE_KEY, delifeq_command, TRAIT_CACHED | TRAIT_FREES},
    {"DELEX", -2, KEY_WRITE | CMD_FAST, handle_delex, "generic",
     "Deletes a key, optionally only if its value equals, or differs from, a given one, or if it is unchanged since a "
     "mark.",
     "key [IFEQ value | IFNE value | SINCE mark]", "0.3.0", FEATURE_ENGINE, ONE_KEY, delex_command,
     TRAIT_CACHED | TRAIT_FREES},
};
const struct command_table string_replace_rows = COMMAND_TABLE(ROWS);
