/* Implements numbered databases and SELECT. A handler sees names with the prefix of their database, which is removed
 * from its reply and from push messages (replicated/database_names.h). */
#include "nodes/doors/door.h"

#include "communication/resp.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/gateway_doors.h"
#include "nodes/doors/server/cmd_switch.h"
#include "nodes/replicated/database_names.h"
#include "utils/database.h"

void call_note_write_bytes(const struct call *c)
{
    uint64_t bytes = c->conn->long_arg_bytes;
    for (uint32_t i = 1; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    conn_slot(c->conn, c->slot)->write_bytes = bytes;
}

bool call_may_join(struct call *c)
{
    const slice_t *original = c->argv;
    if (c->conn->db != 0) {
        c->argv = database_prefix_names(c->cmd, c->argv, c->argc, c->conn->db, &c->n->doors->stored_names,
                                        &c->n->doors->stored_argv);
    }
    bool may_join = c->cmd->may_join(c);
    c->argv = original;
    buf_clear(c->reply);
    return may_join;
}

void call_run(struct call *c)
{
    if (c->cmd->flags & CMD_WRITE) {
        call_note_write_bytes(c);
    }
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

slice_t reply_strip_db_prefix(struct node *n, const struct door_slot *slot, slice_t reply)
{
    door_buf_used(&n->doors->stripped_reply);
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
    struct cluster_shape shape = node_shape(n);
    return shape_database_groups(&shape, service, database);
}

/* --- SELECT and SWAPDB */

void conn_select(struct conn *c, uint32_t database)
{
    c->db = (uint8_t)database;
    c->selected |= database != 0;
    admission_selected(c);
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
    } else {
        conn_select(c->conn, database);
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
     "index", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"SWAPDB", 3, CMD_WRITE | CMD_FAST, handle_swapdb, "server",
     "Not supported: always returns an error. Have clients SELECT the other database instead.", "database database",
     "0.4.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table databases_rows = COMMAND_TABLE(ROWS);
