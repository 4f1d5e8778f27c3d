/* Keeps a script to the names of its group (script_placement.h).
 *
 * The client's node cannot tell from KEYS whether a script uses keys, streams, topics or locks, so it sends every
 * script to the key group. If the script begins with a name that NODE_TYPE puts on other nodes, it is redirected there.
 */
#include "nodes/keyspace/engine/script_placement.h"

#include "nodes/doors/service_api.h"
#include "nodes/keyspace/engine/stream_key.h"

#include <string.h>

/* A script remembers about this much of its most recent stream names. */
enum { STREAM_NAMES_BYTES = 64 * 1024 };

static void note_stream_name(struct buf *names, slice_t name)
{
    if (names->len > 2 * STREAM_NAMES_BYTES) {
        struct reader r = reader_of(buf_slice(names));
        while (reader_left(&r) > STREAM_NAMES_BYTES) {
            reader_bytes(&r);
        }
        buf_consume(names, names->len - reader_left(&r));
    }
    buf_put_bytes(names, name);
}

/* Returns true if a name of a generic command means a stream: it is one, the script has used it as one, or it is the
 * destination of one. A stream group cannot answer for any other name, because the cache may have it. */
static bool means_stream(const struct command_context *c, slice_t name)
{
    struct execution *x = c->run;
    bool is_destination = c->cmd->first_key == 1 && c->cmd->last_key == 2 && !slice_eq(name, c->argv[1]);
    bool found = is_destination || stream_key_root(x->g, name) != 0;
    for (struct reader r = reader_of(buf_slice(&x->stream_names)); !found && reader_left(&r) > 0;) {
        slice_t used = reader_bytes(&r);
        found = slice_eq(used, name);
        x->current.work_left -= (int64_t)(sizeof(uint32_t) + used.len / 8);
    }
    return found;
}

static bool in_stream_group(const struct execution *x)
{
    return x->n->layout.streams_apart && node_group_serves(x->n, x->g->id, SERVICE_QUEUE);
}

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
    bool is_stream = c->cmd->traits & TRAIT_ANY_TYPE && in_stream_group(c->run) && means_stream(c, name);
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
        if (in_stream_group(x)) {
            note_stream_name(&x->stream_names, name);
        }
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
