/* Implements the commands that set and show the expiry of a hash's fields, and HGETDEL. A field's deadline is its
 * element's score, and is on the same clock as those of keys (expire.c). */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/collection.h"

#include "nodes/replicated/commands/keys/expire.h"

/* The latest Unix time that Redis accepts for a field. */
#define FIELD_TIME_MS_MAX ((INT64_C(1) << 46) - 1)

/* The replies for a single field. */
enum { NO_FIELD = -2, NO_EXPIRY = -1, NOT_CHANGED = 0, CHANGED = 1, DELETED = 2 };

enum condition { ALWAYS, IF_NONE, IF_ANY, IF_LATER, IF_SOONER };

/* Checks the arguments "FIELDS numfields field [field ...]", which begin at argv[at], and starts the reply. */
static bool begin_fields(struct command_context *c, uint32_t at, const char *invalid_count)
{
    uint64_t count;
    if (!slice_ieq(c->argv[at], "FIELDS")) {
        return command_error(c, "ERR", "Mandatory argument FIELDS is missing or not at the right position");
    }
    if (!command_at_least(c, c->argv[at + 1], 1, invalid_count, &count)) {
        return false;
    }
    if (count != c->argc - at - 2) {
        return command_error(c, "ERR", "The `numfields` parameter must match the number of arguments");
    }
    resp_array(c->reply, (uint32_t)count);
    return true;
}

#define INVALID_FIELD_COUNT "Number of fields must be a positive integer"

/* --- HEXPIRE */

/* Looks up the fields from argv[first] up to argv[end], which charges for their values, and returns the total length of
 * those. Changing an expiry copies the value, and a command cannot be stopped after its first change. */
static uint64_t pay_for_values(struct command_context *c, struct collection *hash, uint32_t first, uint32_t end)
{
    uint64_t bytes = 0;
    struct element field;
    for (uint32_t i = first; i < end; i++) {
        bytes += collection_find(hash, c->argv[i], &field) ? field.value.len : 0;
    }
    return bytes;
}

static bool parse_deadline(struct command_context *c, slice_t arg, unsigned form, int64_t *deadline_ms)
{
    int64_t amount, unit_ms = form & IN_SECONDS ? 1000 : 1, base_ms = form & AS_UNIX_TIME ? 0 : (int64_t)c->wall_ms;
    if (!command_int(c, arg, &amount)) {
        return false;
    }
    if (amount < 0) {
        return command_error(c, "ERR", "invalid expire time, must be >= 0");
    }
    if (amount > (FIELD_TIME_MS_MAX - base_ms) / unit_ms) {
        return expiry_invalid_time(c);
    }
    *deadline_ms = expiry_deadline(c, form, amount * unit_ms);
    return true;
}

static enum condition parse_condition(slice_t arg)
{
    return slice_ieq(arg, "NX")   ? IF_NONE
           : slice_ieq(arg, "XX") ? IF_ANY
           : slice_ieq(arg, "GT") ? IF_LATER
           : slice_ieq(arg, "LT") ? IF_SOONER
                                  : ALWAYS;
}

/* A field without an expiry, whose `old_ms` is 0, counts as expiring later than any deadline. */
static bool condition_holds(enum condition condition, int64_t old_ms, int64_t new_ms)
{
    if (old_ms == 0) {
        return condition != IF_ANY && condition != IF_LATER;
    }
    return condition == IF_LATER ? new_ms > old_ms : condition == IF_SOONER ? new_ms < old_ms : condition != IF_NONE;
}

static void set_expiry(struct command_context *c, unsigned form)
{
    struct collection hash;
    struct element field;
    int64_t deadline_ms = 0;
    enum condition condition = parse_condition(c->argv[3]);
    uint32_t at = condition == ALWAYS ? 3 : 4;
    if (!collection_open_write(c, c->argv[1], KEY_HASH, &hash) || !parse_deadline(c, c->argv[2], form, &deadline_ms) ||
        !begin_fields(c, at, "Parameter `numFields` should be greater than 0")) {
        return;
    }
    bool passed = deadline_ms <= (int64_t)c->now_ms;
    pay_for_values(c, &hash, at + 2, c->argc);
    for (uint32_t i = at + 2; i < c->argc; i++) {
        if (!collection_find(&hash, c->argv[i], &field)) {
            resp_int(c->reply, NO_FIELD);
        } else if (!condition_holds(condition, (int64_t)field.score, deadline_ms)) {
            resp_int(c->reply, NOT_CHANGED);
        } else if (passed) {
            collection_remove(&hash, c->argv[i]);
            resp_int(c->reply, DELETED);
        } else {
            field.score = (uint64_t)deadline_ms;
            collection_put(&hash, &field);
            resp_int(c->reply, CHANGED);
        }
    }
    collection_modified(&hash, passed ? "hdel" : "hexpire");
}

