/* Implements the commands that find, delete, rename and copy keys of any type. */
#include "nodes/replicated/commands/command_tables.h"

#include "nodes/replicated/commands/keys/key_arguments.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/stream_key.h"
#include "utils/database.h"
#include "utils/number.h"

static void del_command(struct command_context *c)
{
    struct key key;
    int64_t deleted = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        if (!key_open_write(c, c->argv[i], KEY_ANY, &key)) {
            return;
        }
        if (key.type != KEY_ABSENT) {
            deleted++;
            key_delete(c, &key);
            key_event(c, key.name, KEY_ANY, "del");
        }
    }
    resp_int(c->reply, deleted);
}

static void exists_command(struct command_context *c)
{
    struct key key;
    int64_t found = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        if (!key_open_read(c, c->argv[i], KEY_ANY, &key)) {
            return;
        }
        found += key.type != KEY_ABSENT;
    }
    resp_int(c->reply, found);
}

static void type_command(struct command_context *c)
{
    struct key key;
    if (key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        resp_simple(c->reply, key_type_info(key.type)->name);
    }
}

/* --- Renaming and copying. The guard of SET ... FENCE belongs to a name, and stays there when the value moves. */

static void take_value(struct key *to, const struct key *from)
{
    to->type = from->type;
    to->value = from->value;
    to->large = from->large;
    to->expire_ms = from->expire_ms;
}

/* Returns true if `from` can get the name of `to` without replacing anything. */
static bool name_is_free(struct command_context *c, const struct key *from, const struct key *to)
{
    return to->type == KEY_ABSENT && !(from->type == KEY_STREAM && stream_exists_without_key(c, to->name));
}

static uint64_t counted_bytes(struct command_context *c, const struct key *key)
{
    const struct key_type_info *type = key_type_info(key->type);
    return key->name.len +
           (type->counted_bytes != NULL ? type->counted_bytes(c->run->env.queue, key->value) : key_value_bytes(c, key));
}

/* Moves an existing key to a new name. Returns false with an error in the reply. Otherwise *moved says whether the key
 * has the new name now, which with `only_new` it does not if that name was taken. */
static bool move_key(struct command_context *c, struct key *from, slice_t name, bool only_new, bool *moved)
{
    struct key to;
    if (!key_open_write(c, name, KEY_ANY, &to)) {
        return false;
    }
    *moved = !only_new || name_is_free(c, from, &to);
    if (!*moved || slice_eq(from->name, name)) {
        return true;
    }
    if (database_of(name) != database_of(from->name) && !command_may_take_over(c, name, counted_bytes(c, from))) {
        return false;
    }
    take_value(&to, from);
    to.detached = from->detached;
    if ((to.type == KEY_STREAM && !stream_may_take_name(c, name)) || !key_modified(c, &to)) {
        return false;
    }
    if (key_type_info(to.type)->renamed != NULL) {
        key_type_info(to.type)->renamed(c, &to);
    }
    from->moved = true;
    bool is_move = strcmp(c->cmd->name, "MOVE") == 0;
    key_event(c, from->name, KEY_ANY, is_move ? "move_from" : "rename_from");
    key_event(c, name, KEY_ANY, is_move ? "move_to" : "rename_to");
    return key_delete(c, from);
}

static bool rename_key(struct command_context *c, bool only_new, bool *moved)
{
    struct key from;
    return key_open_read(c, c->argv[1], KEY_ANY, &from) &&
           (from.type != KEY_ABSENT || command_error(c, "ERR", "no such key")) &&
           move_key(c, &from, c->argv[2], only_new, moved);
}

static void rename_command(struct command_context *c)
{
    bool moved;
    if (rename_key(c, false, &moved)) {
        resp_simple(c->reply, "OK");
    }
}

static void renamenx_command(struct command_context *c)
{
    bool moved;
    if (rename_key(c, true, &moved)) {
        resp_int(c->reply, moved);
    }
}

static const char *parse_database(slice_t arg, uint32_t *db)
{
    int64_t number;
    return database_number(arg, db)     ? NULL
           : number_parse(arg, &number) ? "DB index is out of range"
                                        : "value is not an integer or out of range";
}

const char *parse_destination(const slice_t *argv, uint32_t argc, uint32_t db, struct destination *d)
{
    bool moves = slice_ieq(argv[0], "MOVE");
    *d = (struct destination){.db = db};
    const char *error = moves ? parse_database(argv[2], &d->db) : NULL;
    for (uint32_t i = 3; i < argc && error == NULL; i++) {
        if (slice_ieq(argv[i], "REPLACE")) {
            d->replace = true;
        } else {
            error = slice_ieq(argv[i], "DB") && i + 1 < argc ? parse_database(argv[++i], &d->db) : "syntax error";
        }
    }
    uint8_t prefix[DATABASE_PREFIX_MAX];
    slice_t name = argv[moves ? 1 : 2];
    buf_reserve(&d->name, sizeof prefix + name.len);
    buf_append(&d->name, prefix, error == NULL ? database_prefix(d->db, prefix) : 0);
    buf_append_slice(&d->name, db != 0 ? database_name(name) : name);
    return error == NULL && slice_eq(buf_slice(&d->name), argv[1]) ? "source and destination objects are the same"
                                                                   : error;
}

