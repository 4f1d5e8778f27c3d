/* Implements string_block.h. The digest is the sum of the hashes of fixed chunks, each keyed with its position, so that
 * a write only has to hash the chunks that it touches. */
#include "nodes/cache_node/machine/string_block.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHUNK_BYTES = 256,
    SPARE_SHARE = 16, /* A block that grows reserves this fraction of its length, which keeps appends linear. */
};

/* Sums the hashes of the chunks that begin before `end`, from the one that contains `from` on. */
static uint64_t hash_chunks(const struct string_block *b, uint64_t from, uint64_t end)
{
    uint64_t sum = 0;
    for (uint64_t at = from - from % CHUNK_BYTES; at < end; at += CHUNK_BYTES) {
        uint64_t left = b->len - at;
        sum += hash_bytes(hash_u64(at), slice_of(b->bytes + at, left < CHUNK_BYTES ? left : CHUNK_BYTES));
    }
    return sum;
}

struct string_block *string_block_new(slice_t value)
{
    struct string_block *b = xmalloc(sizeof *b + value.len);
    *b = (struct string_block){.len = (uint32_t)value.len, .capacity = (uint32_t)value.len, .holders = 1};
    memcpy(b->bytes, value.ptr, value.len);
    b->digest = hash_chunks(b, 0, b->len);
    return b;
}

struct string_block *string_block_hold(const uint8_t *bytes)
{
    struct string_block *b = (struct string_block *)((uintptr_t)bytes - offsetof(struct string_block, bytes));
    b->holders++;
    return b;
}

void string_block_release(struct string_block *b)
{
    if (--b->holders == 0) {
        free(b);
    }
}

struct string_block *string_block_extend(struct string_block *b, uint32_t len)
{
    uint32_t old_len = b->len;
    syn_assert(b->holders == 1 && len >= old_len);
    if (len > b->capacity) {
        uint32_t capacity = len + len / SPARE_SHARE;
        b = xreallocarray(b, 1, sizeof *b + capacity);
        b->capacity = capacity;
    }
    b->digest -= hash_chunks(b, old_len, old_len);
    memset(b->bytes + old_len, 0, len - old_len);
    b->len = len;
    b->digest += hash_chunks(b, old_len, len);
    return b;
}

void string_block_write(struct string_block *b, uint64_t at, slice_t bytes)
{
    uint64_t end = at + bytes.len;
    syn_assert(b->holders == 1 && end <= b->len);
    if (bytes.len > 0) {
        b->digest = bytes.len == b->len ? 0 : b->digest - hash_chunks(b, at, end);
        memmove(b->bytes + at, bytes.ptr, bytes.len);
        b->digest += hash_chunks(b, at, end);
    }
}

void string_block_check(const struct string_block *b)
{
    syn_assert(b->holders == 1 && b->len <= b->capacity && b->digest == hash_chunks(b, 0, b->len));
}
