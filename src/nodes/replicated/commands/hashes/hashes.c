/* Implements the commands on the fields of a hash. Their expiry is in hash_expiry.c. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/common/collection_sampling.h"
#include "nodes/replicated/commands/common/collection_scan.h"

#include "nodes/replicated/engine/string_value.h"
#include "utils/number.h"

/* --- Writing */

/* Sets the fields in the arguments and removes their expiry. */
static void set_fields(struct command_context *c, bool replies_count)
{
    struct collection hash;
    int64_t added = 0;
    if ((c->argc % 2 != 0 && !command_arity_error(c)) || !collection_open_write(c, c->argv[1], KEY_HASH, &hash)) {
        return;
    }
    for (uint32_t i = 2; i < c->argc; i += 2) {
        added += collection_put(&hash, &(struct element){.member = c->argv[i], .value = c->argv[i + 1]});
    }
    replies_count ? resp_int(c->reply, added) : resp_simple(c->reply, "OK");
    collection_modified(&hash, "hset");
}

static void hset_command(struct command_context *c)
{
    set_fields(c, true);
}

static void hmset_command(struct command_context *c)
{
    set_fields(c, false);
}

static void hsetnx_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_write(c, c->argv[1], KEY_HASH, &hash)) {
        resp_int(c->reply, !collection_find(&hash, c->argv[2], NULL) &&
                               collection_put(&hash, &(struct element){.member = c->argv[2], .value = c->argv[3]}));
        collection_modified(&hash, "hset");
    }
}

static void hdel_command(struct command_context *c)
{
    struct collection hash;
    int64_t removed = 0;
    if (collection_open_write(c, c->argv[1], KEY_HASH, &hash)) {
        for (uint32_t i = 2; i < c->argc; i++) {
            removed += collection_remove(&hash, c->argv[i]);
        }
        resp_int(c->reply, removed);
        collection_modified(&hash, "hdel");
    }
}

/* Opens the hash and looks up the field to increment. A missing field has the value 0 and no expiry. */
static bool open_counter(struct command_context *c, struct collection *hash, struct element *field)
{
    if (!collection_open_write(c, c->argv[1], KEY_HASH, hash)) {
        return false;
    }
    if (!collection_find(hash, c->argv[2], field)) {
        *field = (struct element){.member = c->argv[2], .value = SLICE_LIT("0")};
    }
    return true;
}

static void hincrby_command(struct command_context *c)
{
    struct collection hash;
    struct element field;
    int64_t value, increment;
    char text[21];
    if (!command_int(c, c->argv[3], &increment) || !open_counter(c, &hash, &field)) {
        return;
    }
    if (!number_parse(field.value, &value)) {
        command_error(c, "ERR", "hash value is not an integer");
    } else if (__builtin_add_overflow(value, increment, &value)) {
        command_error(c, "ERR", "increment or decrement would overflow");
    } else {
        field.value = number_print(text, value);
        collection_put(&hash, &field);
        resp_int(c->reply, value);
        collection_modified(&hash, "hincrby");
    }
}

static void hincrbyfloat_command(struct command_context *c)
{
    struct collection hash;
    struct element field;
    struct real value, increment;
    struct buf text = {0};
    if (!string_parse_float(c, c->argv[3], "value is not a valid float", &increment) ||
        (increment.infinite && !command_error(c, "ERR", "value is NaN or Infinity")) ||
        !open_counter(c, &hash, &field) || !string_parse_float(c, field.value, "hash value is not a float", &value) ||
        !string_add_floats(c, value, increment, &text)) {
        return;
    }
    field.value = buf_slice(&text);
    collection_put(&hash, &field);
    resp_bulk(c->reply, field.value);
    collection_modified(&hash, "hincrbyfloat");
    buf_fini(&text);
}

/* --- Reading */

static void reply_value_of(struct command_context *c, struct collection *hash, slice_t name)
{
    struct element field;
    if (collection_find(hash, name, &field)) {
        resp_bulk(c->reply, field.value);
    } else {
        resp_null(c->reply);
    }
}

static void hget_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        reply_value_of(c, &hash, c->argv[2]);
    }
}

static void hmget_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        resp_array(c->reply, c->argc - 2);
        for (uint32_t i = 2; i < c->argc && !collection_failed(&hash); i++) {
            reply_value_of(c, &hash, c->argv[i]);
        }
    }
}

static void hexists_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        resp_int(c->reply, collection_find(&hash, c->argv[2], NULL));
    }
}

static void hlen_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        resp_int(c->reply, (int64_t)collection_count(&hash));
    }
}

static void hstrlen_command(struct command_context *c)
{
    struct collection hash;
    if (collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        resp_u64(c->reply, collection_value_length(&hash, c->argv[2]));
    }
}

