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

static const struct service *by_command(const struct node *n, slice_t name)
{
    apis_each (k) {
        for (const struct command_table *const *file = k->commands; api_missing_service(n, k) != NULL && *file != NULL;
             file++) {
            for (uint32_t i = 0; i < (*file)->n; i++) {
                if (slice_ieq(name, (*file)->rows[i].name)) {
                    return api_missing_service(n, k);
                }
            }
        }
    }
    return NULL;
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
    const struct service *s = by_command(c->n, c->argv[0]);
    if (s != NULL) {
        struct buf text = {0};
        missing_service_message(c->n, s, &text);
        call_error(c, "NOSERVICE", "%.*s", (int)text.len, (const char *)text.ptr);
        buf_fini(&text);
    }
    return s != NULL;
}

/* --- A program without the handlers of older cluster versions */

static bool lacks_handlers(const struct node *n)
{
    return n->legacy == NULL && n->cluster_version < FEATURE_LONG_COMMANDS;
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
