/* Stores uncontended locks compactly. When a million locks are held, most have one owner and no waiters.
 *
 * A lock in its normal, "loose" form is three records with several lists each: resource, holder and owner. A packed
 * lock holds the same information in one allocation (struct packed), in about a third of the memory. Code that changes
 * the lock or waits for it unpacks it first, and code that only reads it gets a copy from resource_peek(). The newest
 * locks stay loose, so that short-lived locks are never packed.
 *
 * A packed lock keeps its position in the resource map, the list of all resources, the deadline heap and snapshots.
 * Each replica decides for itself which locks to pack, and no reply or digest depends on that.
 *
 * Packing may free the owner's record, and no index leads from an owner to its packed locks. Deadlock detection needs
 * none, because it starts from resources that have waiters, and those are loose.
 *
 * A lock is not packed while a snapshot in progress has yet to write it. The snapshot can thus write a packed lock's
 * resource and holder records together: no record of a holder that has since left belongs between them. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

/* The most loose locks that one call of lock_pack_some() examines. */
enum { SCAN_MAX = 4 };

_Static_assert(offsetof(struct packed, by_name) == offsetof(struct resource, by_name) &&
                   offsetof(struct packed, all) == offsetof(struct resource, all),
               "both are found by the same map and list");

static struct packed *packed_of(const struct snap_item *x)
{
    syn_assert(is_packed(x));
    return CONTAINER_OF(x, struct packed, all);
}

static size_t packed_bytes(const struct packed *p)
{
    return sizeof *p + p->all.priv[0] + p->all.priv[1];
}

slice_t item_name(const struct snap_item *x)
{
    return is_packed(x) ? slice_of(packed_of(x)->names, x->priv[0])
                        : resource_name(CONTAINER_OF(x, struct resource, all));
}

/* Returns true if a struct packed can represent this resource and its holder without loss. */
static bool fits_packed(const struct resource *r, const struct holder *h)
{
    uint64_t began_ms = h->due.at_ms - h->ttl_ms;
    return h->session == NULL && h->meta == NULL && h->count == 1 && h->maxhold_ms == 0 && h->ttl_ms != 0 &&
           h->due.mark.heap_pos != 0 && h->lock_id == h->token && h->token == r->token && h->renewals <= UINT16_MAX &&
           h->granted_ms >> 48 == 0 && began_ms >= h->granted_ms && began_ms - h->granted_ms <= UINT32_MAX;
}

static bool may_pack(const struct lock_sm *sm, const struct resource *r)
{
    if (r->n_holders != 1 || r->n_places > 0 || r->regrant || sm->snap.resource == r) {
        return false;
    }
    const struct holder *h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
    return fits_packed(r, h) && !snap_needs_copy(&sm->snap_writer, h->saved) &&
           !snap_needs_copy(&sm->snap_writer, r->all.generation);
}

/* Puts `x` in the place of `old` in the list of all resources. If a snapshot in progress was to write `old` next, it
 * writes `x` instead. */
static void replace_item(struct lock_sm *sm, struct snap_item *old, struct snap_item *x)
{
    list_replace(&old->link, &x->link);
    sm->snap_writer.next = sm->snap_writer.next == &old->link ? &x->link : sm->snap_writer.next;
}

static void lock_pack(struct lock_sm *sm, struct resource *r)
{
    struct holder *h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
    struct owner *o = h->owner;
    size_t owner_len = o->name_len + owner_key(o).len;
    struct packed *p = xmalloc(sizeof *p + r->name_len + owner_len);
    syn_assert(owner_len <= PACKED_OWNER_BYTES_MAX);
    *p = (struct packed){.all = r->all,
                         .due = h->due.mark,
                         .ttl_ms = h->ttl_ms,
                         .renewed_ms = (uint32_t)(h->due.at_ms - h->ttl_ms - h->granted_ms),
                         .lock_id = h->lock_id,
                         .granted_ms = h->granted_ms & UINT64_MAX >> 16,
                         .mode = h->mode,
                         .has_key = o->has_key};
    p->all.priv[0] = r->name_len;
    p->all.priv[1] = (uint16_t)owner_len;
    p->due.packed = true;
    p->due.renewals = (uint16_t)h->renewals;
    memcpy(p->names, r->name, r->name_len);
    memcpy(p->names + r->name_len, o->name, owner_len);
    map_replace(&sm->resources, &r->by_name, &p->by_name);
    replace_item(sm, &r->all, &p->all);
    due_moved(sm, &p->due);
    list_remove(&r->loose);
    sm->n_loose--;
    sm->n_packed++;
    sm->packed_bytes += packed_bytes(p);
    charge_packing(sm, h, packed_bytes(p), CHARGE);
    list_remove(&h->in_owner);
    o->n_holds--;
    owner_rest(sm, o);
    free(h);
    free(r);
}

