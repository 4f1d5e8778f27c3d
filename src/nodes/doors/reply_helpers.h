/* Helpers for replies whose shape depends on the RESP version, or whose length is known only at the end. */
#ifndef SYN_NODES_DOORS_REPLY_HELPERS_H
#define SYN_NODES_DOORS_REPLY_HELPERS_H

#include "utils/buf.h"

/* Appends the null that stands for a missing array, which RESP2 distinguishes from a missing string. */
void put_null_array(struct buf *b, int proto);

/* Inserts the header of an array or a map at position `at`, before the n elements or pairs that follow it. */
void insert_aggregate_head(struct buf *b, size_t at, bool is_map, uint32_t n);

/* Moves the bytes from position `tail` on, of which there are at most 64, to position `at`. This inserts headers that
 * were appended after their elements. */
void move_tail_to(struct buf *b, size_t tail, size_t at);

#endif
