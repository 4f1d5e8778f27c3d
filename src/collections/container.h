/* The elements of one collection, in either of its two forms (docs/internals/collections.md).
 *
 * A small collection is packed: a byte with the number of elements, followed by the elements. When it outgrows that
 * form, or a field of a hash gets an expiry time, it becomes a struct indexed, and stays one. */
#ifndef SYN_COLLECTIONS_CONTAINER_H
#define SYN_COLLECTIONS_CONTAINER_H

#include "collections/indexed.h"

enum { PACKED_BYTES_MAX = 2048, PACKED_ELEMENTS_MAX = 128 };

/* The struct may be moved. */
struct container {
    enum collection_kind kind;
    uint64_t secret;         /* the hash key that the indexed form will have */
    struct indexed *indexed; /* NULL while the collection is packed */
    bool owns_indexed;       /* The container has created `indexed`, and container_fini() frees it. */
    const uint8_t *borrowed; /* the packed form until the first change; then NULL, and the form is in `copy` */
    size_t len;
    uint8_t copy[PACKED_BYTES_MAX];
};

/* Starts an empty container. */
void container_init(struct container *box, enum collection_kind kind, uint64_t secret);

/* Makes an empty container show a packed form, which it borrows and does not change. */
void container_borrow(struct container *box, slice_t packed);

void container_fini(struct container *box);

/* Returns the packed form of a container whose `indexed` is NULL. */
slice_t container_packed(const struct container *box);

/* Returns true if an element can be part of a collection of this kind, or if the bytes are its non-empty packed form.
 */
bool element_suits(enum collection_kind kind, const struct element *e);
bool packed_is_valid(enum collection_kind kind, slice_t packed);

uint64_t container_count(const struct container *box);

/* These work like the functions in indexed.h, but their arguments may point into the container. */
bool container_find(const struct container *box, slice_t member, struct element *found);
bool container_put(struct container *box, const struct element *e);
bool container_remove(struct container *box, slice_t member);
void container_insert(struct container *box, uint64_t position, slice_t item);
uint64_t container_rank(const struct container *box, uint64_t score, slice_t member);

/* Works like indexed_fill() on an empty container. The elements must not point into it. */
void container_fill(struct container *box, const struct element *elements, size_t n);

/* Removes a range of positions from a list, set or sorted set. */
void container_remove_range(struct container *box, uint64_t position, uint64_t count);

/* Reads the elements in order: a sorted set by score, and the other kinds as they are stored. It is valid until the
 * container changes or moves. */
struct container_cursor {
    const struct container *box;
    uint64_t position;
    bool reverse;
    struct btree_cursor elements;
};
void container_seek(const struct container *box, uint64_t position, bool reverse, struct container_cursor *cursor);
bool container_next(struct container_cursor *cursor, struct element *e);

/* Visits one page for a SCAN command, and returns the next cursor or 0. The page ends when `visit` returns false, but
 * never between members with the same hash. A packed collection is always one page. */
uint64_t container_scan(const struct container *box, uint64_t cursor, bool (*visit)(void *arg, const struct element *e),
                        void *arg);

#endif