void lock_pack_some(struct lock_sm *sm)
{
    for (int i = 0; i < SCAN_MAX && sm->n_loose > sm->opt.loose_count && sm->cluster_version > CLUSTER_VERSION_FIRST;
         i++) {
        struct resource *r = CONTAINER_OF(sm->loose.next, struct resource, loose);
        if (may_pack(sm, r)) {
            lock_pack(sm, r);
        } else {
            list_remove(&r->loose);
            list_push_back(&sm->loose, &r->loose);
        }
    }
}

/* Initializes `r` from a packed lock, without linking it into any map or list. `r` must have room for the name. */
static void fill_resource(struct resource *r, const struct packed *p)
{
    *r = (struct resource){
        .all = p->all, .token = p->lock_id, .n_holders = 1, .name_len = p->all.priv[0], .mode = p->mode};
    r->all.priv[0] = r->all.priv[1] = 0;
    memcpy(r->name, p->names, r->name_len);
    r->database = (uint8_t)database_of(resource_name(r));
    list_init(&r->holders);
    list_init(&r->places);
    list_init(&r->loose);
}

static void fill_holder(struct holder *h, struct resource *r, struct owner *o, const struct packed *p)
{
    *h = (struct holder){.due = {packed_due_ms(p), p->due},
                         .resource = r,
                         .owner = o,
                         .lock_id = p->lock_id,
                         .token = p->lock_id,
                         .granted_ms = p->granted_ms,
                         .ttl_ms = p->ttl_ms,
                         .renewals = p->due.renewals,
                         .count = 1,
                         .mode = p->mode,
                         .saved = p->all.generation};
    h->due.mark.packed = false;
    list_push_back(&r->holders, &h->in_resource);
    list_init(&h->in_owner);
    list_init(&h->in_session);
}

static slice_t owner_part(const struct packed *p, size_t from, size_t to)
{
    return slice_of(p->names + p->all.priv[0] + from, to - from);
}

struct resource *lock_unpack(struct lock_sm *sm, struct packed *p)
{
    size_t all = p->all.priv[1], name_len = all - (p->has_key ? LOCK_KEY_BYTES : 0);
    struct owner *o = owner_get(sm, owner_part(p, 0, name_len), owner_part(p, name_len, all));
    struct resource *r = xmalloc(sizeof *r + p->all.priv[0]);
    struct holder *h = xmalloc(sizeof *h);
    fill_resource(r, p);
    fill_holder(h, r, o, p);
    list_push_back(&o->holds, &h->in_owner);
    o->n_holds++;
    map_replace(&sm->resources, &p->by_name, &r->by_name);
    replace_item(sm, &p->all, &r->all);
    due_moved(sm, &h->due.mark);
    list_push_back(&sm->loose, &r->loose);
    sm->n_loose++;
    sm->n_packed--;
    sm->packed_bytes -= packed_bytes(p);
    charge_packing(sm, h, packed_bytes(p), REFUND);
    free(p);
    return r;
}

const struct resource *resource_peek(const struct snap_item *x, struct lock_view *v)
{
    if (!is_packed(x)) {
        return CONTAINER_OF(x, struct resource, all);
    }
    const struct packed *p = packed_of(x);
    size_t all = x->priv[1];
    fill_resource(&v->resource, p);
    v->owner = (struct owner){
        .n_holds = 1, .name_len = (uint16_t)(all - (p->has_key ? LOCK_KEY_BYTES : 0)), .has_key = p->has_key};
    memcpy(v->owner.name, p->names + x->priv[0], all);
    fill_holder(&v->holder, &v->resource, &v->owner, p);
    return &v->resource;
}
