/* The wait-for graph: searched from a new waiter at the moment it would wait (K8).
 *
 * Nodes are waiting requests and owners. A request waits for (1) the owners of incompatible holders and (2) the request right
 * ahead of it in each queue, which in turn waits for what is ahead of it: together that is everything that must happen first.
 * An owner that waits at all is taken to free nothing meanwhile: it waits for each of its requests. A request behind
 * another of the same owner does not wait for that owner, so two threads of one owner are no cycle. The graph is the lock
 * table itself and has no stale edges. Breadth first: the cycle that is found is a shortest one.
 *
 * A cycle goes through a new request only when its owner holds something that others wait for. The other moments at which a cycle
 * may close are a grant to an owner that waits elsewhere too, and the loss of a hold that had put a request ahead (recheck_mark). */
#include "nodes/lock_manager/machine/lock_internal.h"

enum { CYCLE_BYTES_MAX = 1000, HOLDS_LOOKED_AT = 64 };

bool holder_blocks(const struct holder *h, const struct waiter *w)
{
    return h->owner != w->owner && (h->mode == LOCK_EXCLUSIVE || w->mode == LOCK_EXCLUSIVE);
}

struct search {
    const struct lock_sm *sm;
    uint64_t number;
    struct graph_node *start;
    struct graph_node *tail; /* of the nodes still to visit */
    struct graph_node last;  /* found: how the last node leads to start */
    uint64_t *looks;
};

/* `from` waits for `to`. True when that closes the cycle. */
static bool edge(struct search *s, struct graph_node *from, struct graph_node *to, struct resource *via, bool behind)
{
    if (to == s->start) {
        s->last = (struct graph_node){.from = from, .via = via, .behind = behind};
        return true;
    }
    if (to->mark != s->number) {
        bool is_owner = to->is_owner;
        *to = (struct graph_node){.mark = s->number, .from = from, .via = via, .is_owner = is_owner, .behind = behind};
        s->tail->next = to;
        s->tail = to;
    }
    return false;
}

/* Returns true if h is taken to be held until w, a barred request of its owner, has been granted. */
static bool is_held_for(const struct holder *h, const struct waiter *w)
{
    return h->session == NULL || h->session == w->session;
}

/* Follows w's wait for h to its owner, and to the barred requests for which h is held. */
static bool visit_holder(struct search *s, struct waiter *w, struct holder *h)
{
    struct owner_waits *blocker = h->owner->waits;
    if (blocker == NULL || blocker->followed == s->number) {
        return false;
    }
    blocker->followed = s->number;
    list_each(it, &blocker->list) {
        struct waiter *other = CONTAINER_OF(it, struct waiter, in_owner);
        if (!waiter_is_barred(s->sm, other)) {
            continue;
        }
        if (!is_held_for(h, other)) {
            blocker->followed = 0;
        } else if (edge(s, &w->node, &other->node, h->resource, false)) {
            return true;
        }
    }
    return edge(s, &w->node, &blocker->node, h->resource, false);
}

/* The holders that stand in w's way. All but its own owner's do, whoever asks: so the first waiter that a search visits follows them, and the next one only what
 * that one left out. With many waiters behind many holders a search is as long as both lists, not as their product. */
static bool visit_holders(struct search *s, struct waiter *w, struct resource *r)
{
    struct place *first = CONTAINER_OF(r->places.next, struct place, in_resource);
    bool again = first->scanned == s->number;
    struct holder *left_out = again && first->scanned_for != NULL ? holder_of(r, first->scanned_for) : NULL;
    if (w->mode == LOCK_SHARED && r->mode == LOCK_SHARED) {
        return false;
    }
    if (again) {
        if (left_out != NULL && left_out->owner != w->owner) {
            first->scanned_for = NULL;
            return visit_holder(s, w, left_out);
        }
        return false;
    }
    first->scanned = s->number;
    first->scanned_for = w->owner;
    *s->looks += r->n_holders;
    list_each(it, &r->holders) {
        struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        if (holder_blocks(h, w) && visit_holder(s, w, h)) {
            return true;
        }
    }
    return false;
}

/* Follows w's wait for another session of its owner. An edge to the owner itself would lead back to w. */
static bool visit_other_session(struct search *s, struct waiter *w, struct holder *own)
{
    list_each(it, &own->session->waiters) {
        struct waiter *other = CONTAINER_OF(it, struct waiter, in_session);
        if (other->owner == w->owner && edge(s, &w->node, &other->node, own->resource, false)) {
            return true;
        }
    }
    return false;
}