static void hexpire_command(struct command_context *c)
{
    set_expiry(c, IN_SECONDS);
}

static void hpexpire_command(struct command_context *c)
{
    set_expiry(c, IN_MILLISECONDS);
}

static void hexpireat_command(struct command_context *c)
{
    set_expiry(c, IN_SECONDS | AS_UNIX_TIME);
}

static void hpexpireat_command(struct command_context *c)
{
    set_expiry(c, AS_UNIX_TIME);
}

static void hpersist_command(struct command_context *c)
{
    struct collection hash;
    struct element field;
    if (!collection_open_write(c, c->argv[1], KEY_HASH, &hash) || !begin_fields(c, 2, INVALID_FIELD_COUNT)) {
        return;
    }
    pay_for_values(c, &hash, 4, c->argc);
    for (uint32_t i = 4; i < c->argc; i++) {
        bool exists = collection_find(&hash, c->argv[i], &field);
        resp_int(c->reply, !exists ? NO_FIELD : field.score == 0 ? NO_EXPIRY : CHANGED);
        if (exists && field.score != 0) {
            field.score = 0;
            collection_put(&hash, &field);
        }
    }
    collection_modified(&hash, "hpersist");
}

/* --- HGETEX, HGETDEL and HSETEX */

enum presence { ANY_PRESENCE, MUST_BE_ABSENT, MUST_EXIST };

struct field_options {
    bool sets;           /* The command is HSETEX, so a value follows each field. */
    uint32_t first, end; /* the range of argv that holds the fields */
    struct expiry_option expiry;
    bool removes;              /* The fields are deleted, for example because their new deadline has passed. */
    enum presence fields, key; /* FNX and FXX, and Valkey's NX and XX */
};

/* Each of these parsers leaves *i on the last argument that it has used, or returns false with an error in the reply.
 */
static bool parse_field_list(struct command_context *c, uint32_t *i, struct field_options *o)
{
    uint32_t step = o->sets ? 2 : 1;
    uint64_t count;
    if (o->first != 0) {
        return command_error(c, "ERR", "FIELDS keyword specified multiple times");
    }
    if (*i + 1 == c->argc) {
        return command_arity_error(c);
    }
    if (!command_at_least(c, c->argv[*i + 1], 1, "invalid number of fields", &count)) {
        return false;
    }
    o->first = *i + 2;
    if (count > (c->argc - o->first) / step) {
        return command_error(c, "ERR", "wrong number of arguments");
    }
    o->end = o->first + (uint32_t)count * step;
    *i = o->end - 1;
    return true;
}

static bool parse_field_expiry(struct command_context *c, uint32_t *i, struct field_options *o)
{
    slice_t arg = c->argv[*i];
    const char *timeless = o->sets ? "KEEPTTL" : "PERSIST";
    bool has_time = slice_ieq(arg, "EX") || slice_ieq(arg, "PX") || slice_ieq(arg, "EXAT") || slice_ieq(arg, "PXAT");
    if (!has_time && !slice_ieq(arg, timeless)) {
        return command_error(c, "ERR", "unknown argument: %.*s", shown_length(arg), (const char *)arg.ptr);
    }
    if (o->expiry.kind != EXPIRY_OMITTED) {
        return command_error(c, "ERR", "Only one of EX, PX, EXAT, PXAT or %s arguments can be specified", timeless);
    }
    if (!expiry_option_parse(c, i, &o->expiry)) {
        return command_error(c, "ERR", "missing expire time");
    }
    return !has_time || parse_deadline(c, o->expiry.amount, expiry_option_form(&o->expiry), &o->expiry.deadline_ms);
}

static bool require_presence(struct command_context *c, enum presence *presence, bool exists, const char *names)
{
    bool is_first = *presence == ANY_PRESENCE;
    *presence = exists ? MUST_EXIST : MUST_BE_ABSENT;
    return is_first || command_error(c, "ERR", "Only one of %s arguments can be specified", names);
}