/* Opens the source of COPY or MOVE, after checking the destination. */
static bool open_source(struct command_context *c, struct destination *d, struct key *from)
{
    const char *error = parse_destination(c->argv, c->argc, c->db, d);
    return (error == NULL || command_error(c, "ERR", "%s", error)) &&
           (d->db == c->db || key_may_cross_databases(c, buf_slice(&d->name))) &&
           key_open_read(c, c->argv[1], KEY_ANY, from);
}

static void move_command(struct command_context *c)
{
    struct destination d;
    struct key from;
    bool moved = false;
    if (open_source(c, &d, &from) &&
        (from.type == KEY_ABSENT || move_key(c, &from, buf_slice(&d.name), true, &moved))) {
        resp_int(c->reply, moved);
    }
    buf_fini(&d.name);
}

static bool copy_value(struct command_context *c, const struct key *from, struct key *to)
{
    if (from->type != KEY_STRING) {
        return key_type_info(from->type)->copy(c, from, to);
    }
    take_value(to, from);
    return (!from->large || command_may_take_over(c, to->name, counted_bytes(c, from))) && key_modified(c, to);
}

static void copy_command(struct command_context *c)
{
    struct destination d;
    struct key from, to = {0};
    if (open_source(c, &d, &from) && (from.type == KEY_ABSENT || key_open_write(c, buf_slice(&d.name), KEY_ANY, &to))) {
        bool copies = from.type != KEY_ABSENT && (d.replace || name_is_free(c, &from, &to));
        if (!copies) {
            resp_int(c->reply, 0);
        } else if (copy_value(c, &from, &to)) {
            key_event(c, to.name, KEY_ANY, "copy_to");
            resp_int(c->reply, 1);
        }
    }
    buf_fini(&d.name);
}

static const struct command ROWS[] = {
    {"DEL", -2, KEY_WRITE | CMD_MANY_BYTES, engine_handle_keys, "generic",
     "Deletes keys and returns how many of them existed.", "key [key ...]", "0.3.0", FEATURE_ENGINE, ALL_KEYS,
     del_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_FREES},
    {"UNLINK", -2, KEY_WRITE | CMD_FAST | CMD_MANY_BYTES, engine_handle_keys, "generic", "The same as DEL.",
     "key [key ...]", "0.3.0", FEATURE_ENGINE, ALL_KEYS, del_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_FREES},
    {"EXISTS", -2, KEY_READ | CMD_FAST | CMD_MANY_BYTES, engine_handle_keys, "generic", "Counts the keys that exist.",
     "key [key ...]", "0.3.0", FEATURE_ENGINE, ALL_KEYS, exists_command,
     TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_NO_TOUCH},
    {"TOUCH", -2, KEY_READ | CMD_FAST | CMD_MANY_BYTES, engine_handle_keys, "generic",
     "Counts the keys that exist, and resets their idle time.", "key [key ...]", "0.3.0", FEATURE_ENGINE, ALL_KEYS,
     exists_command, TRAIT_ANY_TYPE | TRAIT_CACHED},
    {"TYPE", 2, KEY_READ | CMD_FAST, engine_handle, "generic",
     "Returns the type of a key: string, list, set, hash, zset, stream or none.", "key", "0.3.0", FEATURE_ENGINE,
     ONE_KEY, type_command, TRAIT_ANY_TYPE | TRAIT_CACHED | TRAIT_NO_TOUCH},
    {"RENAME", 3, KEY_WRITE, engine_handle, "generic", "Renames a key, replacing any key of the new name.",
     "key newkey", "0.3.0", FEATURE_ENGINE, TWO_KEYS, rename_command, TRAIT_ANY_TYPE},
    {"RENAMENX", 3, KEY_WRITE, engine_handle, "generic", "Renames a key if the new name is free.", "key newkey",
     "0.3.0", FEATURE_ENGINE, TWO_KEYS, renamenx_command, TRAIT_ANY_TYPE | TRAIT_CONDITIONAL},
    {"COPY", -3, KEY_WRITE, handle_destination, "generic", "Copies a key.",
     "source destination [DB database] [REPLACE]", "0.3.0", FEATURE_ENGINE, TWO_KEYS, copy_command,
     TRAIT_ANY_TYPE | TRAIT_GROWS},
    {"MOVE", 3, KEY_WRITE | CMD_FAST, handle_destination, "generic",
     "Moves a key to another database, which must be in the same Raft group.", "key database", "0.4.0", FEATURE_ENGINE,
     ONE_KEY, move_command, TRAIT_ANY_TYPE},
};
const struct command_table keys_rows = COMMAND_TABLE(ROWS);
