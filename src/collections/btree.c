/* The B+ tree behind large collections (btree.h).
 *
 * A leaf holds tags and packed elements, and an inner node an array of children. Both are allocated about as large as
 * their contents, so half-empty nodes waste little. The root is always an inner node, and no node is empty. An element
 * larger than a leaf has a leaf to itself, which changes to its neighbours never copy. */
#include "collections/btree.h"

#include "utils/alloc.h"
#include "utils/mutant.h"
#include "utils/prefetch.h"
#include "utils/slice_order.h"

#include <stdatomic.h>

enum {
    FANOUT = 64,
    GROWTH_BYTES = 128,
    CACHE_LINE_BYTES = 64,
    SORTED_LEAF_BYTES =
        BTREE_LEAF_BYTES / 2, /* A search reads through its leaf, so trees with tags have smaller ones. */
};

struct btree_node {
    atomic_uint references;
    uint16_t height; /* 0 for a leaf */
    uint16_t n;      /* elements or children */
    uint32_t used, capacity;
    _Alignas(uint64_t) uint8_t bytes[];
};

struct child {
    struct btree_node *node;
    uint64_t count;
    uint64_t first_tag;
};

/* One change within one leaf: `removes` elements at `position` give way to `element`, if there is one. */
struct change {
    const struct btree *tree;
    uint64_t position;
    uint64_t removes; /* lowered to the number that the leaf has from `position` on */
    uint64_t tag;
    const struct element *element;
    uint32_t index; /* receives the position within the leaf */
};

static struct child *children(const struct btree_node *node)
{
    return (struct child *)(uintptr_t)node->bytes;
}

static uint64_t read_tag(const struct btree *t, const uint8_t *at)
{
    return t->tag_bytes == sizeof(uint32_t) ? le32_get(at) : t->tag_bytes != 0 ? le64_get(at) : 0;
}

/* Returns the offset that lies `count` elements after an offset in a leaf. */
static uint32_t skip(const struct btree *t, const uint8_t *bytes, uint32_t offset, uint64_t count)
{
    const uint8_t *at = bytes + offset;
    for (struct element e; count > 0; count--) {
        at = element_unpack(at + t->tag_bytes, &e);
    }
    return (uint32_t)(at - bytes);
}

/* --- Nodes */

static struct btree_node *node_new(uint16_t height, uint32_t n, const void *bytes, uint32_t len)
{
    struct btree_node *node = xmalloc(sizeof *node + len);
    atomic_init(&node->references, 1);
    node->height = height;
    node->n = (uint16_t)n;
    node->used = node->capacity = len;
    if (len > 0) {
        memcpy(node->bytes, bytes, len);
    }
    return node;
}

static void node_hold(struct btree_node *node)
{
    atomic_fetch_add_explicit(&node->references, 1, memory_order_relaxed);
}

static void node_release(struct btree_node *node)
{
    if (atomic_fetch_sub_explicit(&node->references, 1, memory_order_acq_rel) == 1) {
        for (uint32_t i = 0; node->height > 0 && i < node->n; i++) {
            node_release(children(node)[i].node);
        }
        free(node);
    }
}

/* Replaces a node that another tree shares with a copy, so that it can be changed. */
static void node_unshare(struct btree_node **slot)
{
    struct btree_node *node = *slot;
    if (atomic_load_explicit(&node->references, memory_order_acquire) > 1 && !MUTANT("COLLECTION_SHARED")) {
        *slot = node_new(node->height, node->n, node->bytes, node->used);
        for (uint32_t i = 0; node->height > 0 && i < node->n; i++) {
            node_hold(children(node)[i].node);
        }
        node_release(node);
    }
}

static void node_reallocate(struct btree_node **slot, uint32_t capacity)
{
    *slot = xreallocarray(*slot, 1, sizeof **slot + capacity);
    (*slot)->capacity = capacity;
}

