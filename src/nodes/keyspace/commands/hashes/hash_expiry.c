/* Implements the commands that set and show the expiry of a hash's fields. A field's deadline is its element's score,
 * and is on the same clock as those of keys (expire.c). */
#include "nodes/keyspace/commands/command_tables.h"
#include "nodes/keyspace/engine/collection.h"

#include "nodes/keyspace/commands/keys/expire.h"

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

/* Looks up the fields from argv[first] on, which charges for their values. Changing an expiry copies the value, and a
 * command cannot be stopped after its first change. */
static void pay_for_values(struct command_context *c, struct collection *hash, uint32_t first)
{
    for (uint32_t i = first; i < c->argc; i++) {
        collection_find(hash, c->argv[i], &(struct element){0});
    }
}

static bool parse_deadline(struct command_context *c, unsigned form, int64_t *deadline_ms)
{
    int64_t amount, unit_ms = form & IN_SECONDS ? 1000 : 1, base_ms = form & AS_UNIX_TIME ? 0 : (int64_t)c->wall_ms;
    if (!command_int(c, c->argv[2], &amount)) {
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
    if (!collection_open_write(c, c->argv[1], KEY_HASH, &hash) || !parse_deadline(c, form, &deadline_ms) ||
        !begin_fields(c, at, "Parameter `numFields` should be greater than 0")) {
        return;
    }
    bool passed = deadline_ms <= (int64_t)c->now_ms;
    pay_for_values(c, &hash, at + 2);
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
    pay_for_values(c, &hash, 4);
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
     "key seconds [NX | XX | GT | LT] " FIELDS, "0.6.0", ONE_KEY, hexpire_command, TRAIT_GROWS},
    {"HPEXPIRE", -6, SETS, engine_handle, "hash", "Sets the time to live of fields in milliseconds.",
     "key milliseconds [NX | XX | GT | LT] " FIELDS, "0.6.0", ONE_KEY, hpexpire_command, TRAIT_GROWS},
    {"HEXPIREAT", -6, SETS, engine_handle, "hash", "Sets when fields expire, in Unix seconds.",
     "key unix-seconds [NX | XX | GT | LT] " FIELDS, "0.6.0", ONE_KEY, hexpireat_command, TRAIT_GROWS},
    {"HPEXPIREAT", -6, SETS, engine_handle, "hash", "Sets when fields expire, in Unix milliseconds.",
     "key unix-milliseconds [NX | XX | GT | LT] " FIELDS, "0.6.0", ONE_KEY, hpexpireat_command, TRAIT_GROWS},
    {"HPERSIST", -5, SETS, engine_handle, "hash", "Removes the expiry of fields.", "key " FIELDS, "0.6.0", ONE_KEY,
     hpersist_command},
    {"HTTL", -5, SHOWS, engine_handle, "hash", "Returns the time to live of fields in seconds.", "key " FIELDS, "0.6.0",
     ONE_KEY, httl_command},
    {"HPTTL", -5, SHOWS, engine_handle, "hash", "Returns the time to live of fields in milliseconds.", "key " FIELDS,
     "0.6.0", ONE_KEY, hpttl_command},
    {"HEXPIRETIME", -5, SHOWS, engine_handle, "hash", "Returns when fields expire, in Unix seconds.", "key " FIELDS,
     "0.6.0", ONE_KEY, hexpiretime_command},
    {"HPEXPIRETIME", -5, SHOWS, engine_handle, "hash", "Returns when fields expire, in Unix milliseconds.",
     "key " FIELDS, "0.6.0", ONE_KEY, hpexpiretime_command},
};
const struct command_table hash_expiry_rows = COMMAND_TABLE(ROWS);
