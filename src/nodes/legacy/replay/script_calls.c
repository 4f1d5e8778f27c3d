/* Dispatches the commands that scripts call on other services, such as LOCK.RELEASE or XADD, through those services'
 * tables (struct script_command in legacy/replay/script_commands.h). */
#include "nodes/legacy/replay/script_calls.h"

#include "nodes/cache_node/group_cache.h"

#include "communication/resp.h"
#include "nodes/legacy/replay/script_commands.h"
#include "nodes/legacy/replay/script_host_call.h"

static const struct script_command *const TABLES[] = {lock_callables, queue_callables};

static const struct script_command *find(slice_t name)
{
    for (size_t t = 0; t < sizeof TABLES / sizeof TABLES[0]; t++) {
        for (const struct script_command *c = TABLES[t]; c->name != NULL; c++) {
            if (slice_ieq(name, c->name)) {
                return c;
            }
        }
    }
    return NULL;
}

bool cache_call_other(void *arg, const struct script_host_call *c, struct buf *reply)
{
    struct group_cache *q = group_cache(arg);
    const struct script_command *command = find(c->argv[0]);
    if (command == NULL) {
        return false;
    }
    if (c->argc < command->argc_min) {
        resp_error(reply, "ERR", "Wrong number of args calling Redis command from script");
    } else if (c->read_only && !command->read_only) {
        resp_error(reply, "ERR", "Write commands are not allowed from read-only scripts.");
    } else {
        syn_assert(q->applying != NULL);
        if (!command->read_only) {
            settled_raise_barrier(arg, q->applying->index);
        }
        command->run(&(struct script_site){q->n, arg, q->applying}, c, reply);
    }
    return true;
}
