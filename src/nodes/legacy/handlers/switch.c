/* Chooses between the command engine and the command paths of older cluster versions. */
#include "nodes/legacy/legacy.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/streams/streams.h"
#include "nodes/queue_node/queue_sim_probes.h"

#include <string.h>

static const struct command_table *const TABLES[] = {
    &legacy_set_rows,     &legacy_keys_rows,       &cmd_cache_expiretime_rows, &cmd_cache_look_rows,
    &cmd_cache_keys_rows, &cmd_cache_flushdb_rows, &cmd_cache_fence_rows,      &cmd_script_rows,
    &cmd_stream_rows,     &cmd_stream_group_rows,  &cmd_stream_claim_rows,     &cmd_stream_info_rows};

const struct command *legacy_command(const char *name)
{
    for (size_t t = 0; t < sizeof TABLES / sizeof TABLES[0]; t++) {
        for (uint32_t i = 0; i < TABLES[t]->n; i++) {
            if (strcmp(TABLES[t]->rows[i].name, name) == 0) {
                return &TABLES[t]->rows[i];
            }
        }
    }
    return NULL;
}

const struct transaction_format *transaction_format_of(const struct node *n)
{
    return n->doors->use_engine ? &ENGINE_TRANSACTIONS : &LEGACY_TRANSACTIONS;
}
