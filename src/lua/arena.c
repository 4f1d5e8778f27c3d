/* Implements the deterministic allocator of the Lua state (see arena.h). Each block records its own size and that of
 * its predecessor, so adjacent free blocks are merged immediately. Free blocks are kept in lists by size class; the
 * space after the last used block is in no list. All positions are byte offsets from the start of the arena. */
#include "lua/arena.h"

#include <stdlib.h>
#include <string.h>

#include "utils/alloc.h"
#include "utils/assert.h"

/* Block sizes are multiples of GRAIN bytes. Each size below SMALL * GRAIN has its own free list, and larger sizes have
 * PARTS lists per power of two, and the last of the LISTS lists takes all the largest. HEAD is the size of a block's
 * header. */
enum { GRAIN = 16, SMALL = 32, PARTS = 8, LISTS = 192, FREE = 1, HEAD = sizeof(uint64_t) };

/* A block's header. `size` includes the header, and has the FREE flag in its lowest bit. `before` is the size of the
 * preceding block, or 0 in the first. `next` and `previous` link a free list, and overlap the payload of a used
 * block. */
struct block {
    uint32_t size, before, next, previous;
};
struct arena {
    /* `bytes` is the capacity and `used` the allocated total. Blocks below offset `fixed` belong to the saved image.
     * The last block ends at offset `end`, and has the size `last`. Blocks that end at or below `nursery_end` are
     * never freed. */
    uint32_t bytes, fixed, end, last, used, nursery_end;
    /* A bitmap of the free lists that are not empty. */
    uint64_t filled[LISTS / 64];
    uint32_t lists[LISTS];
};

/* The header's size determines the addresses that scripts see, which released cluster versions have fixed. */
_Static_assert(sizeof(struct arena) == 816, "the offset of the first block must not change");

static struct block *block_at(const struct arena *a, uint32_t at)
{
    return (struct block *)(void *)((uint8_t *)(uintptr_t)a + at);
}

static uint32_t first_block_offset(void)
{
    return (sizeof(struct arena) + GRAIN - 1) / GRAIN * GRAIN + GRAIN - HEAD;
}

/* Returns the free list for blocks of `size` bytes. Small sizes have a list each, and larger ones eight per power of
 * two. */
static uint32_t list_of(uint32_t size)
{
    uint32_t grains = size / GRAIN;
    if (grains < SMALL) {
        return grains;
    }
    uint32_t power = 31 - (uint32_t)__builtin_clz(grains);
    uint32_t list = SMALL + (power - 5) * PARTS + ((grains >> (power - 3)) & (PARTS - 1));
    return list < LISTS ? list : LISTS - 1;
}

static void list_add(struct arena *a, uint32_t at)
{
    struct block *b = block_at(a, at);
    uint32_t list = list_of(b->size);
    b->previous = 0;
    b->next = a->lists[list];
    if (b->next != 0) {
        block_at(a, b->next)->previous = at;
    }
    a->lists[list] = at;
    a->filled[list / 64] |= 1ULL << (list % 64);
    b->size |= FREE;
}

static void list_drop(struct arena *a, uint32_t at)
{
    struct block *b = block_at(a, at);
    b->size &= ~(uint32_t)FREE;
    uint32_t list = list_of(b->size);
    if (b->next != 0) {
        block_at(a, b->next)->previous = b->previous;
    }
    if (b->previous != 0) {
        block_at(a, b->previous)->next = b->next;
    } else {
        a->lists[list] = b->next;
        if (b->next == 0) {
            a->filled[list / 64] &= ~(1ULL << (list % 64));
        }
    }
}

/* Returns the offset of a free block of at least `size` bytes, or 0. It tries only the first block of the size's own
 * list, and then the next non-empty list, all of whose blocks are large enough. */
static uint32_t find_free(const struct arena *a, uint32_t size)
{
    uint32_t list = list_of(size), own = a->lists[list];
    if (own != 0 && (block_at(a, own)->size & ~(uint32_t)FREE) >= size) {
        return own;
    }
    list++;
    for (uint32_t word = list / 64; word < LISTS / 64; word++) {
        uint64_t left = a->filled[word] & (word == list / 64 ? ~0ULL << (list % 64) : ~0ULL);
        if (left != 0) {
            return a->lists[word * 64 + (uint32_t)__builtin_ctzll(left)];
        }
    }
    return 0;
}

