/* What a cluster has nobody for, since no node had the NODE_TYPE when it began: its commands and paths are refused, and
 * say so.
 *
 * The table of commands has none of them, so that those that are served cost nothing more. */
#include "nodes/doors/counter.h"

static const struct service *service_of(const struct counter *k)
{
    services_each (s) {
        if ((*s)->counter == k) {
            return *s;
        }
    }
    return NULL;
}

const struct service *counter_unserved(const struct node *n, const struct counter *k)
{
    const struct service *s = service_of(k);
    return s != NULL && served_bit(s) & ~n->served.all ? s : NULL;
}

static const struct service *by_command(const struct node *n, slice_t name)
{
    counters_each (k) {
        for (const struct command_rows *const *file = k->commands; counter_unserved(n, k) != NULL && *file != NULL;
             file++) {
            for (uint32_t i = 0; i < (*file)->n; i++) {
                if (slice_ieq(name, (*file)->rows[i].name)) {
                    return counter_unserved(n, k);
                }
            }
        }
    }
    return NULL;
}

void unserved_text(const struct node *n, const struct service *s, struct buf *out)
{
    buf_append_str(out, "this cluster has no ");
    buf_append_str(out, s->node_type);
    buf_append_str(out, ", it was created with NODE_TYPE=");
    served_names(n->served.all, ',', out);
    buf_printf(out, ": ask a cluster whose nodes have NODE_TYPE=%s", s->node_type);
}

bool command_unserved(struct call *c)
{
    const struct service *s = by_command(c->n, c->argv[0]);
    if (s != NULL) {
        struct buf text = {0};
        unserved_text(c->n, s, &text);
        call_error(c, "NOSERVICE", "%.*s", (int)text.len, (const char *)text.ptr);
        buf_fini(&text);
    }
    return s != NULL;
}
