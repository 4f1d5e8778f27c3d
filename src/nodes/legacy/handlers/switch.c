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

static bool has_service(const struct node *n, uint8_t id)
{
    return (layout_service_bit(service_by_id(id)) & n->layout.all) != 0;
}

/* The engine keeps a stream in the group of its key. That is impossible if NODE_TYPE gives the cache and the queue
 * different groups, or leaves the cache out, so such a cluster keeps streams and strings apart. */
bool layout_supports_engine(const struct node *n)
{
    return has_service(n, SERVICE_CACHE) &&
           (!has_service(n, SERVICE_QUEUE) ||
            node_groups_of(n, SERVICE_QUEUE).first == node_groups_of(n, SERVICE_CACHE).first);
}

bool cluster_uses_engine(const struct node *n)
{
    return n->cluster_version >= FEATURE_ENGINE && layout_supports_engine(n);
}

const char *engine_unavailable_text(const struct node *n)
{
    if (layout_supports_engine(n)) {
        return "the command needs cluster version 8: retry if the cluster has just started; otherwise upgrade every "
               "node and send CLUSTER.UPGRADE";
    }
    return has_service(n, SERVICE_CACHE)
               ? "the command is not available, because this cluster was created with the cache and the queue on "
                 "different nodes: use a cluster whose nodes have NODE_TYPE=queue_node,cache_node, or no NODE_TYPE"
               : "the command is not available, because this cluster has no cache_node: use a cluster whose nodes "
                 "have NODE_TYPE=cache_node";
}

void engine_refuse_unavailable(struct call *c)
{
    call_error(c, layout_supports_engine(c->n) ? "LOADING" : "NOSERVICE", "%s", engine_unavailable_text(c->n));
}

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
