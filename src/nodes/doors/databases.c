/* Implements numbered databases and SELECT. A name in a database other than 0 is stored with a prefix
 * (utils/database.h). This file adds the prefix before a handler sees its arguments, and removes it from replies and
 * push messages. Stored values are never altered, because each command declares where its reply contains names
 * (name_spec.reply_names). */
#include "nodes/doors/door.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/gateway_doors.h"
#include "nodes/doors/server/cmd_switch.h"
#include "utils/database.h"

/* Returns an upper bound on the total size of the command's names with their prefixes. */
static size_t names_bytes(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    struct name_range range = {0};
    size_t bytes = 0;
    while (command_next_names(cmd, argv, argc, &range)) {
        for (uint32_t i = 0; i < range.n; i++) {
            bytes += DATABASE_PREFIX_MAX + argv[range.at + i * range.step].len;
        }
    }
    return bytes;
}

const slice_t *database_prefix_names(const struct command *cmd, const slice_t *argv, uint32_t argc, uint32_t database,
                                     struct buf *names, struct buf *array)
{
    struct name_range range = {0};
    uint8_t prefix[DATABASE_PREFIX_MAX];
    size_t n = database_prefix(database, prefix);
    buf_clear(names);
    buf_clear(array);
    /* Reserve everything now, because the new arguments point into this buffer. */
    buf_reserve(names, names_bytes(cmd, argv, argc) + 1);
    buf_append(array, argv, argc * sizeof *argv);
    slice_t *argv_copy = (slice_t *)(void *)array->ptr;
    while (command_next_names(cmd, argv, argc, &range)) {
        for (uint32_t i = 0; i < range.n; i++) {
            slice_t *arg = &argv_copy[range.at + i * range.step];
            size_t at = names->len;
            if (!range.no_db_prefix && (arg->len > 0 || range.kind == NAME_KEY)) {
                buf_append(names, prefix, n);
                buf_append_slice(names, *arg);
                *arg = slice_of(names->ptr + at, n + arg->len);
            }
        }
    }
    return argv_copy;
}

void call_run(struct call *c)
{
    if (c->cmd->flags & CMD_REPLY_AUDITED) {
        audit_watch(c);
    }
    if ((c->n->opt.is_gateway && gateway_refuses_command(c)) ||
        (switch_refuses_clients(c->n) && seal_refuses_command(c))) {
        return;
    }
    if (c->conn->db == 0) {
        c->cmd->fn(c);
        return;
    }
    const slice_t *original = c->argv;
    conn_slot(c->conn, c->slot)->reply_names = c->cmd->names[0].reply_names;
    c->argv = database_prefix_names(c->cmd, c->argv, c->argc, c->conn->db, &c->n->doors->stored_names,
                                    &c->n->doors->stored_argv);
    c->placed = false; /* c->place was computed for the name without its prefix. */
    c->cmd->fn(c);
    c->argv = original;
    door_buf_used(&c->n->doors->stored_names);
    door_buf_used(&c->n->doors->stored_argv);
}

/* --- Removing prefixes from replies */

struct prefix_stripper {
    struct reader r;
    struct buf *out;
    uint32_t database;
};

/* Copies the next scalar value or aggregate header to the output. The prefix is removed from errors and, if `name` is
 * true, from the start of a string. Returns false if the reply is malformed. */
static bool strip_next(struct prefix_stripper *s, bool name, struct resp_value *v)
{
    const uint8_t *at = s->r.p;
    if (!resp_next(&s->r, v)) {
        return false;
    }
    slice_t whole = slice_of(at, (size_t)(s->r.p - at));
    if (name && v->type == RT_BULK && database_of(v->str) == s->database) {
        resp_bulk(s->out, database_name(v->str));
    } else if (v->type == RT_ERROR) {
        database_put_text(s->out, s->database, whole);
    } else {
        buf_append_slice(s->out, whole);
    }
    return true;
}

static bool copy_value(struct prefix_stripper *s)
{
    const uint8_t *at = s->r.p;
    bool ok = resp_skip(&s->r);
    buf_append(s->out, at, (size_t)(s->r.p - at));
    return ok;
}

/* Copies the fields of a map, and removes the prefix from the field called `name`. Other values are copied unchanged,
 * because they may hold user data. */
static bool strip_fields(struct prefix_stripper *s, uint32_t fields, const char *name)
{
    struct resp_value key, value;
    bool ok = true;
    for (uint32_t i = 0; i < fields && ok; i++) {
        ok = strip_next(s, false, &key) &&
             (slice_eq(key.str, slice_str(name)) ? strip_next(s, true, &value) : copy_value(s));
    }
    return ok;
}

