/* The small server commands that clients and tools ask for. */
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/doors/metadata/command_metadata.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/engine.h"
#include "utils/number.h"

static void handle_time(struct call *c)
{
    time_command(&(struct command_context){.reply = c->reply, .wall_ms = c->n->wall_ms});
}

static void handle_role(struct call *c)
{
    if (!sentinel_is_master(c->n)) { /* The reply is that of a Redis replica that has lost its master. */
        resp_array(c->reply, 5);
        resp_bulk_str(c->reply, "slave");
        resp_bulk_str(c->reply, "?");
        resp_int(c->reply, 0);
        resp_bulk_str(c->reply, "connect");
        resp_int(c->reply, -1);
        return;
    }
    resp_array(c->reply, 3);
    resp_bulk_str(c->reply, "master");
    resp_int(c->reply, 0);
    resp_array(c->reply, 0);
}

static bool is_integer(struct call *c, slice_t argument)
{
    int64_t value;
    bool ok = number_parse(argument, &value);
    if (!ok) {
        call_error(c, "ERR", "value is not an integer or out of range");
    }
    return ok;
}

/* What was acknowledged is on a majority: the others of that majority are the replicas that hold it. */
static void handle_wait(struct call *c)
{
    if (is_integer(c, c->argv[1]) && is_integer(c, c->argv[2])) {
        resp_int(c->reply, replication_factor_of(c->n) / 2);
    }
}

static void handle_module(struct call *c)
{
    if (call_is_subcommand(c, "LIST", 0, 0)) {
        resp_array(c->reply, 0);
    } else if (slice_ieq(c->argv[1], "LOAD") || slice_ieq(c->argv[1], "LOADEX") || slice_ieq(c->argv[1], "UNLOAD")) {
        call_error(c, "ERR", "Synaxis has no modules: nothing was loaded or unloaded");
    } else {
        call_help_or_refuse(c);
    }
}

/* Whatever was acknowledged is durable and a shutdown waits for no snapshot, so SAVE, NOSAVE, NOW and FORCE all hold. */
static void handle_shutdown(struct call *c)
{
    if (c->argc == 2 && slice_ieq(c->argv[1], "ABORT")) {
        call_error(c, "ERR", c->n->stopping ? "a shutdown cannot be aborted" : "No shutdown in progress.");
        return;
    }
    bool save = false, nosave = false, known = true;
    for (const slice_t *option = c->argv + 1; option < c->argv + c->argc && known; option++) {
        if (slice_ieq(*option, "SAVE")) {
            save = true;
        } else if (slice_ieq(*option, "NOSAVE")) {
            nosave = true;
        } else {
            known = slice_ieq(*option, "NOW") || slice_ieq(*option, "FORCE");
        }
    }
    if (!known || (save && nosave)) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    node_shutdown(c->n);
    resp_simple(c->reply, "OK");
}

static const struct command ROWS[] = {
    {"TIME", 1, CMD_TXN_OK | CMD_FAST, handle_time, "server", "Shows this node's wall clock.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES, time_command, TRAIT_SCRIPTS_ONLY},
    {"ROLE", 1, CMD_FAST, handle_role, "server", "Returns master on every node that can serve requests, and slave on one that cannot.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"WAIT", 3, CMD_FAST, handle_wait, "server", "Returns the number of replicas that hold the acknowledged writes. A majority always holds them.",
     "numreplicas timeout", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"MODULE", -2, CMD_ADMIN, handle_module, "server", "Returns an empty list, because modules are not supported.", "<LIST | HELP>", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"SHUTDOWN", -1, CMD_ADMIN | CMD_AUDITED, handle_shutdown, "server", "Transfers this node's leaderships and stops it. The options have no effect, except that ABORT is an error.", "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_server_rows = COMMAND_TABLE(ROWS);