/* Replaces `old_len` bytes at an offset with room for `new_len` bytes, and returns that room. The node may move. */
static uint8_t *node_make_room(struct btree_node **slot, uint32_t offset, uint32_t old_len, uint32_t new_len)
{
    uint32_t tail = (*slot)->used - offset - old_len, used = offset + new_len + tail;
    if (used > (*slot)->capacity) {
        node_reallocate(slot, used + GROWTH_BYTES);
    }
    if (old_len != new_len) {
        memmove((*slot)->bytes + offset + new_len, (*slot)->bytes + offset + old_len, tail);
    }
    (*slot)->used = used;
    if ((*slot)->capacity - used > 4 * GROWTH_BYTES) {
        node_reallocate(slot, used);
    }
    return (*slot)->bytes + offset;
}

static struct child describe(const struct btree *t, struct btree_node *node)
{
    if (node->height == 0) {
        return (struct child){node, node->n, node->n > 0 ? read_tag(t, node->bytes) : 0};
    }
    struct child child = {node, 0, children(node)[0].first_tag};
    for (uint32_t i = 0; i < node->n; i++) {
        child.count += children(node)[i].count;
    }
    return child;
}

static void add_child(const struct btree *t, struct btree_node **parent, uint32_t index, struct btree_node *node)
{
    struct child child = describe(t, node);
    node_make_room(parent, index * (uint32_t)sizeof(struct child), 0, sizeof(struct child));
    children(*parent)[index] = child;
    (*parent)->n++;
}

/* Removes a child that is empty or whose contents have moved to another node. */
static void drop_child(struct btree_node **parent, uint32_t index)
{
    free(children(*parent)[index].node);
    node_make_room(parent, index * (uint32_t)sizeof(struct child), sizeof(struct child), 0);
    (*parent)->n--;
}

/* --- Keeping the nodes' sizes within bounds */

static bool fits(const struct btree *t, uint16_t height, uint32_t n, uint32_t used)
{
    uint32_t bytes_max = t->tag_bytes != 0 ? SORTED_LEAF_BYTES : BTREE_LEAF_BYTES;
    return height > 0 ? n <= FANOUT : n <= BTREE_LEAF_ELEMENTS && used <= bytes_max;
}

static bool is_overfull(const struct btree *t, const struct btree_node *node)
{
    return node->n > 1 && !fits(t, node->height, node->n, node->used);
}

/* Splits a child until all parts fit. If its first or last element is new, that one is split off, so that a tree that
 * grows at one end has full leaves. */
static void split_child(const struct btree *t, struct btree_node **parent, uint32_t index, uint32_t new_element)
{
    struct btree_node *left = children(*parent)[index].node;
    if (!is_overfull(t, left)) {
        return;
    }
    uint32_t keep = new_element == 0 ? 1 : new_element == left->n - 1u ? new_element : left->n / 2u;
    uint32_t offset = left->height > 0 ? keep * (uint32_t)sizeof(struct child) : skip(t, left->bytes, 0, keep);
    struct btree_node *right = node_new(left->height, left->n - keep, left->bytes + offset, left->used - offset);
    left->n = (uint16_t)keep;
    left->used = offset;
    node_reallocate(&left, offset);
    children(*parent)[index] = describe(t, left);
    add_child(t, parent, index + 1, right);
    split_child(t, parent, index + 1, UINT32_MAX);
    split_child(t, parent, index, UINT32_MAX);
}

/* Merges the children `index` and `index + 1` if together they fill at most half of a node. */
static bool merge_children(const struct btree *t, struct btree_node **parent, uint32_t index)
{
    struct child *left = &children(*parent)[index], *right = left + 1;
    if (!fits(t, left->node->height, 2u * (left->node->n + right->node->n),
              2 * (left->node->used + right->node->used))) {
        return false;
    }
    node_unshare(&left->node);
    node_unshare(&right->node);
    uint32_t len = right->node->used;
    memcpy(node_make_room(&left->node, left->node->used, 0, len), right->node->bytes, len);
    left->node->n = (uint16_t)(left->node->n + right->node->n);
    left->count += right->count;
    drop_child(parent, index + 1);
    return true;
}

/* --- Changing */