/* The options may come before or after the fields. */
static bool parse_field_options(struct command_context *c, struct field_options *o)
{
    bool ok = true;
    for (uint32_t i = 2; ok && i < c->argc; i++) {
        slice_t arg = c->argv[i];
        if (slice_ieq(arg, "FIELDS")) {
            ok = parse_field_list(c, &i, o);
        } else if (o->sets && (slice_ieq(arg, "FXX") || slice_ieq(arg, "FNX"))) {
            ok = require_presence(c, &o->fields, slice_ieq(arg, "FXX"), "FXX or FNX");
        } else if (o->sets && (slice_ieq(arg, "XX") || slice_ieq(arg, "NX"))) {
            ok = require_presence(c, &o->key, slice_ieq(arg, "XX"), "XX or NX");
        } else {
            ok = parse_field_expiry(c, &i, o);
        }
    }
    o->removes = expiry_option_has_time(&o->expiry) && o->expiry.deadline_ms <= (int64_t)c->now_ms;
    return ok && (o->first != 0 || command_error(c, "ERR", "missing FIELDS argument"));
}

/* Appends the value of each field to the reply, and then deletes the field or changes its expiry. */
static void get_and_change(struct command_context *c, struct collection *hash, const struct field_options *o)
{
    enum { BULK_FRAMING_BYTES = 16 };
    struct element field;
    bool persists = o->expiry.kind == EXPIRY_PERSIST;
    uint64_t bytes = pay_for_values(c, hash, o->first, o->end) + (uint64_t)(o->end - o->first) * BULK_FRAMING_BYTES;
    if (collection_failed(hash) || !command_reply_fits(c, bytes)) {
        return;
    }
    for (uint32_t i = o->first; i < o->end; i++) {
        if (!collection_find(hash, c->argv[i], &field)) {
            resp_null(c->reply);
            continue;
        }
        resp_bulk(c->reply, field.value);
        if (o->removes) {
            collection_remove(hash, c->argv[i]);
        } else if (expiry_option_has_time(&o->expiry) || (persists && field.score != 0)) {
            field.score = (uint64_t)o->expiry.deadline_ms;
            collection_put(hash, &field);
        }
    }
    collection_modified(hash, o->removes ? "hdel" : persists ? "hpersist" : "hexpire");
}

static void hgetex_command(struct command_context *c)
{
    struct collection hash;
    struct field_options o = {0};
    if (collection_open_write(c, c->argv[1], KEY_HASH, &hash) && parse_field_options(c, &o)) {
        resp_array(c->reply, o.end - o.first);
        get_and_change(c, &hash, &o);
    }
}

static void hgetdel_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_write(c, c->argv[1], KEY_HASH, &hash) && begin_fields(c, 2, INVALID_FIELD_COUNT)) {
        get_and_change(c, &hash, &(struct field_options){.first = 4, .end = c->argc, .removes = true});
    }
}

static bool may_set_fields(struct command_context *c, struct collection *hash, const struct field_options *o)
{
    bool allowed = o->key == ANY_PRESENCE || (hash->key.type != KEY_ABSENT) == (o->key == MUST_EXIST);
    for (uint32_t i = o->first; allowed && o->fields != ANY_PRESENCE && i < o->end; i += 2) {
        allowed = collection_find(hash, c->argv[i], NULL) == (o->fields == MUST_EXIST);
    }
    return allowed;
}

static void set_fields(struct command_context *c, struct collection *hash, const struct field_options *o)
{
    for (uint32_t i = o->first; i < o->end; i += 2) {
        struct element old, field = {.member = c->argv[i], .value = c->argv[i + 1]};
        bool keeps = o->expiry.kind == EXPIRY_KEEPTTL && collection_find(hash, field.member, &old);
        field.score = keeps ? old.score : o->removes ? 0 : (uint64_t)o->expiry.deadline_ms;
        collection_put(hash, &field);
    }
    if (!collection_modified(hash, "hset")) {
        return;
    }
    /* As in Redis, fields whose deadline has passed are set and then deleted, with a notification for each step. */
    if (o->removes && collection_open_write(c, c->argv[1], KEY_HASH, hash)) {
        for (uint32_t i = o->first; i < o->end; i += 2) {
            collection_remove(hash, c->argv[i]);
        }
        collection_modified(hash, "hdel");
    } else if (expiry_option_has_time(&o->expiry)) {
        key_event(c, c->argv[1], KEY_HASH, "hexpire");
    }
}

static void hsetex_command(struct command_context *c)
{
    struct collection hash;
    struct field_options o = {.sets = true};
    if (parse_field_options(c, &o) && collection_open_write(c, c->argv[1], KEY_HASH, &hash)) {
        bool allowed = may_set_fields(c, &hash, &o);
        resp_int(c->reply, allowed);
        if (allowed) {
            set_fields(c, &hash, &o);
        }
    }
}

/* --- HTTL */

/* Redis rounds seconds up. A Unix time is rounded to the nearest second instead, because the conversion between the
 * clocks can add a few milliseconds, and HEXPIRETIME must still return what HEXPIREAT has set. */
