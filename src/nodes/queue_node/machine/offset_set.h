/* A sorted set of offsets that can be indexed like an array, for the deleted messages of a partition. It consists of
 * blocks, so that an insertion moves only the offsets of one block. A zeroed set is empty. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_OFFSET_SET_H
#define SYN_NODES_QUEUE_NODE_MACHINE_OFFSET_SET_H

#include "nodes/queue_node/machine/queue_vec.h"

struct offset_set {
    struct vec blocks;
    size_t len;
};

/* Returns the offset at index i, which must be below s->len. */
uint64_t offset_set_at(const struct offset_set *s, size_t i);

/* Returns the number of offsets that are lower than `offset`. */
size_t offset_set_rank(const struct offset_set *s, uint64_t offset);

/* Returns how many consecutive offsets the set has from `offset` on, or directly before it if `backwards` is true. */
size_t offset_set_run(const struct offset_set *s, uint64_t offset, bool backwards);

/* Adds an offset that the set does not have. */
void offset_set_add(struct offset_set *s, uint64_t offset);

/* Removes the n lowest offsets. */
void offset_set_pop_front(struct offset_set *s, size_t n);

/* Appends all offsets to a vec of uint64_t, in order. */
void offset_set_list(const struct offset_set *s, struct vec *out);

/* Frees the set and leaves it empty. */
void offset_set_fini(struct offset_set *s);

#endif
