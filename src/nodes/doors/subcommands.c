/* Implements subcommands.h. */
#include "nodes/doors/subcommands.h"

#include "nodes/doors/command_metadata.h"

bool call_is_subcommand(const struct call *c, const char *name, uint32_t least, uint32_t most)
{
    return slice_ieq(c->argv[1], name) && c->argc - 2 >= least && c->argc - 2 <= most;
}

void call_help_or_refuse(struct call *c)
{
    char text[256];
    if (!slice_ieq(c->argv[1], "HELP")) {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr, c->cmd->name);
    } else if (c->argc > 2) {
        command_lower_name(c->cmd, text);
        call_error(c, "ERR", "wrong number of arguments for '%s|help' command", text);
    } else {
        command_put_help(c);
    }
}