static void change_leaf(struct btree_node **slot, struct change *change)
{
    const struct btree *t = change->tree;
    struct btree_node *leaf = *slot;
    uint32_t index = change->index = (uint32_t)change->position;
    change->removes = change->removes < leaf->n - index ? change->removes : leaf->n - index;
    uint32_t start = index == leaf->n ? leaf->used : skip(t, leaf->bytes, 0, index);
    uint32_t end = skip(t, leaf->bytes, start, change->removes);
    uint32_t len = change->element != NULL ? t->tag_bytes + (uint32_t)element_size(change->element) : 0;
    leaf->n = (uint16_t)(leaf->n - change->removes + (change->element != NULL));
    uint8_t *room = node_make_room(slot, start, end - start, len);
    if (change->element != NULL) {
        uint8_t tag[sizeof(uint64_t)];
        le64_put(tag, change->tag);
        memcpy(room, tag, t->tag_bytes);
        element_pack(room + t->tag_bytes, change->element);
    }
}

/* Returns the child in which the change happens, and makes the change's position relative to it. */
static uint32_t choose_child(struct btree_node **slot, struct change *change)
{
    const struct child *child = children(*slot);
    uint32_t index = 0;
    while (index + 1 < (*slot)->n && change->position >= child[index].count) {
        change->position -= child[index++].count;
    }
    if ((*slot)->height == 1 && change->removes == 0 &&
        ((*slot)->n == 0 || child[index].node->used > BTREE_LEAF_BYTES)) {
        index += (uint32_t)change->position;
        change->position = 0;
        add_child(change->tree, slot, index, node_new(0, 0, NULL, 0));
    }
    return index;
}

static void change_node(struct btree_node **slot, struct change *change)
{
    node_unshare(slot);
    if ((*slot)->height == 0) {
        change_leaf(slot, change);
        return;
    }
    uint32_t index = choose_child(slot, change);
    struct child *child = &children(*slot)[index];
    change_node(&child->node, change);
    if (child->node->n == 0) {
        drop_child(slot, index);
        return;
    }
    bool is_leaf = child->node->height == 0;
    child->count = child->count - change->removes + (change->element != NULL);
    child->first_tag = is_leaf ? read_tag(change->tree, child->node->bytes) : children(child->node)[0].first_tag;
    if (is_overfull(change->tree, child->node)) {
        split_child(change->tree, slot, index, is_leaf ? change->index : UINT32_MAX);
        if (index > 0) {
            merge_children(change->tree, slot,
                           index - 1); /* An element that was split off may fit into the leaf before it. */
        }
    } else if (change->element == NULL && !(index > 0 && merge_children(change->tree, slot, index - 1)) &&
               index + 1 < (*slot)->n) {
        merge_children(change->tree, slot, index);
    }
}

/* Returns the number of elements that were removed. */
static uint64_t change_tree(struct btree *t, struct change change)
{
    syn_assert(change.position + change.removes <= t->count);
    t->root = t->root != NULL ? t->root : node_new(1, 0, NULL, 0);
    change.tree = t;
    change_node(&t->root, &change);
    t->count = t->count - change.removes + (change.element != NULL);
    if (is_overfull(t, t->root)) {
        struct child only = describe(t, t->root);
        t->root = node_new((uint16_t)(t->root->height + 1), 1, &only, sizeof only);
        split_child(t, &t->root, 0, UINT32_MAX);
    }
    while (t->root->n == 1 && t->root->height > 1) {
        struct btree_node *old = t->root;
        t->root = children(old)[0].node;
        node_hold(t->root);
        node_release(old);
    }
    if (t->count == 0) {
        btree_free(t);
    }
    return change.removes;
}

void btree_insert(struct btree *t, uint64_t position, uint64_t tag, const struct element *e)
{
    change_tree(t, (struct change){.position = position, .tag = tag, .element = e});
}

void btree_replace(struct btree *t, uint64_t position, uint64_t tag, const struct element *e)
{
    change_tree(t, (struct change){.position = position, .removes = 1, .tag = tag, .element = e});
}

void btree_remove(struct btree *t, uint64_t position, uint64_t count)
{
    while (count > 0) {
        count -= change_tree(t, (struct change){.position = position, .removes = count});
    }
}

struct btree btree_copy(const struct btree *t)
{
    if (t->root != NULL) {
        node_hold(t->root);
    }
    return *t;
}

void btree_free(struct btree *t)
{
    if (t->root != NULL) {
        node_release(t->root);
    }
    *t = (struct btree){.tag_bytes = t->tag_bytes};
}

/* --- Reading */

