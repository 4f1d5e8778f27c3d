/* Ordered sets of pends by offset: what is available again, what is dead, and the indexes of positions and consumers.
 *
 * A treap (Seidel and Aragon 1996) whose priorities are a hash of the offset: its shape depends on what is in it only, and every path is O(log n)
 * long on average. Nothing here recurses, nothing is allocated. */
#include "nodes/queue_node/machine/queue_internal.h"

#include "utils/hash.h"

static bool above(const struct pend *a, const struct pend *b)
{
    uint64_t x = hash_u64(a->offset), y = hash_u64(b->offset);
    return x != y ? x > y : a->offset < b->offset;
}

static inline struct pend **left_of(struct pend *r, enum pend_tree tree)
{
    return tree == TREE_OF_DEATHS ? &r->note->left : &r->left[tree];
}

static inline struct pend **right_of(struct pend *r, enum pend_tree tree)
{
    return tree == TREE_OF_DEATHS ? &r->note->right : &r->right[tree];
}

static inline bool died_before(const struct pend *r, uint64_t wall_ms, uint64_t offset)
{
    return death_order_ms(r->note) != wall_ms ? death_order_ms(r->note) < wall_ms : r->offset < offset;
}

static inline bool precedes(const struct pend *a, const struct pend *b, enum pend_tree tree)
{
    return tree == TREE_OF_DEATHS ? died_before(a, death_order_ms(b->note), b->offset) : a->offset < b->offset;
}

void tree_add(struct pend **root, enum pend_tree tree, struct pend *r)
{
    struct pend **link = root;
    while (*link != NULL && above(*link, r)) {
        syn_assert((*link)->offset != r->offset);
        link = precedes(r, *link, tree) ? left_of(*link, tree) : right_of(*link, tree);
    }
    struct pend *rest = *link, **lower = left_of(r, tree), **higher = right_of(r, tree);
    *link = r;
    while (rest != NULL) { /* what was there is split into what is below and what is above r */
        if (precedes(rest, r, tree)) {
            *lower = rest;
            lower = right_of(rest, tree);
            rest = *right_of(rest, tree);
        } else {
            *higher = rest;
            higher = left_of(rest, tree);
            rest = *left_of(rest, tree);
        }
    }
    *lower = *higher = NULL;
}

void tree_remove(struct pend **root, enum pend_tree tree, struct pend *r)
{
    struct pend **link = root;
    while (*link != r) {
        syn_assert(*link != NULL);
        link = precedes(r, *link, tree) ? left_of(*link, tree) : right_of(*link, tree);
    }
    struct pend *a = *left_of(r, tree), *b = *right_of(r, tree);
    while (a != NULL && b != NULL) {
        if (above(a, b)) {
            *link = a;
            link = right_of(a, tree);
            a = *right_of(a, tree);
        } else {
            *link = b;
            link = left_of(b, tree);
            b = *left_of(b, tree);
        }
    }
    *link = a != NULL ? a : b;
    *left_of(r, tree) = *right_of(r, tree) = NULL;
}

struct pend *deaths_from(const struct position *pos, uint64_t wall_ms, uint64_t offset)
{
    struct pend *found = NULL;
    for (struct pend *r = pos->deaths; r != NULL; r = r == found ? r->note->left : r->note->right) {
        found = died_before(r, wall_ms, offset) ? found : r;
    }
    return found;
}

/* IDs ascend with offsets, so one tree serves both. */
static bool reaches(const struct pend *r, uint64_t offset, struct stream_id id)
{
    return r->offset >= offset && stream_id_cmp(r->id, id) >= 0;
}

static struct pend *tree_seek(struct pend *root, enum pend_tree tree, uint64_t offset, struct stream_id id)
{
    struct pend *found = NULL;
    while (root != NULL) {
        if (reaches(root, offset, id)) {
            found = root;
            root = root->left[tree];
        } else {
            root = root->right[tree];
        }
    }
    return found;
}

struct pend *tree_from(struct pend *root, uint64_t offset)
{
    return tree_seek(root, TREE_OF_STATE, offset, (struct stream_id){0, 0});
}

struct pend *position_seek(const struct position *pos, uint64_t offset, struct stream_id id)
{
    struct pend *first = list_empty(&pos->pends) ? NULL : CONTAINER_OF(pos->pends.next, struct pend, all);
    if (first == NULL || reaches(first, offset, id)) {
        return first;
    }
    for (struct pend *r = pos->index == NULL ? first : NULL; r != NULL; r = pend_next(r)) {
        tree_add(&r->pos->index, TREE_OF_POSITION, r);
    }
    return tree_seek(pos->index, TREE_OF_POSITION, offset, id);
}

struct pend *consumer_seek(const struct consumer *c, uint64_t offset, struct stream_id id)
{
    if (c->index == NULL) {
        list_each(it, (struct list *)&c->pends) {
            struct pend *r = CONTAINER_OF(it, struct pend, in_consumer);
            tree_add(&r->consumer->index, TREE_OF_STATE, r);
        }
    }
    return tree_seek(c->index, TREE_OF_STATE, offset, id);
}
