/* Implements queue_delay_tree.h. A node's rank is the hash of its offset, so the recursion has logarithmic depth. */
#include "nodes/queue_node/machine/queue_delay_tree.h"

#include "utils/alloc.h"
#include "utils/hash.h"

enum { WORD_BITS = 64 };

/* Returns a slot's two bits, in the lowest place. `d` may be NULL, and `slot` may be 0. */
static struct slot_bits bits_of(const struct delayed *d, uint32_t slot)
{
    uint32_t word = (slot - 1) / WORD_BITS, shift = (slot - 1) % WORD_BITS;
    if (d == NULL || word >= d->n_words) {
        return (struct slot_bits){0};
    }
    return (struct slot_bits){delayed_bits(d)[word].own >> shift & 1, delayed_bits(d)[word].subtree >> shift & 1};
}

static void widen(struct delayed *d, uint32_t n_words)
{
    if (d->n_words < n_words && n_words > 1) {
        struct slot_bits *words = xcalloc(n_words, sizeof *words);
        memcpy(words, delayed_bits(d), d->n_words * sizeof *words);
        free(d->n_words > 1 ? d->words : NULL);
        d->words = words;
    }
    d->n_words = d->n_words < n_words ? (uint16_t)n_words : d->n_words;
}

bool delayed_has_slot(const struct delayed *d, uint32_t slot)
{
    return bits_of(d, slot).own;
}

void delayed_set_slot(struct delayed *d, uint32_t slot, bool value)
{
    syn_assert(slot > 0 && delayed_has_slot(d, slot) != value);
    widen(d, (slot - 1) / WORD_BITS + 1);
    delayed_bits(d)[(slot - 1) / WORD_BITS].own ^= UINT64_C(1) << (slot - 1) % WORD_BITS;
    d->n_deferring = (uint16_t)(value ? d->n_deferring + 1 : d->n_deferring - 1);
}

static void include(struct delayed *d, const struct delayed *child)
{
    d->subtree_size += child != NULL ? child->subtree_size : 0;
    if (child != NULL && d->is_due) {
        d->earliest_ms = child->earliest_ms < d->earliest_ms ? child->earliest_ms : d->earliest_ms;
        widen(d, child->n_words);
        for (uint32_t i = 0; i < child->n_words; i++) {
            delayed_bits(d)[i].subtree |= delayed_bits(child)[i].subtree;
        }
    }
}

static struct delayed *summarise(struct delayed *d)
{
    d->subtree_size = 1;
    if (d->is_due) {
        d->earliest_ms = d->due_ms;
    }
    for (uint32_t i = 0; d->is_due && i < d->n_words; i++) {
        delayed_bits(d)[i].subtree = delayed_bits(d)[i].own;
    }
    include(d, d->left);
    include(d, d->right);
    return d;
}

static bool ranks_above(const struct delayed *a, const struct delayed *b)
{
    return hash_u64(a->offset) > hash_u64(b->offset);
}

static struct delayed **towards(struct delayed *node, const struct delayed *d)
{
    return d->offset < node->offset ? &node->left : &node->right;
}

static void split(struct delayed *root, uint64_t offset, struct delayed **lower, struct delayed **higher)
{
    if (root == NULL) {
        *lower = *higher = NULL;
    } else if (root->offset < offset) {
        split(root->right, offset, &root->right, higher);
        *lower = summarise(root);
    } else {
        split(root->left, offset, lower, &root->left);
        *higher = summarise(root);
    }
}

static struct delayed *join(struct delayed *lower, struct delayed *higher)
{
    if (lower == NULL || higher == NULL) {
        return lower != NULL ? lower : higher;
    }
    if (ranks_above(lower, higher)) {
        lower->right = join(lower->right, higher);
        return summarise(lower);
    }
    higher->left = join(lower, higher->left);
    return summarise(higher);
}

void delay_tree_add(struct delayed **root, struct delayed *d)
{
    if (*root != NULL && ranks_above(*root, d)) {
        delay_tree_add(towards(*root, d), d);
    } else {
        split(*root, d->offset, &d->left, &d->right);
        *root = d;
    }
    summarise(*root);
}

void delay_tree_remove(struct delayed **root, const struct delayed *d)
{
    if (*root == d) {
        *root = join(d->left, d->right);
    } else {
        delay_tree_remove(towards(*root, d), d);
        summarise(*root);
    }
}

void delay_tree_refresh(struct delayed *root, const struct delayed *d)
{
    if (root != d) {
        delay_tree_refresh(*towards(root, d), d);
    }
    summarise(root);
}

/* *edge is the last record. Along the tree's right edge, `right` points to the parent until the subtree is complete. */
void delay_tree_append(struct delayed **edge, struct delayed *d)
{
    struct delayed *complete = NULL, *parent = *edge;
    while (parent != NULL && (d == NULL || ranks_above(d, parent))) {
        struct delayed *node = parent;
        parent = node->right;
        node->right = complete;
        complete = summarise(node);
    }
    if (d != NULL) {
        d->left = complete;
        d->right = parent;
    }
    *edge = d != NULL ? d : complete;
}

uint32_t delay_tree_count(const struct delayed *root, uint64_t from)
{
    uint32_t count = 0;
    for (; root != NULL; root = root->offset >= from ? root->left : root->right) {
        if (root->offset >= from) {
            count += 1 + (root->right != NULL ? root->right->subtree_size : 0);
        }
    }
    return count;
}

struct delayed *delay_tree_first(struct delayed *root, uint32_t slot)
{
    while (bits_of(root, slot).subtree) {
        if (bits_of(root->left, slot).subtree) {
            root = root->left;
        } else if (bits_of(root, slot).own) {
            return root;
        } else {
            root = root->right;
        }
    }
    return NULL;
}

struct delayed *delay_tree_oldest(struct delayed *root)
{
    while (root != NULL) {
        if (root->left != NULL && root->left->earliest_ms == root->earliest_ms) {
            root = root->left;
        } else if (root->due_ms == root->earliest_ms) {
            break;
        } else {
            root = root->right;
        }
    }
    return root;
}

uint64_t delay_tree_earliest(const struct delayed *root, uint32_t slot, uint64_t from, uint64_t limit_ms)
{
    if (root == NULL || root->earliest_ms >= limit_ms || (from == UINT64_MAX && !bits_of(root, slot).subtree)) {
        return limit_ms;
    }
    if ((root->offset >= from || bits_of(root, slot).own) && root->due_ms < limit_ms) {
        limit_ms = root->due_ms;
    }
    /* The more promising side comes first, so that the other is usually cut off. */
    const struct delayed *sides[] = {root->left, root->right};
    uint64_t starts[] = {root->offset > from ? from : UINT64_MAX, from};
    bool first = root->left == NULL || (root->right != NULL && root->right->earliest_ms < root->left->earliest_ms);
    limit_ms = delay_tree_earliest(sides[first], slot, starts[first], limit_ms);
    return delay_tree_earliest(sides[!first], slot, starts[!first], limit_ms);
}
