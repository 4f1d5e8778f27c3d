/* Divides the engine's state when a restore reshards the cluster (service.split). Every child gets all scripts and
 * settings. An unconfirmed pop follows its key, and is put back there when its lease ends, as after any restore. */
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/keyspace/host/node_execution.h"

static bool is_in(const struct node *n, const struct node_group *g, slice_t key)
{
    return node_name_group(n, SERVICE_CACHE, key) == g->id;
}

/* Elements must be put aside within their group, so the name may now need the key as its tag, as for a new pop. If even
 * that fails, they return to their key. */
static void add_handover(const struct node *n, const struct node_group *child, struct handover h)
{
    struct buf aside = {0};
    if (h.flags & HANDOVER_ASIDE && !is_in(n, child, h.other_key)) {
        buf_put_u8(&aside, '{');
        buf_append_slice(&aside, h.key);
        buf_append_str(&aside, "}:undelivered");
        if (is_in(n, child, buf_slice(&aside)) && aside.len <= LIMIT_STORED_KEY_BYTES) {
            h.other_key = buf_slice(&aside);
        } else {
            h.flags ^= HANDOVER_ASIDE;
        }
    }
    handover_table_add(&engine_machine(child)->handovers, &h);
    buf_fini(&aside);
}

void engine_split(struct group_split *s)
{
    for (uint32_t i = 0; i < s->n_children && split_copy_machine(s, s->children[i], SERVICE_ENGINE); i++) {
        handover_table_flush(&engine_machine(s->children[i])->handovers, DATABASES);
        list_each (it, &engine_machine(s->parent)->handovers.all) {
            const struct handover *h = CONTAINER_OF(it, struct handover, item);
            if (is_in(s->n, s->children[i], h->key)) {
                add_handover(s->n, s->children[i], *h);
            }
        }
    }
}
