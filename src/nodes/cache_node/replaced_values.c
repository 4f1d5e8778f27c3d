/* Decides when a replaced large value is freed (replaced_values.h). */
#include "nodes/cache_node/replaced_values.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/requests.h"
#include "nodes/cache_node/group_cache.h"
#include "utils/array.h"

enum {
    /* Another node has this long, in addition to CACHE_LEASE, to ask for a value or to renew its download. */
    GRACE_MS = 3000,
    /* Nodes that have a replica rarely download from another node, so few values are kept for that case alone. */
    SPARE_BYTES = 32 * 1024 * 1024,
};

struct replaced_value {
    struct cache_large *value;
    uint64_t next_seq;  /* The replies to this node's requests below this number may refer to the value. */
    uint64_t until_ms;  /* Another node may ask for the value until then. */
    bool is_downloaded; /* Another node has asked for it since it was replaced. */
    bool stays;         /* Used only within replaced_values_turn(). */
};

static uint64_t grace_end_ms(const struct node *n)
{
    return n->now_ms + GRACE_MS + n->opt.cache_lease_ms;
}

void replaced_values_collect(struct node *n, const struct node_group *g)
{
    struct replaced_values *r = &cache_here(n)->replaced;
    for (struct cache_large *l; (l = cache_sm_take_replaced(cache_machine(g))) != NULL;) {
        *array_push(r->all, r->n, r->cap) = (struct replaced_value){
            .value = l, .next_seq = n->next_seq, .until_ms = cache_large_was_read(l) ? grace_end_ms(n) : 0};
    }
}

static void release(struct node *n, struct cache_large *l)
{
    if (cache_large_abandon(l)) {
        node_discard(n, cache_large_free, l);
    }
}

/* How likely it is that somebody still needs a value. */
enum demand { DEMAND_NONE, DEMAND_UNLIKELY, DEMAND_POSSIBLE, DEMAND_CERTAIN };

static enum demand demand_for(const struct node *n, const struct replaced_value *v)
{
    struct cache_large_ref ref = cache_large_ref_of(v->value);
    uint32_t group = cache_large_ref_group(&ref);
    bool in_grace = n->now_ms < v->until_ms;
    if (cache_large_has_readers(v->value) || (in_grace && v->is_downloaded)) {
        return DEMAND_CERTAIN;
    }
    if (group >= n->opt.groups) {
        return DEMAND_NONE; /* A faulty node has chosen this ID, and no download accepts it. */
    }
    if (request_low(n, group, false) < v->next_seq ||
        (in_grace && n->groups[group].placement.count < n->opt.n_members)) {
        return DEMAND_POSSIBLE;
    }
    return in_grace ? DEMAND_UNLIKELY : DEMAND_NONE;
}

static uint64_t limit_bytes(const struct node *n)
{
    uint64_t clients = n->opt.client_memory_bytes != 0 ? n->opt.client_memory_bytes : UINT64_MAX;
    return n->opt.cache_memory_bytes != 0 && n->opt.cache_memory_bytes < clients ? n->opt.cache_memory_bytes : clients;
}

void replaced_values_turn(struct node *n)
{
    struct replaced_values *r = &cache_here(n)->replaced;
    uint64_t bytes = 0;
    uint32_t kept = 0;
    /* The values in most demand get the memory first, and among those the newest. The first one always fits. */
    for (enum demand demand = DEMAND_CERTAIN; demand > DEMAND_NONE && r->n > 0; demand--) {
        uint64_t limit =
            demand == DEMAND_UNLIKELY && bytes + SPARE_BYTES < limit_bytes(n) ? bytes + SPARE_BYTES : limit_bytes(n);
        for (uint32_t i = r->n; i-- > 0;) {
            struct replaced_value *v = &r->all[i];
            uint64_t size = cache_large_ref_of(v->value).bytes;
            if (!v->stays && demand_for(n, v) == demand && (bytes == 0 || bytes + size <= limit)) {
                v->stays = true;
                bytes += size;
            }
        }
    }
    for (uint32_t i = 0; i < r->n; i++) {
        if (r->all[i].stays) {
            r->all[i].stays = false;
            r->all[kept++] = r->all[i];
        } else {
            release(n, r->all[i].value);
        }
    }
    r->n = kept;
}

struct cache_large *replaced_values_hold(struct node *n, const struct cache_large_ref *ref)
{
    const struct replaced_values *r = &cache_here(n)->replaced;
    uint32_t group = cache_large_ref_group(ref);
    struct cache_sm *store = group < n->opt.groups ? cache_machine(&n->groups[group]) : NULL;
    struct cache_large *l = store != NULL ? cache_sm_hold_large(store, ref) : NULL;
    for (uint32_t i = r->n; l == NULL && i-- > 0;) {
        l = cache_large_hold_if(r->all[i].value, ref);
    }
    return l;
}

void replaced_values_renew(struct node *n, const struct cache_large_ref *ref)
{
    struct replaced_values *r = &cache_here(n)->replaced;
    struct cache_large *l = replaced_values_hold(n, ref);
    if (l == NULL) {
        return;
    }
    cache_large_mark_read(l);
    for (uint32_t i = 0; i < r->n; i++) {
        if (r->all[i].value == l) {
            r->all[i].until_ms = grace_end_ms(n);
            r->all[i].is_downloaded = true;
        }
    }
    bool was_last = cache_large_release(l);
    syn_assert(!was_last);
}

void replaced_values_propose_keep(struct node *n, struct node_group *g, const struct cache_large_ref *ref)
{
    if (cache_here(n)->is_bft || !g->ready || n->space_full) {
        return;
    }
    struct buf entry = {0};
    uint64_t index;
    buf_put_u8(&entry, SERVICE_CACHE);
    cache_put_head(&entry, CACHE_ENTRY_KEEP, (struct request_id){0}, 0);
    cache_put_large_ref(&entry, ref);
    cache_propose(group_cache(g), &entry, &index); /* If the log refuses it, the next renewal makes up for it. */
    buf_fini(&entry);
}

void replaced_values_fini(struct node *n)
{
    struct replaced_values *r = &cache_here(n)->replaced;
    for (uint32_t i = 0; i < r->n; i++) {
        release(n, r->all[i].value);
    }
    free(r->all);
    *r = (struct replaced_values){0};
}