/* Copies a reply that lists streams with their entries, and removes the prefix from the stream names. The list is a map
 * for RESP3 clients and an array of pairs for RESP2 clients. */
static bool strip_streams(struct prefix_stripper *s)
{
    struct resp_value all, v;
    bool ok = strip_next(s, false, &all);
    for (uint32_t i = 0; i < all.count && ok; i++) {
        ok = (all.type == RT_MAP || strip_next(s, false, &v)) && strip_next(s, true, &v) && copy_value(s);
    }
    return ok;
}

static bool strip(struct prefix_stripper *s, const char *reply_names)
{
    struct resp_value v;
    bool ok = true, strings = strcmp(reply_names, REPLY_NAMES_STRINGS) == 0;
    if (strcmp(reply_names, REPLY_NAMES_STREAMS) == 0) {
        return strip_streams(s);
    }
    while (reader_left(&s->r) > 0 && ok) {
        ok = strip_next(s, strings, &v) && (v.type != RT_MAP || strip_fields(s, v.count, reply_names));
    }
    return ok;
}

slice_t database_strip_reply(uint32_t database, const char *reply_names, slice_t reply, struct buf *out)
{
    struct prefix_stripper s = {.r = reader_of(reply), .out = out, .database = database};
    bool error = reply.len > 0 && reply.ptr[0] == '-';
    if (!error && reply_names == NULL) {
        return reply;
    }
    door_buf_used(out);
    return strip(&s, error ? REPLY_NAMES_STRINGS : reply_names) ? buf_slice(out) : reply;
}

slice_t reply_strip_db_prefix(struct node *n, const struct door_slot *slot, slice_t reply)
{
    return database_strip_reply(slot->db, slot->reply_names, reply, &n->doors->stripped_reply);
}

slice_t name_strip_db_prefix(const struct conn *c, slice_t stored)
{
    return c->selected ? database_name(stored) : stored;
}

size_t name_db_prefix_len(const struct conn *c, slice_t stored)
{
    return c->db != 0 ? stored.len - database_name(stored).len : 0;
}

struct group_span database_groups(const struct node *n, uint8_t service, uint32_t database)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    if (database == DATABASES || (database == 0 && !n->keyspace_layout.single)) {
        return node_groups_of(n, service);
    }
    return (struct group_span){node_name_group(n, service, slice_of(prefix, database_prefix(database, prefix))), 1};
}

/* --- SELECT and SWAPDB */

/* Databases need FEATURE_DATABASES because FLUSHDB and SCAN on an older node would treat all databases as one. */
bool conn_select(const struct node *n, struct conn *c, uint32_t database)
{
    if (database != 0 && n->cluster_version < FEATURE_DATABASES) {
        return false;
    }
    c->db = (uint8_t)database;
    c->selected |= database != 0;
    admission_selected(c);
    return true;
}

static void handle_select(struct call *c)
{
    slice_t s = c->argv[1];
    uint32_t database;
    bool digits = s.len > 0 && s.len < 10;
    for (size_t i = s.len > 1 && s.ptr[0] == '-'; i < s.len; i++) {
        digits = digits && s.ptr[i] >= '0' && s.ptr[i] <= '9';
    }
    if (!database_number(s, &database)) {
        call_error(c, "ERR",
                   digits && (s.len == 1 || s.ptr[0] != '0') ? "DB index is out of range"
                                                             : "value is not an integer or out of range");
    } else if (!conn_select(c->n, c->conn, database)) {
        call_error(c, "LOADING", DATABASES_UNAVAILABLE_TEXT);
    } else {
        resp_simple(c->reply, "OK");
    }
}

static void handle_swapdb(struct call *c)
{
    uint32_t database;
    for (uint32_t i = 1; i < 3; i++) {
        if (!database_number(c->argv[i], &database)) {
            call_error(c, "ERR", "invalid %s DB index", i == 1 ? "first" : "second");
            return;
        }
    }
    call_error(c, "ERR",
               "SWAPDB is not supported: a key's stored name includes its database, so every key of both databases "
               "would have to be rewritten. Nothing was done. Store the current database number in a key and have "
               "clients SELECT that database, or MOVE individual keys");
}

static const struct command ROWS[] = {
    {"SELECT", 2, CMD_TXN_OK | CMD_FAST, handle_select, "connection",
     "Selects a database, which is a separate namespace. Each of the databases 1 to 15 keeps all its names in one Raft "
     "group.",
     "index", "0.1.0", NO_NAMES},
    {"SWAPDB", 3, CMD_WRITE | CMD_FAST, handle_swapdb, "server",
     "Not supported: always returns an error. Have clients SELECT the other database instead.", "database database",
     "0.4.0", NO_NAMES},
};
const struct command_table databases_rows = COMMAND_TABLE(ROWS);
