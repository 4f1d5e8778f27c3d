/* Refuses the commands and routes of a service that the cluster lacks, because no node had it in NODE_TYPE when the
 * cluster was created.
 *
 * Such commands are left out of the lookup table and are searched for only after a lookup has failed, so the check
 * costs other commands nothing. */
#include "nodes/doors/service_api.h"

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

/* Finds a row and the service that lists it. Returns NULL if there is none. */
static const struct command *find_row(slice_t name, const struct service **service)
{
    apis_each (k) {
        *service = service_of(k);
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

uint8_t command_service(const char *name)
{
    const struct service *s = NULL;
    return find_row(slice_str(name), &s) != NULL ? s->id : 0;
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
    const struct command *cmd = c->n->layout.missing != 0 ? find_row(c->argv[0], &s) : NULL;
    cmd = cmd != NULL && c->n->layout.missing >> s->id & 1 ? cmd : NULL;
    if (cmd != NULL) {
        struct buf text = {0};
        missing_service_message(c->n, s, &text);
        call_error(c, "NOSERVICE", "%.*s", (int)text.len, (const char *)text.ptr);
        buf_fini(&text);
    }
    return cmd != NULL;
}
