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

void tree_add(struct pend **root, enum pend_tree tree, struct pend *r)
{
    struct pend **link = root;
    while (*link != NULL && above(*link, r)) {
        syn_assert((*link)->offset != r->offset);
        link = r->offset < (*link)->offset ? &(*link)->left[tree] : &(*link)->right[tree];
    }
    struct pend *rest = *link, **lower = &r->left[tree], **higher = &r->right[tree];
    *link = r;
    while (rest != NULL) { /* what was there is split into what is below and what is above r */
        if (rest->offset < r->offset) {
            *lower = rest;
            lower = &rest->right[tree];
            rest = rest->right[tree];
        } else {
            *higher = rest;
            higher = &rest->left[tree];
            rest = rest->left[tree];
        }
    }
    *lower = *higher = NULL;
}

void tree_remove(struct pend **root, enum pend_tree tree, struct pend *r)
{
    struct pend **link = root;
    while (*link != r) {
        syn_assert(*link != NULL);
        link = r->offset < (*link)->offset ? &(*link)->left[tree] : &(*link)->right[tree];
    }
    struct pend *a = r->left[tree], *b = r->right[tree];
    while (a != NULL && b != NULL) {
        if (above(a, b)) {
            *link = a;
            link = &a->right[tree];
            a = a->right[tree];
        } else {
            *link = b;
            link = &b->left[tree];
            b = b->left[tree];
        }
    }
    *link = a != NULL ? a : b;
    r->left[tree] = r->right[tree] = NULL;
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
