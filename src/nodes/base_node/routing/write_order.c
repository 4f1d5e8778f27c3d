/* Implements write_order.h. */
#include "nodes/base_node/routing/write_order.h"

#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

bool write_order_holds(const struct node *n, const struct request *r, node_id_t to)
{
    const struct node_group *g = &n->groups[r->group];
    for (struct list *it = r->in_group.prev; r->is_ordered && it != &g->pending[false]; it = it->prev) {
        const struct request *earlier = CONTAINER_OF(it, struct request, in_group);
        if (earlier->is_ordered) {
            return g->holds_ordered_writes || earlier->state == REQUEST_PARKED ||
                   to != (earlier->state == REQUEST_SENT ? earlier->sent_to : n->opt.self);
        }
    }
    return r->is_ordered && r->tries > 0 && g->holds_ordered_writes;
}

bool write_order_awaits_refusals(const struct node_group *g)
{
    bool follows_parked = false;
    list_each (it, &g->pending[false]) {
        const struct request *r = CONTAINER_OF(it, struct request, in_group);
        if (r->is_ordered && r->state == REQUEST_SENT && follows_parked) {
            return true;
        }
        follows_parked |= r->is_ordered && r->state == REQUEST_PARKED;
    }
    return false;
}

/* Returns the link on which `f` has arrived, or NULL if `f` is not an ordered write. */
static struct link *link_of_ordered(struct node *n, const struct node_peer *p, const struct peer_forward *f)
{
    return f->kind == FORWARD_WRITE && services_write_is_ordered(f->payload) ? link_find(n, p->link) : NULL;
}

bool write_order_refuses(struct node *n, const struct node_peer *p, const struct peer_forward *f)
{
    struct link *l = link_of_ordered(n, p, f);
    if (l == NULL || l->refused_writes == NULL) {
        return false;
    }
    if (f->req <= l->refused_writes[f->group]) { /* The sender has gone back to its oldest write. */
        l->refused_writes[f->group] = 0;
    }
    return l->refused_writes[f->group] != 0;
}

void write_order_refused(struct node *n, const struct node_peer *p, const struct peer_forward *f)
{
    struct link *l = link_of_ordered(n, p, f);
    if (l == NULL) {
        return;
    }
    if (l->refused_writes == NULL) {
        l->refused_writes = xcalloc(n->opt.groups, sizeof *l->refused_writes);
    }
    l->refused_writes[f->group] = f->req;
}
