/* Refuses the commands and routes of a service that the cluster lacks, because no node had it in NODE_TYPE when the
 * cluster was created.
 *
 * Such commands are left out of the lookup table and are searched for only after a lookup has failed, so the check
 * costs other commands nothing. */
#include "nodes/doors/service_api.h"

#include "nodes/base_node/membership/cluster_version.h"

static const struct service *service_of(const struct service_api *k)
{
    services_each (s) {
        if ((*s)->api == k) {
            return *s;
        }
    }
    return NULL;
}

const struct service *api_missing_service(const struct node *n, const struct service_api *k)
{
    const struct service *s = service_of(k);
    return s != NULL && layout_service_bit(s) & ~n->layout.all ? s : NULL;
}

/* Returns true if the engine offers the command even without the service that lists it. Scripts work with any service.
 * Streams need either the cache or the queue, and bring the commands for keys of any type with them. */
static bool is_shared(const struct node *n, const struct command *cmd)
{
    bool has_streams = layout_service_bit(service_by_id(n->layout.stream_service)) & n->layout.all;
    bool is_generic = cmd->traits & (TRAIT_ANY_TYPE | TRAIT_WHOLE_DATABASE | TRAIT_ALL_DATABASES);
    return strcmp(cmd->group, "script") == 0 || (has_streams && (is_generic || strcmp(cmd->group, "stream") == 0));
}

/* Finds a command of a service that the cluster lacks, and that service. Returns NULL if there is none. */
static const struct command *find_missing(const struct node *n, slice_t name, const struct service **service)
{
    apis_each (k) {
        *service = api_missing_service(n, k);
        for (const struct command_table *const *file = k->commands; *service != NULL && *file != NULL; file++) {
            for (uint32_t i = 0; i < (*file)->n; i++) {
                if (slice_ieq(name, (*file)->rows[i].name)) {
                    return &(*file)->rows[i];
                }
            }
        }
    }
    return NULL;
}

const struct service *command_missing_service(const struct node *n, const struct command *cmd)
{
    const struct service *s = NULL;
    return !is_shared(n, cmd) && find_missing(n, slice_str(cmd->name), &s) != NULL ? s : NULL;
}

bool command_is_shared(const struct node *n, const struct command *cmd)
{
    return n->cluster_version >= FEATURE_ENGINE_EVERYWHERE && is_shared(n, cmd);
}

void missing_service_message(const struct node *n, const struct service *s, struct buf *out)
{
    buf_append_str(out, "this cluster has no ");
    buf_append_str(out, s->node_type);
    buf_append_str(out, ", because it was created with NODE_TYPE=");
    layout_service_names(n->layout.all, ',', out);
    buf_printf(out, ": use a cluster whose nodes have NODE_TYPE=%s", s->node_type);
}

bool command_refuse_missing_service(struct call *c)
{
    const struct service *s = NULL;
    const struct command *cmd = find_missing(c->n, c->argv[0], &s);
    if (cmd != NULL && is_shared(c->n, cmd) && bootstrap_will_raise_version(c->n)) {
        call_error(c, "LOADING", "the cluster is being created: retry");
    } else if (cmd != NULL) {
        struct buf text = {0};
        missing_service_message(c->n, s, &text);
        buf_append_str(&text, is_shared(c->n, cmd) ? ", or upgrade every node and send CLUSTER.UPGRADE" : "");
        call_error(c, "NOSERVICE", "%.*s", (int)text.len, (const char *)text.ptr);
        buf_fini(&text);
    }
    return cmd != NULL;
}

/* --- A program without the handlers of older cluster versions */

static bool lacks_handlers(const struct node *n)
{
    return n->legacy == NULL && n->cluster_version < FEATURE_STREAM_CURSORS;
}

bool api_awaits_upgrade(const struct node *n, const struct service_api *k)
{
    const struct service *s = lacks_handlers(n) ? service_of(k) : NULL;
    return s != NULL && s->node_type != NULL;
}

bool command_awaits_upgrade(const struct node *n, const struct command *cmd)
{
    if (!lacks_handlers(n)) {
        return false;
    }
    apis_each (k) {
        for (const struct command_table *const *file = k->commands; api_awaits_upgrade(n, k) && *file != NULL; file++) {
            for (uint32_t i = 0; i < (*file)->n; i++) {
                if (cmd == &(*file)->rows[i]) {
                    return true;
                }
            }
        }
    }
    return strcmp(cmd->name, "EXEC") == 0;
}
