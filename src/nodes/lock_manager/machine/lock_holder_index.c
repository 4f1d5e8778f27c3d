/* Finds a holder by its lock_id without a linear scan, for resources with many shared holders. Thousands of readers may
 * release such a lock in any order.
 *
 * A lock_id is the fencing token with which the lock was granted. Later holders have greater tokens, and no token
 * changes while the resource has other holders, so an array in grant order is sorted and allows binary search. The
 * index is built at the first lookup with more than INDEX_THRESHOLD holders, and dropped when the number falls to that
 * threshold. It is not part of the replicated state. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "utils/array.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { INDEX_THRESHOLD = 64 };

struct holder_index_row {
    uint64_t token;
    struct holder *holder; /* NULL once the lock is released */
};

struct holder_index {
    struct map_node by_resource;
    const struct resource *resource;
    /* `n_released` counts the rows of released holders. The array is compacted when they are more than half of it. */
    uint32_t n, cap, n_released;
    struct holder_index_row *rows;
};

static bool index_eq(const struct map_node *n, const void *resource)
{
    return CONTAINER_OF(n, struct holder_index, by_resource)->resource == resource;
}

static struct holder_index *index_of(struct lock_sm *sm, const struct resource *r)
{
    struct map_node *n =
        sm->holder_indexes.count > 0 ? map_find(&sm->holder_indexes, hash_u64((uintptr_t)r), r, index_eq) : NULL;
    return n != NULL ? CONTAINER_OF(n, struct holder_index, by_resource) : NULL;
}

static void index_drop(struct lock_sm *sm, struct holder_index *c)
{
    map_remove(&sm->holder_indexes, &c->by_resource);
    free(c->rows);
    free(c);
}

static void index_add(struct holder_index *c, struct holder *h)
{
    array_reserve(c->rows, c->cap, c->n + 1);
    syn_assert(c->n == 0 || c->rows[c->n - 1].token < h->token);
    c->rows[c->n++] = (struct holder_index_row){h->token, h};
}

static struct holder_index *index_new(struct lock_sm *sm, const struct resource *r)
{
    struct holder_index *c = xcalloc(1, sizeof *c);
    c->resource = r;
    map_insert(&sm->holder_indexes, &c->by_resource, hash_u64((uintptr_t)r));
    for (const struct list *it = r->holders.next; it != &r->holders; it = it->next) {
        index_add(c, CONTAINER_OF(it, struct holder, in_resource));
    }
    return c;
}

/* Returns the first row whose token is at least `token`, or NULL if there is none. */
static struct holder_index_row *index_lower_bound(const struct holder_index *c, uint64_t token)
{
    uint32_t from = 0, to = c->n;
    while (from < to) {
        uint32_t mid = from + (to - from) / 2;
        if (c->rows[mid].token < token) {
            from = mid + 1;
        } else {
            to = mid;
        }
    }
    return from < c->n ? &c->rows[from] : NULL;
}

struct holder *holder_find(struct lock_sm *sm, const struct resource *r, uint64_t lock_id)
{
    if (r->n_holders > INDEX_THRESHOLD) {
        struct holder_index *c = index_of(sm, r);
        const struct holder_index_row *row = index_lower_bound(c != NULL ? c : index_new(sm, r), lock_id);
        struct holder *h = row != NULL ? row->holder : NULL;
        return h != NULL && (h->lock_id == lock_id || h->token == lock_id) ? h : NULL;
    }
    for (const struct list *it = r->holders.next; it != &r->holders; it = it->next) {
        struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        if (h->lock_id == lock_id || h->token == lock_id) {
            return h;
        }
    }
    return NULL;
}

void holder_index_on_grant(struct lock_sm *sm, struct holder *h)
{
    struct holder_index *c = h->resource->n_holders > INDEX_THRESHOLD ? index_of(sm, h->resource) : NULL;
    if (c != NULL) {
        index_add(c, h);
    }
}

void holder_index_on_release(struct lock_sm *sm, const struct holder *h)
{
    struct holder_index *c = index_of(sm, h->resource);
    if (c == NULL) {
        return;
    }
    if (h->resource->n_holders <= INDEX_THRESHOLD) {
        index_drop(sm, c);
        return;
    }
    index_lower_bound(c, h->token)->holder = NULL;
    if (++c->n_released > c->n / 2) {
        uint32_t n = 0;
        for (uint32_t i = 0; i < c->n; i++) {
            if (c->rows[i].holder != NULL) {
                c->rows[n++] = c->rows[i];
            }
        }
        c->n = n;
        c->n_released = 0;
    }
}

void holder_indexes_fini(struct lock_sm *sm)
{
    struct map_node *n;
    while ((n = map_first(&sm->holder_indexes)) != NULL) {
        index_drop(sm, CONTAINER_OF(n, struct holder_index, by_resource));
    }
    map_fini(&sm->holder_indexes);
}
