/* Summarizes a group's locks as JSON for the web console. Resources that have waiters come first, ordered by when their
 * first waiter began to wait.
 *
 * A node may have millions of locks and the console polls once a second, so every scan here is bounded. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/json.h"

/* OWNERS_SHOWN limits the holders, and the waiters, that are shown for one resource. SCAN_MAX limits the waiters, and
 * the resources, that one summary visits. EDGES_BYTES limits the JSON of the wait-for graph. */
enum { OWNERS_SHOWN = 20, SCAN_MAX = 1000, EDGES_BYTES = 16 * 1024 };

static void put_name(struct buf *b, const char *key, slice_t name)
{
    buf_append_str(b, key);
    json_put_string(b, name);
}

static void put_holders(const struct lock_sm *sm, struct buf *b, const struct resource *r, uint64_t now)
{
    uint32_t n = 0;
    buf_append_str(b, ",\"holders\":[");
    for (const struct list *it = r->holders.next; it != &r->holders && n < OWNERS_SHOWN; it = it->next, n++) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        put_name(b, n > 0 ? ",{\"owner\":" : "{\"owner\":", owner_name(h->owner));
        buf_printf(b, ",\"lock_id\":\"%llu\",\"ttl_ms\":%llu}", (unsigned long long)h->lock_id,
                   (unsigned long long)holder_ttl_left(sm, h, now));
    }
    buf_put_u8(b, ']');
}

static void put_waiters(struct buf *b, const struct resource *r, uint64_t now)
{
    uint32_t n = 0;
    buf_append_str(b, ",\"waiters\":[");
    for (const struct list *it = r->places.next; it != &r->places && n < OWNERS_SHOWN; it = it->next, n++) {
        const struct waiter *w = CONTAINER_OF(it, struct place, in_resource)->waiter;
        put_name(b, n > 0 ? ",{\"owner\":" : "{\"owner\":", owner_name(w->owner));
        buf_printf(b, ",\"mode\":\"%s\",\"waited_ms\":%llu}", mode_name(w->mode),
                   (unsigned long long)(now > w->began_ms ? now - w->began_ms : 0));
    }
    buf_put_u8(b, ']');
}

static void put_resource(const struct lock_sm *sm, struct lock_summary *out, const struct resource *r, uint64_t now)
{
    struct buf *b = &out->resources;
    put_name(b, b->len > 0 ? ",{\"resource\":" : "{\"resource\":", resource_name(r));
    buf_printf(b, ",\"mode\":\"%s\",\"token\":\"%llu\",\"n_holders\":%u,\"n_waiters\":%u",
               r->n_holders > 0 ? mode_name(r->mode) : "FREE", (unsigned long long)r->token, r->n_holders, r->n_places);
    put_holders(sm, b, r, now);
    put_waiters(b, r, now);
    buf_put_u8(b, '}');
    out->rows--;
}

static void put_edge(struct buf *b, const struct owner *waiter, const struct resource *r, const struct owner *held_by)
{
    if (b->len < EDGES_BYTES) {
        put_name(b, b->len > 0 ? ",{\"owner\":" : "{\"owner\":", owner_name(waiter));
        put_name(b, ",\"resource\":", resource_name(r));
        put_name(b, ",\"held_by\":", owner_name(held_by));
        buf_put_u8(b, '}');
    }
}

/* Writes the wait-for edges of a resource. Each waiter gets an edge to every holder that conflicts with it, and to the
 * waiter directly ahead of it unless that has the same owner. */
static void put_edges(const struct lock_sm *sm, struct buf *b, struct resource *r)
{
    uint32_t n = 0;
    for (const struct list *it = r->places.next; it != &r->places && n < OWNERS_SHOWN; it = it->next, n++) {
        const struct waiter *w = CONTAINER_OF(it, struct place, in_resource)->waiter;
        if (holder_bars_reentry(sm, holder_of(r, w->owner), w->session)) {
            continue; /* Its edges would lead back to its owner, which the console shows as a deadlock. */
        }
        uint32_t holders = 0;
        for (const struct list *at = r->holders.next; at != &r->holders && holders < OWNERS_SHOWN;
             at = at->next, holders++) {
            const struct holder *h = CONTAINER_OF(at, struct holder, in_resource);
            if (holder_delays(h, w)) {
                put_edge(b, w->owner, r, h->owner);
            }
        }
        if (it->prev != &r->places && CONTAINER_OF(it->prev, struct place, in_resource)->waiter->owner != w->owner) {
            put_edge(b, w->owner, r, CONTAINER_OF(it->prev, struct place, in_resource)->waiter->owner);
        }
    }
}

static bool has_room(const struct lock_summary *out)
{
    return out->rows > 0 && out->resources.len < out->max_bytes;
}

void lock_sm_summarize(const struct lock_sm *sm, uint64_t now, struct lock_summary *out)
{
    struct lock_sm_stats s;
    struct lock_view v;
    uint32_t scanned = 0, before = out->rows;
    lock_sm_stats(sm, &s);
    for (const struct list *it = sm->waiters_all.next; it != &sm->waiters_all && has_room(out) && scanned < SCAN_MAX;
         it = it->next, scanned++) {
        const struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        for (uint32_t i = 0; i < w->n && has_room(out); i++) {
            const struct place *p = &w->places[i];
            /* Write each resource only once, when its first waiter is visited. */
            if (p->resource->places.next == &p->in_resource) {
                put_resource(sm, out, p->resource, now);
                put_edges(sm, &out->graph, p->resource);
            }
        }
    }
    scanned = 0;
    for (const struct list *it = sm->resources_all.next;
         it != &sm->resources_all && has_room(out) && scanned < SCAN_MAX; it = it->next, scanned++) {
        const struct resource *r = resource_peek(CONTAINER_OF(it, struct snap_item, link), &v);
        if (r->n_places == 0) {
            put_resource(sm, out, r, now);
        }
    }
    out->held += s.held_shared + s.held_exclusive;
    out->waiting += s.waiters;
    out->more += s.resources > before - out->rows ? s.resources - (before - out->rows) : 0;
}

bool holder_delays(const struct holder *h, const struct waiter *w)
{
    if (h->owner == w->owner) {
        return h->session != NULL && w->session != NULL && h->session != w->session;
    }
    return holder_blocks(h, w) || (w->permits != 0 && h->resource->n_holders >= w->permits);
}
