/* Sends eviction's commands through the command engine. An eviction is thus a write like DEL: it invalidates cached
 * copies, aborts WATCH and works for every type. The rows are in no command table, so clients and scripts cannot call
 * them. */
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/replicated/engine/ceiling.h"

static const struct command ROWS[EVICTION_REQUESTS] = {
    [EVICTION_CHANGE_POLICIES] = {"EVICTION.CHANGE", 2, CMD_WRITE, .exec = change_policies_command},
    [EVICTION_COPY_POLICIES] = {"EVICTION.COPY", 2, CMD_WRITE, .exec = copy_policies_command},
    [EVICTION_EVICT_KEYS] = {"EVICTION.EVICT", 2, CMD_WRITE, .exec = evict_keys_command, .traits = TRAIT_NO_TOUCH},
    [EVICTION_EVICT_FOR_QUOTA] = {"EVICTION.QUOTA", 2, CMD_WRITE, .exec = evict_for_quota_command,
                                  .traits = TRAIT_NO_TOUCH, .cluster_version = FEATURE_TENANTS},
    [EVICTION_VOTE_CEILING] = {CEILING_VOTE_NAME, 2, CMD_WRITE, .exec = ceiling_vote_command,
                               .cluster_version = FEATURE_LONG_COMMANDS},
    [EVICTION_SCRIPT_RULES] = {CEILING_RULES_NAME, 2, CMD_WRITE, .exec = ceiling_rules_command,
                               .cluster_version = FEATURE_SCRIPT_CONTROL},
};

const struct command *eviction_command(slice_t name, uint32_t cluster_version)
{
    for (const struct command *row = ROWS; row < ROWS + EVICTION_REQUESTS; row++) {
        if (slice_eq(name, slice_str(row->name)) && row->cluster_version <= cluster_version) {
            return row;
        }
    }
    return NULL;
}

void eviction_request_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys)
{
    internal_command_fill(n, r, ROWS[kind].name, argument, keys);
}

slice_t eviction_request_reply(slice_t result)
{
    struct reader in = reader_of(result);
    struct unit_result unit;
    reader_u64(&in);
    struct reader results = reader_of(reader_bytes(&in));
    if (!unit_result_next(&results, 0, &unit) || unit.body.len == 0 || resp_reply_size(unit.body) != unit.body.len) {
        return SLICE_LIT("-BUSY the group did not execute the request: retry\r\n");
    }
    return unit.body;
}
