/* Implements PING, ECHO and TIME. */
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/engine.h"

void ping_command(struct command_context *c)
{
    if (c->argc > 2) {
        command_arity_error(c);
    } else if (c->argc == 2) {
        resp_bulk(c->reply, c->argv[1]);
    } else {
        resp_simple(c->reply, "PONG");
    }
}

void echo_command(struct command_context *c)
{
    resp_bulk(c->reply, c->argv[1]);
}

void time_command(struct command_context *c)
{
    resp_array(c->reply, 2);
    resp_bulk_u64(c->reply, c->wall_ms / 1000);
    resp_bulk_u64(c->reply, c->wall_ms % 1000 * 1000);
}
