/* Implements the commands that read strings or change a part of one. The SET family is in string_replace.c. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/string_value.h"

#include "nodes/replicated/commands/keys/expire.h"
#include "utils/number.h"

#include <string.h>

static bool store(struct command_context *c, struct key *key, slice_t value)
{
    key->type = KEY_STRING;
    key->value = value;
    return key_modified(c, key);
}

/* --- Reading */

static void get_command(struct command_context *c)
{
    struct key key;
    if (key_open_read(c, c->argv[1], KEY_STRING, &key)) {
        string_reply(c, &key);
    }
}

static void mget_command(struct command_context *c)
{
    struct key key;
    uint32_t bytes_max = command_limits(c)->mget_bytes;
    resp_array(c->reply, c->argc - 1);
    for (uint32_t i = 1; i < c->argc; i++) {
        if (!key_open_read(c, c->argv[i], KEY_ANY, &key) || !string_reply(c, &key) || !command_reply_fits(c, 0)) {
            return;
        }
        if (c->reply->len - c->reply_start > bytes_max) {
            command_error(c, "ERR", "these values do not fit in the %u MiB that a script has", bytes_max >> 20);
            return;
        }
    }
}

static void getdel_command(struct command_context *c)
{
    struct key key;
    if (key_open_write(c, c->argv[1], KEY_STRING, &key) && string_reply(c, &key) && key.type != KEY_ABSENT &&
        key_delete(c, &key)) {
        key_event(c, key.name, KEY_ANY, "del");
    }
}

static void getex_command(struct command_context *c)
{
    struct expiry_option expiry = {0};
    struct key key;
    for (uint32_t i = 2; i < c->argc; i++) {
        if (!expiry_option_parse(c, &i, &expiry) || expiry.kind == EXPIRY_KEEPTTL) {
            command_syntax_error(c);
            return;
        }
    }
    if (!key_open_write(c, c->argv[1], KEY_STRING, &key) ||
        (key.type != KEY_ABSENT && !expiry_option_resolve(c, &expiry)) || !string_reply(c, &key) ||
        key.type == KEY_ABSENT || expiry.kind == EXPIRY_OMITTED) {
        return;
    }
    if (expiry.kind != EXPIRY_PERSIST) {
        key_set_deadline(c, &key, expiry.deadline_ms);
        if (key_modified(c, &key)) {
            key_deadline_event(c, &key);
        }
    } else {
        key_persist(c, &key);
    }
}

static void strlen_command(struct command_context *c)
{
    struct key key;
    if (key_open_read(c, c->argv[1], KEY_STRING, &key)) {
        resp_int(c->reply, (int64_t)string_length(&key));
    }
}

static void getrange_command(struct command_context *c)
{
    struct key key;
    int64_t from, to;
    if (!command_int(c, c->argv[2], &from) || !command_int(c, c->argv[3], &to) ||
        !key_open_read(c, c->argv[1], KEY_STRING, &key)) {
        return;
    }
    int64_t len = (int64_t)string_length(&key);
    bool empty = len == 0 || (from < 0 && to < 0 && from > to);
    from = from < 0 ? from + len : from;
    to = to < 0 ? to + len : to;
    from = from < 0 ? 0 : from;
    to = to < 0 ? 0 : to >= len ? len - 1 : to;
    if (empty || from > to) {
        resp_bulk(c->reply, SLICE_NONE);
    } else if (command_charge(c, key.large ? 0 : (uint64_t)(to - from) / 4)) {
        string_reply_range(c, &key, (uint64_t)from, (uint64_t)(to - from + 1));
    }
}

/* --- Changing a part */

static void append_command(struct command_context *c)
{
    struct key key;
    slice_t more = c->argv[2];
    if (key_open_write(c, c->argv[1], KEY_STRING, &key)) {
        resp_int(c->reply, (int64_t)(string_length(&key) + more.len));
        if ((more.len > 0 || !key.large) && string_write_at(c, &key, string_length(&key), more)) {
            key_event(c, key.name, KEY_STRING, "append");
        }
    }
}

static void setrange_command(struct command_context *c)
{
    struct key key;
    int64_t offset;
    slice_t part = c->argv[3];
    if (!command_int(c, c->argv[2], &offset) || (offset < 0 && !command_error(c, "ERR", "offset is out of range")) ||
        !key_open_write(c, c->argv[1], KEY_STRING, &key)) {
        return;
    }
    uint64_t len = string_length(&key), end = (uint64_t)offset + part.len;
    resp_int(c->reply, (int64_t)(part.len > 0 && end > len ? end : len));
    if (part.len > 0 && string_write_at(c, &key, (uint64_t)offset, part)) {
        key_event(c, key.name, KEY_STRING, "setrange");
    }
}

/* --- Numbers */

static void add_integer(struct command_context *c, int64_t increment)
{
    struct key key;
    int64_t value = 0;
    char text[21];
    if (!key_open_write(c, c->argv[1], KEY_STRING, &key) ||
        (key.type != KEY_ABSENT && !command_int(c, key.large ? SLICE_NONE : key.value, &value))) {
        return;
    }
    if (__builtin_add_overflow(value, increment, &value)) {
        command_error(c, "ERR", "increment or decrement would overflow");
    } else if (store(c, &key, number_print(text, value))) {
        key_event(c, key.name, KEY_STRING, "incrby");
        resp_int(c->reply, value);
    }
}

static void incr_command(struct command_context *c)
{
    add_integer(c, 1);
}