static void set_before(struct arena *a, uint32_t at, uint32_t size)
{
    if (at == a->end) {
        a->last = size;
    } else {
        block_at(a, at)->before = size;
    }
}

/* Frees the used block at offset `at`, and merges it with free neighbours. */
static void release(struct arena *a, uint32_t at)
{
    struct block *b = block_at(a, at);
    uint32_t size = b->size, before = b->before;
    a->used -= size;
    if (before != 0 && (block_at(a, at - before)->size & FREE)) {
        at -= before;
        list_drop(a, at);
        size += before;
        before = block_at(a, at)->before;
    }
    if (at + size < a->end && (block_at(a, at + size)->size & FREE)) {
        uint32_t after = at + size;
        list_drop(a, after);
        size += block_at(a, after)->size;
    }
    if (at + size == a->end) {
        a->end = at;
        a->last = before;
        return;
    }
    block_at(a, at)->size = size;
    block_at(a, at)->before = before;
    set_before(a, at + size, size);
    list_add(a, at);
}

/* Shrinks the used block at offset `at` to `size` bytes and frees the rest, unless the rest is too small to be a
 * block. */
static void split(struct arena *a, uint32_t at, uint32_t size)
{
    struct block *b = block_at(a, at);
    uint32_t rest = b->size - size;
    if (rest < 2 * GRAIN) {
        return;
    }
    b->size = size;
    struct block *r = block_at(a, at + size);
    r->size = rest;
    r->before = size;
    set_before(a, at + size + rest, rest);
    release(a, at + size);
}

static uint32_t size_for(size_t bytes)
{
    uint32_t size = (uint32_t)((bytes + HEAD + GRAIN - 1) / GRAIN * GRAIN);
    return size < 2 * GRAIN ? 2 * GRAIN : size;
}

static void *append_block(struct arena *a, uint32_t size)
{
    struct block *b = block_at(a, a->end);
    b->size = size;
    b->before = a->last;
    a->end += size;
    a->last = size;
    a->used += size;
    return (uint8_t *)b + HEAD;
}

/* This is not inlined, so that an allocation in the nursery need not save registers. */
__attribute__((noinline)) static void *reuse_or_append_block(struct arena *a, uint32_t size)
{
    uint32_t at = find_free(a, size);
    if (at == 0) {
        return a->bytes - a->end >= size ? append_block(a, size) : NULL;
    }
    list_drop(a, at);
    a->used += block_at(a, at)->size;
    split(a, at, size);
    return (uint8_t *)block_at(a, at) + HEAD;
}

void *arena_alloc(struct arena *a, size_t bytes)
{
    if (bytes > ARENA_BLOCK_BYTES_MAX) {
        return NULL;
    }
    uint32_t size = size_for(bytes);
    return (size_t)a->end + size <= a->nursery_end ? append_block(a, size) : reuse_or_append_block(a, size);
}

static uint32_t offset_of(const struct arena *a, const void *block)
{
    return (uint32_t)((const uint8_t *)block - HEAD - (const uint8_t *)a);
}

bool arena_is_fixed(const struct arena *a, const void *p)
{
    return (const uint8_t *)p < (const uint8_t *)a + a->fixed && (const uint8_t *)p >= (const uint8_t *)a;
}

size_t arena_block_bytes(const struct arena *a, const void *block)
{
    return block_at(a, offset_of(a, block))->size - HEAD;
}

static bool may_release(const struct arena *a, uint32_t at)
{
    return at >= a->fixed && at + block_at(a, at)->size > a->nursery_end;
}

void arena_free(struct arena *a, void *block)
{
    if (block != NULL && may_release(a, offset_of(a, block))) {
        release(a, offset_of(a, block));
    }
}

void *arena_realloc(struct arena *a, void *block, size_t bytes)
{
    if (block == NULL || bytes > ARENA_BLOCK_BYTES_MAX) {
        return block == NULL ? arena_alloc(a, bytes) : NULL;
    }
    uint32_t at = offset_of(a, block), old_size = block_at(a, at)->size, size = size_for(bytes);
    if (size <= old_size) {
        if (may_release(a, at)) {
            split(a, at, size);
        }
        return block;
    }
    if (at >= a->fixed && at + old_size == a->end && a->bytes - at >= size) {
        block_at(a, at)->size = size;
        a->end = at + size;
        a->last = size;
        a->used += size - old_size;
        return block;
    }
    void *moved = arena_alloc(a, bytes);
    if (moved != NULL) {
        memcpy(moved, block, old_size - HEAD);
        arena_free(a, block);
    }
    return moved;
}

