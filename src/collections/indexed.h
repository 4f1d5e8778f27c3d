/* The elements of a large collection, in one or two trees (docs/internals/collections.md). */
#ifndef SYN_COLLECTIONS_INDEXED_H
#define SYN_COLLECTIONS_INDEXED_H

#include "collections/btree.h"

/* The numbers are stored in snapshots. */
enum collection_kind { KIND_LIST, KIND_SET, KIND_HASH, KIND_ZSET, COLLECTION_KINDS };

struct indexed {
    enum collection_kind kind;
    uint64_t secret; /* keys the hash of members, so that clients cannot choose their order */
    /* All elements. Those of a list are untagged, and the others are sorted by a 32-bit hash of their member. */
    struct btree elements;
    struct btree by_score; /* the members of the elements that have a score, tagged with it */
    uint64_t digest;       /* the sum of the elements' hashes */
    uint64_t bytes; /* the memory that the elements are counted with, which does not depend on the trees' shapes */
};

struct indexed *indexed_new(enum collection_kind kind, uint64_t secret);
struct indexed *indexed_copy(const struct indexed *x); /* takes constant time */
void indexed_free(struct indexed *x);                  /* accepts NULL */

/* These work on sets, hashes and sorted sets. indexed_put() returns true if the member is new. The arguments of a
 * change must not point into the collection. */
bool indexed_find(const struct indexed *x, slice_t member, struct element *found);
bool indexed_put(struct indexed *x, const struct element *e);
bool indexed_remove(struct indexed *x, slice_t member);

/* Fills an empty sorted set with elements whose members differ. This is several times faster than putting each. */
void indexed_fill(struct indexed *x, const struct element *elements, size_t n);

/* Inserts an item into a list. */
void indexed_insert(struct indexed *x, uint64_t position, slice_t item);

/* Removes a range of `elements` from a list or a set. */
void indexed_remove_range(struct indexed *x, uint64_t position, uint64_t count);

/* Removes a range of `by_score` from a sorted set or a hash. */
void indexed_remove_by_score(struct indexed *x, uint64_t position, uint64_t count);

/* Returns the number of elements in `by_score` that sort before this score and member. */
uint64_t indexed_rank(const struct indexed *x, uint64_t score, slice_t member);

/* Returns the part of `bytes` that the first `count` elements of `by_score` are counted with. */
uint64_t indexed_lowest_scores_bytes(const struct indexed *x, uint64_t count);

/* Asserts the invariants, in time proportional to the size. */
void indexed_check(const struct indexed *x);

#endif