static void decr_command(struct command_context *c)
{
    add_integer(c, -1);
}

static void incrby_command(struct command_context *c)
{
    int64_t increment;
    if (command_int(c, c->argv[2], &increment)) {
        add_integer(c, increment);
    }
}

static void decrby_command(struct command_context *c)
{
    int64_t decrement;
    if (command_int(c, c->argv[2], &decrement) &&
        (decrement != INT64_MIN || command_error(c, "ERR", "decrement would overflow"))) {
        add_integer(c, -decrement);
    }
}

/* Numbers with hundreds of digits, or a long exponent, are converted digit by digit, and so cost extra. */
bool string_parse_float(struct command_context *c, slice_t text, const char *message, struct real *out)
{
    enum { CHEAP_DIGITS = 256, WORK_PER_DIGIT = 512 };
    size_t digits = cache_value_length(text);
    return command_charge(c, digits > CHEAP_DIGITS && digits <= CACHE_REAL_BYTES ? digits * WORK_PER_DIGIT : 0) &&
           (real_parse(text, out) || command_error(c, "ERR", "%s", message));
}

bool string_add_floats(struct command_context *c, struct real value, struct real increment, struct buf *sum)
{
    increment.negative = increment.negative && increment.m != 0;
    if (increment.infinite || (value = real_add(value, increment)).infinite) {
        return command_error(c, "ERR", "increment would produce NaN or Infinity");
    }
    real_print(sum, value);
    return true;
}

static void incrbyfloat_command(struct command_context *c)
{
    static const char invalid[] = "value is not a valid float";
    struct key key;
    struct real value = {0}, increment;
    struct buf text = {0};
    if (!key_open_write(c, c->argv[1], KEY_STRING, &key) ||
        (key.type != KEY_ABSENT && !string_parse_float(c, key.large ? SLICE_NONE : key.value, invalid, &value)) ||
        !string_parse_float(c, c->argv[2], invalid, &increment) || !string_add_floats(c, value, increment, &text)) {
        return;
    }
    if (store(c, &key, buf_slice(&text))) {
        key_event(c, key.name, KEY_STRING, "incrbyfloat");
        resp_bulk(c->reply, buf_slice(&text));
    }
    buf_fini(&text);
}

#define EDITS (TRAIT_CACHED | TRAIT_GROWS)

static const struct command ROWS[] = {
    {"GET", 2, KEY_READ | CMD_FAST | CMD_DEFERS_REPLY, engine_handle_get, "string", "Returns the value of a key.",
     "key", "0.3.0", FEATURE_ENGINE, ONE_KEY, get_command, TRAIT_CACHED},
    {"MGET", -2, KEY_READ | CMD_FAST | CMD_MANY_BYTES | CMD_BIG_REPLY, engine_handle_keys, "string",
     "Returns the values of several keys.", "key [key ...]", "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, -1, 1),
     mget_command},
    {"GETDEL", 2, KEY_WRITE | CMD_FAST | CMD_BIG_REPLY, engine_handle, "string",
     "Returns the value of a key and deletes the key.", "key", "0.3.0", FEATURE_ENGINE, ONE_KEY, getdel_command,
     TRAIT_CACHED | TRAIT_FREES},
    {"GETEX", -2, KEY_WRITE | CMD_FAST | CMD_BIG_REPLY, engine_handle, "string",
     "Returns the value of a key and sets its expiry.",
     "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, getex_command, TRAIT_CACHED | TRAIT_EXPIRY_ONLY},
    {"STRLEN", 2, KEY_READ | CMD_FAST, engine_handle, "string", "Returns the length of a string.", "key", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, strlen_command, TRAIT_CACHED},
    {"GETRANGE", 4, KEY_READ | CMD_BIG_REPLY, engine_handle, "string", "Returns a part of a string.", "key start end",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, getrange_command, TRAIT_CACHED},
    {"SUBSTR", 4, KEY_READ | CMD_BIG_REPLY, engine_handle, "string", "The same as GETRANGE.", "key start end", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, getrange_command, TRAIT_CACHED},
    {"APPEND", 3, KEY_WRITE | CMD_FAST, engine_handle, "string", "Appends to a string and returns its new length.",
     "key value", "0.3.0", FEATURE_ENGINE, ONE_KEY, append_command, EDITS},
    {"SETRANGE", 4, KEY_WRITE, engine_handle, "string", "Overwrites a part of a string.", "key offset value", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, setrange_command, EDITS},
    {"INCR", 2, KEY_WRITE | CMD_FAST, engine_handle, "string", "Increments an integer by one.", "key", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, incr_command, EDITS},
    {"DECR", 2, KEY_WRITE | CMD_FAST, engine_handle, "string", "Decrements an integer by one.", "key", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, decr_command, EDITS},
    {"INCRBY", 3, KEY_WRITE | CMD_FAST, engine_handle, "string", "Increments an integer.", "key increment", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, incrby_command, EDITS},
    {"DECRBY", 3, KEY_WRITE | CMD_FAST, engine_handle, "string", "Decrements an integer.", "key decrement", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, decrby_command, EDITS},
    {"INCRBYFLOAT", 3, KEY_WRITE | CMD_FAST, engine_handle, "string", "Increments a floating-point number.",
     "key increment", "0.3.0", FEATURE_ENGINE, ONE_KEY, incrbyfloat_command, EDITS},
};
const struct command_table strings_rows = COMMAND_TABLE(ROWS);