static bool begins_after(const struct btree *t, const struct child *child, uint64_t tag, slice_t member)
{
    if (child->first_tag != tag) {
        return child->first_tag > tag;
    }
    const struct btree_node *node = child->node;
    while (node->height > 0) {
        node = children(node)[0].node;
    }
    struct element first;
    element_unpack(node->bytes + t->tag_bytes, &first);
    return slice_compare(first.member, member) > 0;
}

bool btree_search(const struct btree *t, uint64_t tag, slice_t member, uint64_t *position, struct element *found)
{
    const struct btree_node *node = t->root;
    uint64_t before = 0;
    while (node != NULL && node->height > 0) {
        const struct child *child = children(node);
        uint32_t low = 0;
        for (uint32_t high = node->n; high - low > 1;) {
            uint32_t middle = (low + high) / 2;
            *(begins_after(t, &child[middle], tag, member) ? &high : &low) = middle;
        }
        for (uint32_t i = 0; i < low; i++) {
            before += child[i].count;
        }
        node = child[low].node;
        /* The search of a node depends on each step before, so its cache misses would otherwise come one by one. */
        for (uint32_t at = 0; at < SORTED_LEAF_BYTES; at += CACHE_LINE_BYTES) {
            prefetch_memory((const void *)((uintptr_t)node + at));
        }
    }
    int order = 1;
    for (const uint8_t *at = node != NULL ? node->bytes : NULL; at != NULL && at < node->bytes + node->used; before++) {
        struct element e;
        uint64_t its_tag = read_tag(t, at);
        at = element_unpack(at + t->tag_bytes, &e);
        order = its_tag < tag ? -1 : its_tag > tag ? 1 : slice_compare(e.member, member);
        if (order >= 0) {
            *found = e;
            break;
        }
    }
    *position = before;
    return order == 0;
}

void btree_cursor_init_leaf(struct btree_cursor *cursor, const struct btree *t, const uint8_t *bytes, uint32_t count)
{
    cursor->tree = t;
    cursor->bytes = bytes;
    cursor->first = 0;
    cursor->count = count;
    cursor->measured = 1;
    cursor->offsets[0] = 0;
}

void btree_cursor_init(struct btree_cursor *cursor, const struct btree *t)
{
    btree_cursor_init_leaf(cursor, t, NULL, 0);
}

static void enter_leaf(struct btree_cursor *cursor, uint64_t position)
{
    const struct btree_node *node = cursor->tree->root;
    syn_assert(position < cursor->tree->count);
    uint64_t first = 0;
    while (node->height > 0) {
        const struct child *child = children(node);
        for (; position - first >= child->count; child++) {
            first += child->count;
        }
        node = child->node;
    }
    btree_cursor_init_leaf(cursor, cursor->tree, node->bytes, node->n);
    cursor->first = first;
}

uint64_t btree_cursor_read(struct btree_cursor *cursor, uint64_t position, struct element *e)
{
    if (position - cursor->first >= cursor->count) {
        enter_leaf(cursor, position);
    }
    uint32_t index = (uint32_t)(position - cursor->first);
    for (; cursor->measured <= index; cursor->measured++) {
        uint16_t previous = cursor->offsets[cursor->measured - 1];
        cursor->offsets[cursor->measured] = (uint16_t)skip(cursor->tree, cursor->bytes, previous, 1);
    }
    const uint8_t *at = cursor->bytes + cursor->offsets[index];
    element_unpack(at + cursor->tree->tag_bytes, e);
    return read_tag(cursor->tree, at);
}

static void check_node(const struct btree *t, const struct btree_node *node)
{
    syn_assert(node->n > 0 && !is_overfull(t, node) && node->used <= node->capacity);
    syn_assert(node->used == (node->height > 0 ? node->n * sizeof(struct child) : skip(t, node->bytes, 0, node->n)));
    for (uint32_t i = 0; node->height > 0 && i < node->n; i++) {
        const struct child *child = &children(node)[i];
        check_node(t, child->node);
        struct child actual = describe(t, child->node);
        syn_assert(child->node->height == node->height - 1);
        syn_assert(child->count == actual.count && child->first_tag == actual.first_tag);
    }
}

void btree_check(const struct btree *t)
{
    syn_assert(t->count == (t->root != NULL ? describe(t, t->root).count : 0));
    if (t->root != NULL) {
        check_node(t, t->root);
    }
}