size_t arena_used(const struct arena *a)
{
    return a->used;
}

size_t arena_extent(const struct arena *a)
{
    return a->end;
}

void arena_check(const struct arena *a)
{
    uint32_t before = 0, free_blocks = 0, listed = 0, used = 0;
    for (uint32_t at = first_block_offset(), size = 0; at != a->end; at += size) {
        const struct block *b = block_at(a, at);
        size = b->size & ~(uint32_t)FREE;
        syn_assert(size >= 2 * GRAIN && size % GRAIN == 0 && size <= a->end - at && b->before == before);
        syn_assert(!(b->size & FREE) || before == 0 || !(block_at(a, at - before)->size & FREE));
        free_blocks += b->size & FREE;
        used += b->size & FREE ? 0 : size;
        before = size;
    }
    syn_assert(a->last == before && used >= a->used && used - a->used <= a->fixed);
    for (uint32_t list = 0; list < LISTS; list++) {
        syn_assert((a->lists[list] != 0) == (a->filled[list / 64] >> (list % 64) & 1));
        for (uint32_t at = a->lists[list]; at != 0; at = block_at(a, at)->next, listed++) {
            syn_assert((block_at(a, at)->size & FREE) && list_of(block_at(a, at)->size & ~(uint32_t)FREE) == list);
        }
    }
    syn_assert(listed == free_blocks);
}

/* Returns `bytes` of memory at a multiple of 4 GiB, and stores the allocation to free in *piece. It allocates large
 * pieces until one contains such an address, and frees the others. This works because the system places large
 * allocations next to each other, at descending addresses. Only the first word of each piece is written, so they use
 * almost no RAM. A single 4 GiB allocation would be simpler, but systems refuse one that exceeds their memory. */
static uint8_t *find_aligned_memory(size_t bytes, void **piece)
{
    enum { PIECE = 80 << 20 };
    const uintptr_t half = (uintptr_t)1 << 32;
    void **last = NULL;
    for (;;) {
        /* Use a shorter piece if the aligned range would otherwise straddle two pieces. */
        size_t size = last != NULL && (uintptr_t)last % half - PIECE < 2 * bytes ? PIECE / 2 : PIECE;
        void **next = xmalloc(size);
        *next = last;
        last = next;
        uintptr_t from = (uintptr_t)next, first = (from + half - 1) / half * half;
        if (first + bytes <= from + size) {
            for (last = *next; last != NULL; last = next) {
                next = *last;
                free(last);
            }
            *piece = (void *)from;
            return (uint8_t *)*piece + (first - from);
        }
    }
}

void arena_init(struct arena_owner *o, size_t bytes, void *(*memory)(size_t bytes))
{
    *o = (struct arena_owner){.memory = memory};
    o->arena = memory != NULL ? memory(bytes) : (void *)find_aligned_memory(bytes, &o->piece);
    *o->arena = (struct arena){.bytes = (uint32_t)bytes, .end = first_block_offset()};
}

bool arena_resize(struct arena_owner *o, size_t bytes)
{
    if (o->memory != NULL) {
        const void *region = o->memory(bytes);
        syn_assert(region == o->arena);
        o->arena->bytes = (uint32_t)bytes;
    }
    return o->memory != NULL;
}

size_t arena_capacity(const struct arena *a)
{
    return a->bytes;
}

void arena_fini(struct arena_owner *o)
{
    free(o->piece);
    free(o->image);
    *o = (struct arena_owner){0};
}

/* Free blocks are removed from their lists, as if they were in use, so that no run allocates there. */
void arena_seal(struct arena *a, size_t nursery_bytes)
{
    for (uint32_t list = 0; list < LISTS; list++) {
        while (a->lists[list] != 0) {
            list_drop(a, a->lists[list]);
        }
    }
    a->fixed = a->end;
    a->nursery_end = a->bytes - a->end > nursery_bytes ? a->end + (uint32_t)nursery_bytes : a->bytes;
}

void arena_save_image(struct arena_owner *o)
{
    struct arena *a = o->arena;
    arena_seal(a, 0);
    free(o->image);
    o->image_bytes = a->end;
    o->image = xmalloc(o->image_bytes);
    memcpy(o->image, a, o->image_bytes);
}

void arena_restore(struct arena_owner *o)
{
    memcpy(o->arena, o->image, o->image_bytes);
}
