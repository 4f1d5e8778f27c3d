/* The bytes of a detached string, which is a long one that lies outside its key's cell (docs/internals/cache.md, "Long
 * strings"). A block can be changed in place at a cost that depends only on the number of bytes that are written. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_STRING_BLOCK_H
#define SYN_NODES_CACHE_NODE_MACHINE_STRING_BLOCK_H

#include "utils/buf.h"

struct string_block {
    uint64_t digest;    /* depends only on the bytes, and not on the writes that produced them */
    uint64_t edited_ms; /* see cache_sm_edited_ms() */
    uint32_t len, capacity;
    uint32_t holders; /* The cells that point to it. There are two only while a key is being renamed. */
    uint8_t bytes[];
};

/* Returns a block with one holder and a copy of `value`. */
struct string_block *string_block_new(slice_t value);

/* Adds a holder to the block whose bytes begin at `bytes`, and returns it. */
struct string_block *string_block_hold(const uint8_t *bytes);

/* Removes a holder, and frees the block if that was the last. */
void string_block_release(struct string_block *b);

/* Pads a block that has one holder with zeros to `len` bytes. Returns the block, which may have moved. */
struct string_block *string_block_extend(struct string_block *b, uint32_t len);

/* Overwrites existing bytes of a block that has one holder. */
void string_block_write(struct string_block *b, uint64_t at, slice_t bytes);

/* Asserts that the digest is that of the bytes. */
void string_block_check(const struct string_block *b);

#endif
