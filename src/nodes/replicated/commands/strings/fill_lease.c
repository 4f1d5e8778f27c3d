/* Implements CACHE.LEASE as it runs on a replica. Its handler and row are in cache_node/doors/cmd_cache_lease.c. */
#include "nodes/cache_node/machine/cache_sm_fill.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/execution.h"

void fill_lease_command(struct command_context *c)
{
    uint64_t token, fill_ms;
    if (!c->nested && c->argc == 6 && c->run->env.version >= FEATURE_FILL_RENEWAL && slice_ieq(c->argv[2], "RENEW") &&
        digits_u64(c->argv[3], &token) && digits_u64(c->argv[5], &fill_ms) && fill_ms <= CACHE_FILL_MS_MAX) {
        if (command_needs_store(c) && !command_lacks_entry(c)) {
            resp_int(c->reply, cache_sm_renew_fill(writer_of(c->run)->keys, c->argv[1], token, fill_ms));
        }
    } else if (c->nested || c->argc != 4 || !digits_u64(c->argv[3], &token)) {
        command_error(c, "ERR", "This Redis command is not allowed from script: 'CACHE.LEASE'");
    } else if (!cache_sm_holds_fill(c->run->env.keys, c->argv[1], token)) {
        resp_int(c->reply, 0);
    } else if (key_abandon_fill(c, c->argv[1])) {
        resp_int(c->reply, 1);
    }
}
