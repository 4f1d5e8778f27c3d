/* Keeps a script to the names of its group (script_placement.h).
 *
 * The client's node cannot tell from KEYS whether a script uses keys, streams, topics or locks, so it sends every
 * script to the key group. If the script begins with a name that NODE_TYPE puts on other nodes, it is redirected there.
 */
#include "nodes/keyspace/engine/script_placement.h"

#include "nodes/doors/service_api.h"
#include "nodes/keyspace/engine/stream_key.h"

#include <string.h>

static uint8_t service_of_name(const struct command_context *c, enum name_kind kind, slice_t name)
{
    const struct service_layout *layout = &c->run->n->layout;
    if (kind == NAME_RESOURCE) {
        return SERVICE_LOCKS;
    }
    if (!layout->messages_apart) {
        return SERVICE_CACHE;
    }
    if (kind == NAME_STREAM) {
        return strcmp(c->cmd->group, "stream") == 0 ? layout->stream_service : SERVICE_QUEUE;
    }
    /* A stream group cannot answer for a name that is no stream, because the cache may have it. */
    bool is_stream = c->cmd->traits & TRAIT_ANY_TYPE && stream_key_root(c->run->g, name) != 0;
    return is_stream ? layout->stream_service : SERVICE_CACHE;
}

/* A redirection leads from the key groups to those of another service, so there is at most one. */
static bool may_redirect(const struct execution *x, uint8_t service)
{
    return x->version >= FEATURE_ENGINE_EVERYWHERE && !x->current.placed &&
           !(x->current.unit->flags & UNIT_TRANSACTION) && node_group_serves(x->n, x->g->id, SERVICE_CACHE) &&
           !node_group_serves(x->n, x->g->id, service);
}

bool script_may_use_here(struct command_context *c, enum name_kind kind, slice_t name)
{
    struct execution *x = c->run;
    uint8_t service = service_of_name(c, kind, name);
    uint32_t group = node_name_group(x->n, service, name);
    if (group == x->g->id) {
        return true;
    }
    if (may_redirect(x, service)) {
        x->current.redirected = true;
        x->current.other_group = (uint16_t)group;
    }
    if (x->n->layout.messages_apart && !node_group_serves(x->n, x->g->id, service)) {
        return command_error(c, "CROSSGROUP",
                             "'%.*s' is on other nodes than the script's other names, because NODE_TYPE separates the "
                             "services. To combine streams with other keys, create the cluster with STREAMS_WITH=cache",
                             shown_length(name), (const char *)name.ptr);
    }
    return command_error(c, "CROSSGROUP", "the script runs in another group than '%.*s'. " CROSSGROUP_HINT,
                         shown_length(name), (const char *)name.ptr);
}

bool script_may_call_here(struct command_context *c)
{
    const struct node *n = c->run->n;
    if (c->run->current.redirected) {
        return command_error(c, "CROSSGROUP", "the script will run in another group");
    }
    /* The layouts that had the engine first have always let scripts call the commands of any service. */
    if (engine_first_version(n) == FEATURE_ENGINE || n->layout.all == layout_all_services()) {
        return true;
    }
    const struct service *missing = command_missing_service(n, c->cmd);
    return missing == NULL ||
           command_error(c, "NOSERVICE", "this cluster has no %s, which %s needs", missing->node_type, c->cmd->name);
}
