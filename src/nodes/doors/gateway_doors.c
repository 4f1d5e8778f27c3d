/* Implements gateway_doors.h, and the functions of service_calls.h by which a gateway looks at its clients. */
#include "nodes/doors/gateway_doors.h"

#include "nodes/doors/door.h"
#include "nodes/service_calls.h"

/* Each of these changes the members or users, pauses other nodes, or needs a replica or cached copies. */
static const struct {
    const char *name, *subcommand;
} MEMBER_COMMANDS[] = {
    {"ACL", "SETUSER"},  {"ACL", "DELUSER"},    {"ACL", "LOAD"},      {"ACL", "SAVE"},
    {"CLIENT", "PAUSE"}, {"CLIENT", "UNPAUSE"}, {"LOCK.WATCH", NULL}, {"CACHE.STATE", NULL},
};

static bool is_call_of(const struct call *c, const char *name, const char *subcommand)
{
    return strcmp(c->cmd->name, name) == 0 &&
           (subcommand == NULL || (c->argc > 1 && slice_ieq(c->argv[1], subcommand)));
}

/* Returns true for the kinds of command that health probes and exporters send. */
static bool is_probe(const struct command *cmd)
{
    return cmd == NULL || strcmp(cmd->group, "connection") == 0 || strcmp(cmd->group, "cluster") == 0 ||
           (strcmp(cmd->group, "server") == 0 && !(cmd->flags & CMD_WRITE));
}

void gateway_note_use(struct node *n, const struct conn *c)
{
    if (n->opt.is_gateway && n->as_gateway->leave_ms != 0 && !is_probe(c->last_command)) {
        n->as_gateway->used_ms = n->now_ms;
    }
}

bool gateway_refuses_command(struct call *c)
{
    gateway_note_use(c->n, c->conn);
    if (c->cmd->exec != NULL) {
        return false;
    }
    /* The project's libraries use SENTINEL CKQUORUM as a health check. */
    bool refused = (c->cmd->flags & CMD_ADMIN && strcmp(c->cmd->group, "cluster") == 0) ||
                   (is_call_of(c, "SENTINEL", NULL) && !is_call_of(c, "SENTINEL", "CKQUORUM"));
    const char *subcommand = NULL;
    for (size_t i = 0; i < sizeof MEMBER_COMMANDS / sizeof *MEMBER_COMMANDS && !refused; i++) {
        subcommand = MEMBER_COMMANDS[i].subcommand;
        refused = is_call_of(c, MEMBER_COMMANDS[i].name, subcommand);
    }
    if (refused) {
        call_error(c, "ERR", "%s%s%s is " NOT_AT_A_GATEWAY, c->cmd->name, subcommand != NULL ? " " : "",
                   subcommand != NULL ? subcommand : "");
    }
    return refused;
}

bool gateway_refuses_route(const char *path)
{
    static const char *const PATHS[] = {"/",           "/connections",     "/console/",      "/events",
                                        "/raft/state", "/consensus/state", "/topics/counts", "/permissions"};
    bool refused = false;
    for (size_t i = 0; i < sizeof PATHS / sizeof *PATHS; i++) {
        refused = refused || strcmp(path, PATHS[i]) == 0;
    }
    return refused;
}

uint32_t doors_count_clients(const struct node *n)
{
    return (uint32_t)n->doors->conns.count;
}

bool doors_have_applications(const struct node *n)
{
    list_each (it, &n->doors->all) {
        const struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->kind == DOOR_RESP || !is_probe(c->last_command)) {
            return true;
        }
    }
    return false;
}