static int64_t time_of(const struct command_context *c, unsigned form, uint64_t deadline_ms)
{
    int64_t ms = (int64_t)(deadline_ms - c->now_ms + (form & AS_UNIX_TIME ? c->wall_ms : 0));
    return form & IN_SECONDS ? (ms + (form & AS_UNIX_TIME ? 500 : 999)) / 1000 : ms;
}

static void show_expiry(struct command_context *c, unsigned form)
{
    struct collection hash;
    struct element field;
    if (!collection_open_read(c, c->argv[1], KEY_HASH, &hash) || !begin_fields(c, 2, INVALID_FIELD_COUNT)) {
        return;
    }
    for (uint32_t i = 4; i < c->argc && !collection_failed(&hash); i++) {
        bool exists = collection_find(&hash, c->argv[i], &field);
        resp_int(c->reply, !exists ? NO_FIELD : field.score == 0 ? NO_EXPIRY : time_of(c, form, field.score));
    }
}

static void httl_command(struct command_context *c)
{
    show_expiry(c, IN_SECONDS);
}

static void hpttl_command(struct command_context *c)
{
    show_expiry(c, IN_MILLISECONDS);
}

static void hexpiretime_command(struct command_context *c)
{
    show_expiry(c, IN_SECONDS | AS_UNIX_TIME);
}

static void hpexpiretime_command(struct command_context *c)
{
    show_expiry(c, AS_UNIX_TIME);
}

#define SETS (KEY_WRITE | CMD_FAST | CMD_MANY_ARGS)
#define SHOWS (KEY_READ | CMD_FAST | CMD_MANY_ARGS)
#define FIELDS "FIELDS numfields field [field ...]"

static const struct command ROWS[] = {
    {"HEXPIRE", -6, SETS, engine_handle, "hash", "Sets the time to live of fields in seconds.",
     "key seconds [NX | XX | GT | LT] " FIELDS, "0.6.0", FEATURE_ENGINE, ONE_KEY, hexpire_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HPEXPIRE", -6, SETS, engine_handle, "hash", "Sets the time to live of fields in milliseconds.",
     "key milliseconds [NX | XX | GT | LT] " FIELDS, "0.6.0", FEATURE_ENGINE, ONE_KEY, hpexpire_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HEXPIREAT", -6, SETS, engine_handle, "hash", "Sets when fields expire, in Unix seconds.",
     "key unix-seconds [NX | XX | GT | LT] " FIELDS, "0.6.0", FEATURE_ENGINE, ONE_KEY, hexpireat_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HPEXPIREAT", -6, SETS, engine_handle, "hash", "Sets when fields expire, in Unix milliseconds.",
     "key unix-milliseconds [NX | XX | GT | LT] " FIELDS, "0.6.0", FEATURE_ENGINE, ONE_KEY, hpexpireat_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HPERSIST", -5, SETS, engine_handle, "hash", "Removes the expiry of fields.", "key " FIELDS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, hpersist_command, TRAIT_CONDITIONAL},
    {"HGETEX", -5, SETS | CMD_BIG_REPLY, engine_handle, "hash", "Returns the values of fields and sets their expiry.",
     "key [" EXPIRY_TIME_SYNTAX " | PERSIST] " FIELDS, "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, hgetex_command,
     TRAIT_CONDITIONAL},
    {"HGETDEL", -5, SETS | CMD_BIG_REPLY, engine_handle, "hash", "Returns the values of fields and deletes the fields.",
     "key " FIELDS, "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, hgetdel_command, TRAIT_FREES},
    {"HSETEX", -6, SETS, engine_handle, "hash", "Sets fields and their expiry, always or if none or all of them exist.",
     "key [NX | XX] [FNX | FXX] [" EXPIRY_TIME_SYNTAX " | KEEPTTL] FIELDS numfields field value [field value ...]",
     "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, hsetex_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HTTL", -5, SHOWS, engine_handle, "hash", "Returns the time to live of fields in seconds.", "key " FIELDS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, httl_command},
    {"HPTTL", -5, SHOWS, engine_handle, "hash", "Returns the time to live of fields in milliseconds.", "key " FIELDS,
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hpttl_command},
    {"HEXPIRETIME", -5, SHOWS, engine_handle, "hash", "Returns when fields expire, in Unix seconds.", "key " FIELDS,
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hexpiretime_command},
    {"HPEXPIRETIME", -5, SHOWS, engine_handle, "hash", "Returns when fields expire, in Unix milliseconds.",
     "key " FIELDS, "0.6.0", FEATURE_ENGINE, ONE_KEY, hpexpiretime_command},
};
const struct command_table hash_expiry_rows = COMMAND_TABLE(ROWS);
