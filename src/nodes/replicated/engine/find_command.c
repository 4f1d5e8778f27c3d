/* Finds the row of a command by the name in a log entry or a script. Unlike the lookup of doors/commands.c, the
 * result is the same on every replica. */
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/replicated/engine/execution.h"

/* The length and four letters tell nearly all commands apart. A name has at least two letters. */
static uint32_t name_slot(slice_t name)
{
    const uint8_t letters[] = {name.ptr[0], name.ptr[1], name.ptr[name.len / 2], name.ptr[name.len - 1]};
    return (((le32_get(letters) | 0x20202020u) + (uint32_t)name.len * 0x1f3u) * 0x9e3779b1u >> 16) %
           ENGINE_COMMAND_SLOTS;
}

/* The index is built on first use, because entries are replayed before the service is opened. */
const struct command *engine_find_command(struct node *n, slice_t name)
{
    struct engine_node *e = engine_node(n);
    const struct command *cmd;
    for (uint32_t i = 0; !e->indexed && (cmd = command_at(i)) != NULL; i++) {
        uint32_t at = name_slot(slice_str(cmd->name));
        while (e->commands[at] != NULL) {
            at = (at + 1) % ENGINE_COMMAND_SLOTS;
        }
        syn_assert(i < ENGINE_COMMAND_SLOTS / 2);
        e->commands[at] = cmd->exec != NULL ? cmd : NULL;
    }
    e->indexed = true;
    uint32_t at = name.len >= 2 ? name_slot(name) : 0;
    while (e->commands[at] != NULL && !slice_ieq(name, e->commands[at]->name)) {
        at = (at + 1) % ENGINE_COMMAND_SLOTS;
    }
    return e->commands[at];
}
