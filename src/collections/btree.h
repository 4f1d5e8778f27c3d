/* A sequence of elements in a B+ tree with counts in its inner nodes, packed leaves and copy-on-write nodes.
 *
 * Elements are addressed by position. Each may have a numeric tag; a tree whose user keeps it sorted by tag and member
 * can also be searched. No function reveals the tree's shape, which differs between replicas. Trees that share nodes
 * may be freed on different threads. */
#ifndef SYN_COLLECTIONS_BTREE_H
#define SYN_COLLECTIONS_BTREE_H

#include "collections/element.h"

enum { BTREE_LEAF_BYTES = 2048, BTREE_LEAF_ELEMENTS = 128 };

struct btree_node;

/* A struct with only `tag_bytes` set is an empty tree. */
struct btree {
    struct btree_node *root;
    uint64_t count;
    uint8_t tag_bytes; /* 0, 4 or 8 */
};

/* Returns a copy in constant time. Both trees must be freed. */
struct btree btree_copy(const struct btree *t);

/* Empties the tree. This takes time in proportion to the nodes that no other tree shares. */
void btree_free(struct btree *t);

/* Inserts an element at a position, or replaces the one that is there. The element must not point into the tree. */
void btree_insert(struct btree *t, uint64_t position, uint64_t tag, const struct element *e);
void btree_replace(struct btree *t, uint64_t position, uint64_t tag, const struct element *e);

/* Removes `count` elements, which must exist. */
void btree_remove(struct btree *t, uint64_t position, uint64_t count);

/* Searches a sorted tree. *position receives the number of elements before this tag and member. Returns true if the
 * element at that position is equal to them, and then stores it in *found. */
bool btree_search(const struct btree *t, uint64_t tag, slice_t member, uint64_t *position, struct element *found);

/* Reads elements by position, and remembers its leaf so that neighbours are cheap. It is valid until the tree changes.
 */
struct btree_cursor {
    const struct btree *tree;
    const uint8_t *bytes;     /* the leaf's packed elements */
    uint64_t first;           /* the position of the leaf's first element */
    uint32_t count, measured; /* the leaf's elements, and how many of them have their offset below */
    uint16_t offsets[BTREE_LEAF_ELEMENTS];
};
void btree_cursor_init(struct btree_cursor *cursor, const struct btree *t);

/* Places a cursor on at most BTREE_LEAF_ELEMENTS packed elements with the tags of `t`, which need not be part of it. */
void btree_cursor_init_leaf(struct btree_cursor *cursor, const struct btree *t, const uint8_t *bytes, uint32_t count);

/* Reads the element at a position, which must exist, and returns its tag. */
uint64_t btree_cursor_read(struct btree_cursor *cursor, uint64_t position, struct element *e);

/* Asserts the tree's invariants, in time proportional to its size. */
void btree_check(const struct btree *t);

#endif