static void reply_all_fields(struct command_context *c, bool names, bool values)
{
    struct collection hash;
    struct collection_cursor cursor;
    struct element field;
    if (!collection_open_read(c, c->argv[1], KEY_HASH, &hash)) {
        return;
    }
    uint32_t count = (uint32_t)collection_count(&hash);
    (names && values ? resp_map : resp_array)(c->reply, count);
    collection_seek(&hash, 0, false, &cursor);
    while (collection_next(&cursor, &field)) {
        if (names) {
            resp_bulk(c->reply, field.member);
        }
        if (values) {
            resp_bulk(c->reply, field.value);
        }
    }
}

static void hgetall_command(struct command_context *c)
{
    reply_all_fields(c, true, true);
}

static void hkeys_command(struct command_context *c)
{
    reply_all_fields(c, true, false);
}

static void hvals_command(struct command_context *c)
{
    reply_all_fields(c, false, true);
}

static void put_value(struct buf *reply, const struct element *field)
{
    resp_bulk(reply, field->value);
}

static void hrandfield_command(struct command_context *c)
{
    collection_random_command(c, KEY_HASH, "WITHVALUES", put_value);
}

static void hscan_command(struct command_context *c)
{
    collection_scan_command(c, KEY_HASH, put_value);
}

static const struct command ROWS[] = {
    {"HSET", -4, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "hash",
     "Sets fields of a hash, and returns how many of them are new.", "key field value [field value ...]", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, hset_command, TRAIT_GROWS},
    {"HMSET", -4, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "hash", "The same as HSET, with the reply OK.",
     "key field value [field value ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY, hmset_command, TRAIT_GROWS},
    {"HSETNX", 4, KEY_WRITE | CMD_FAST, engine_handle, "hash", "Sets a field unless it exists.", "key field value",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hsetnx_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"HDEL", -3, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "hash", "Deletes fields of a hash.",
     "key field [field ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY, hdel_command, TRAIT_FREES},
    {"HINCRBY", 4, KEY_WRITE | CMD_FAST, engine_handle, "hash", "Increments the integer in a field.",
     "key field increment", "0.6.0", FEATURE_ENGINE, ONE_KEY, hincrby_command, TRAIT_GROWS},
    {"HINCRBYFLOAT", 4, KEY_WRITE | CMD_FAST, engine_handle, "hash", "Increments the floating-point number in a field.",
     "key field increment", "0.6.0", FEATURE_ENGINE, ONE_KEY, hincrbyfloat_command, TRAIT_GROWS},
    {"HGET", 3, KEY_READ | CMD_FAST | CMD_BIG_REPLY, engine_handle, "hash", "Returns the value of a field.",
     "key field", "0.6.0", FEATURE_ENGINE, ONE_KEY, hget_command},
    {"HMGET", -3, KEY_READ | CMD_FAST | CMD_MANY_ARGS | CMD_BIG_REPLY, engine_handle, "hash",
     "Returns the values of several fields.", "key field [field ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY, hmget_command},
    {"HEXISTS", 3, KEY_READ | CMD_FAST, engine_handle, "hash", "Returns 1 if a field exists, and 0 otherwise.",
     "key field", "0.6.0", FEATURE_ENGINE, ONE_KEY, hexists_command},
    {"HLEN", 2, KEY_READ | CMD_FAST, engine_handle, "hash", "Returns the number of fields of a hash.", "key", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, hlen_command},
    {"HSTRLEN", 3, KEY_READ | CMD_FAST, engine_handle, "hash", "Returns the length of a field's value.", "key field",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hstrlen_command},
    {"HGETALL", 2, KEY_READ | CMD_BIG_REPLY, engine_handle, "hash", "Returns all fields of a hash with their values.",
     "key", "0.6.0", FEATURE_ENGINE, ONE_KEY, hgetall_command},
    {"HKEYS", 2, KEY_READ | CMD_BIG_REPLY, engine_handle, "hash", "Returns the names of all fields of a hash.", "key",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hkeys_command},
    {"HVALS", 2, KEY_READ | CMD_BIG_REPLY, engine_handle, "hash", "Returns the values of all fields of a hash.", "key",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hvals_command},
    {"HRANDFIELD", -2, KEY_READ | CMD_BIG_REPLY, engine_handle, "hash",
     "Returns random fields of a hash. A negative count allows repetitions.", "key [count [WITHVALUES]]", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, hrandfield_command},
    {"HSCAN", -3, KEY_READ | CMD_BIG_REPLY, engine_handle, "hash",
     "Lists the fields of a hash and their values page by page.", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, hscan_command},
};
const struct command_table hashes_rows = COMMAND_TABLE(ROWS);
