/* Implements SELECT, WAIT and WAITAOF for scripts (script_stand_ins.h). Everything here is deterministic. */
#include "nodes/keyspace/engine/script_stand_ins.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/server/cmd_waitaof.h"
#include "utils/database.h"

static void select_command(struct command_context *c)
{
    int64_t database;
    if (!command_int(c, c->argv[1], &database)) {
        return;
    }
    if (database < 0 || database >= DATABASES) {
        command_error(c, "ERR", "DB index is out of range");
    } else if (database != c->db) {
        command_error(c, "ERR", "a script cannot use another database: SELECT it before you call the script");
    } else {
        resp_simple(c->reply, "OK");
    }
}

/* A script cannot wait, and replicas do not know the same about each other's disks. These two commands therefore
 * confirm no copies, as in Redis after a script's write. */
static void wait_command(struct command_context *c)
{
    int64_t number;
    if (command_int(c, c->argv[1], &number) && command_int(c, c->argv[2], &number)) {
        resp_int(c->reply, 0);
    }
}

static void waitaof_command(struct command_context *c)
{
    struct waitaof_arguments wanted;
    const char *error = waitaof_parse(c->argv, &wanted);
    if (error != NULL) {
        command_error(c, "ERR", "%s", error);
        return;
    }
    resp_array(c->reply, 2);
    resp_int(c->reply, 0);
    resp_int(c->reply, 0);
}

static const struct command ROWS[] = {
    {"SELECT", 2, .group = "connection", .exec = select_command},
    {"WAIT", 3, .group = "server", .exec = wait_command},
    {"WAITAOF", 4, .group = "server", .exec = waitaof_command},
};

const struct command *script_find_command(const struct execution *x, slice_t name)
{
    const struct command *cmd = execution_find_command(x, name);
    for (size_t i = 0; cmd == NULL && x->version >= FEATURE_REDIS_7_4 && i < sizeof ROWS / sizeof ROWS[0]; i++) {
        cmd = slice_ieq(name, ROWS[i].name) ? &ROWS[i] : NULL;
    }
    return cmd;
}
