/* Helpers for replies that depend on the RESP version, are assembled from parts, or have a length that is known late.
 */
#ifndef SYN_NODES_REPLICATED_REPLY_HELPERS_H
#define SYN_NODES_REPLICATED_REPLY_HELPERS_H

#include "utils/buf.h"

/* Appends the null that stands for a missing array, which RESP2 distinguishes from a missing string. */
void put_null_array(struct buf *b, int proto);

/* Inserts the header of an array or a map at position `at`, before the n elements or pairs that follow it. */
void insert_aggregate_head(struct buf *b, size_t at, bool is_map, uint32_t n);

/* Moves the bytes from position `tail` on, of which there are at most 64, to position `at`. This inserts headers that
 * were appended after their elements. */
void move_tail_to(struct buf *b, size_t tail, size_t at);

/* Appends the RESP error of one failed part of a split write, without its statement that nothing was done. The first
 * word stays, because clients decide by it whether to retry, and a retry completes the write. */
void partial_error_put(struct buf *out, slice_t error);

#endif