/* Everything ahead of one waiting request. */
static bool visit_waiter(struct search *s, struct waiter *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct place *p = &w->places[i];
        struct resource *r = p->resource;
        struct holder *own = holder_of(r, w->owner);
        if (holder_bars_reentry(s->sm, own, w->session)) {
            if (visit_other_session(s, w, own)) {
                return true;
            }
        } else if (own != NULL && own->mode >= w->mode) {
            continue; /* re-entrance waits for nobody */
        }
        if (visit_holders(s, w, r)) {
            return true;
        }
        if (p->in_resource.prev != &r->places && !list_empty(&p->in_resource)) {
            struct waiter *ahead = CONTAINER_OF(p->in_resource.prev, struct place, in_resource)->waiter;
            bool told = ahead->owner->waits->node.mark == s->number && !waiter_is_barred(s->sm, ahead); /* its owner leads to it, and says what is held */
            if (!told && edge(s, &w->node, &ahead->node, r, true)) {
                return true;
            }
        }
    }
    return false;
}

static bool visit_owner(struct search *s, struct owner_waits *o)
{
    list_each(it, &o->list) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, in_owner);
        if (!waiter_is_barred(s->sm, w) && edge(s, &o->node, &w->node, NULL, false)) {
            return true;
        }
    }
    return false;
}

static bool visit(struct search *s, struct graph_node *n)
{
    return n->is_owner ? visit_owner(s, CONTAINER_OF(n, struct owner_waits, node)) : visit_waiter(s, CONTAINER_OF(n, struct waiter, node));
}

static const struct owner *owner_of(const struct graph_node *n)
{
    return n->is_owner ? CONTAINER_OF(n, struct owner_waits, node)->owner : CONTAINER_OF(n, struct waiter, node)->owner;
}

static void put_edge(struct buf *out, const struct owner *from, const struct resource *via, bool behind, const struct owner *to)
{
    buf_printf(out, "%s%.*s waits %.*s %s %.*s", out->len ? ", " : "", (int)from->name_len, (const char *)from->name,
               (int)via->name_len, (const char *)via->name, behind ? "behind" : "held by", (int)to->name_len, (const char *)to->name);
}

static void put_node(struct buf *out, const struct graph_node *at)
{
    if (at->via != NULL) { /* else it is a request of the owner before */
        put_edge(out, owner_of(at->from), at->via, at->behind, owner_of(at));
    }
}

/* The path was recorded backwards, from the closing node to the start. The start, which is refused, comes first, and what is cut of a long cycle is the
 * middle; by CLUSTER_VERSION_FIRST it was the beginning. */
static void put_cycle(const struct search *s, uint32_t cluster_version, struct buf *out)
{
    enum { SHOWN = 2 * LIMIT_DEADLOCK_NAMES };
    const struct graph_node *path[SHOWN];
    bool first = cluster_version == CLUSTER_VERSION_FIRST;
    uint32_t n = 0;
    for (const struct graph_node *at = s->last.from; at != s->start && !(first && n == SHOWN); at = at->from) {
        path[n++ % SHOWN] = at;
    }
    for (uint32_t left = n < SHOWN ? n : SHOWN; left > 0 && out->len <= CYCLE_BYTES_MAX; left--) {
        put_node(out, path[--n % SHOWN]);
    }
    if (n > 0 && !first) {
        buf_append_str(out, ", ...");
        put_node(out, s->last.from);
    }
    if (s->last.via != NULL && (!first || out->len <= CYCLE_BYTES_MAX)) {
        put_edge(out, owner_of(s->last.from), s->last.via, s->last.behind, owner_of(s->start));
    }
}

/* Returns true if a wait for one of its owner's locks may lead to w. That is assumed if the owner holds many. */
static bool is_awaited(const struct lock_sm *sm, const struct waiter *w)
{
    const struct owner *o = w->owner;
    bool barred = waiter_is_barred(sm, w);
    if (o->n_holds > HOLDS_LOOKED_AT) {
        return true;
    }
    for (const struct list *it = o->holds.next; it != &o->holds; it = it->next) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_owner);
        if (h->resource->n_places > 0 && (!barred || is_held_for(h, w))) {
            return true;
        }
    }
    return false;
}

bool graph_cycle(struct lock_sm *sm, struct waiter *w, bool newest, struct buf *out)
{
    if (newest && !is_awaited(sm, w)) {
        return false; /* nor does anybody stand behind it */
    }
    struct search s = {.sm = sm, .number = ++sm->search, .start = &w->node, .tail = &w->node, .looks = &sm->stats.looks};
    w->node = (struct graph_node){.mark = s.number};
    for (struct graph_node *next = s.start; next != NULL; next = next->next) {
        if (visit(&s, next)) {
            put_cycle(&s, sm->cluster_version, out);
            return true;
        }
    }
    return false;
}
