/* Owners: who holds and who waits, by name. An owner exists while it does either. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "utils/alloc.h"
#include "utils/hash.h"

struct owner_id { slice_t name, key; };

static bool owner_eq(const struct map_node *n, const void *key)
{
    const struct owner *o = CONTAINER_OF(n, struct owner, by_name);
    const struct owner_id *id = key;
    return slice_eq(owner_name(o), id->name) && slice_eq(owner_key(o), id->key);
}

struct owner *owner_get(struct lock_sm *sm, slice_t name, slice_t key)
{
    uint64_t hash = hash_bytes(sm->opt.hash_key, name);
    struct map_node *n = map_find(&sm->owners, hash, &(struct owner_id){name, key}, owner_eq);
    if (n != NULL) {
        return CONTAINER_OF(n, struct owner, by_name);
    }
    size_t len = name.len + key.len;
    struct owner *o = len <= SHORT_OWNER_BYTES ? spares_take(&sm->spare_owners, sizeof *o + SHORT_OWNER_BYTES) : xmalloc(sizeof *o + len);
    syn_assert(key.len == 0 || key.len == LOCK_KEY_BYTES);
    *o = (struct owner){.name_len = (uint16_t)name.len, .has_key = key.len > 0, .database = NO_DATABASE};
    memcpy(o->name, name.ptr, name.len);
    if (key.len > 0) {
        memcpy(o->name + name.len, key.ptr, key.len);
    }
    list_init(&o->holds);
    map_insert(&sm->owners, &o->by_name, hash);
    return o;
}

struct owner_waits *owner_waits_get(struct owner *o)
{
    if (o->waits == NULL) {
        o->waits = xmalloc(sizeof *o->waits);
        *o->waits = (struct owner_waits){.owner = o, .node.is_owner = true};
        list_init(&o->waits->list);
    }
    return o->waits;
}

void owner_waits_rest(struct owner *o)
{
    if (o->waits != NULL && o->waits->n == 0 && !o->waits->recheck) {
        free(o->waits);
        o->waits = NULL;
    }
}

const struct resource *owner_has(struct owner *o, struct resource **rs, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        if (holder_of(rs[i], o) != NULL) {
            return rs[i];
        }
    }
    const struct list *waits = o->waits != NULL ? &o->waits->list : NULL;
    for (const struct list *it = waits != NULL ? waits->next : NULL; it != waits; it = it->next) {
        const struct waiter *w = CONTAINER_OF(it, struct waiter, in_owner);
        for (uint32_t i = 0; i < w->n * n; i++) {
            if (w->places[i / n].resource == rs[i % n]) {
                return rs[i % n];
            }
        }
    }
    return NULL;
}

void owner_rest(struct lock_sm *sm, struct owner *o)
{
    if (o->n_holds == 0 && o->waits == NULL) {
        charge_owner(sm, o, o->database, REFUND);
        map_remove(&sm->owners, &o->by_name);
        if (o->name_len + owner_key(o).len <= SHORT_OWNER_BYTES) {
            spares_give(&sm->spare_owners, o);
        } else {
            free(o);
        }
    }
}
