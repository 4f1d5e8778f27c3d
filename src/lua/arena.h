/* A memory arena for one Lua state. The addresses that it returns depend only on the sequence of calls.
 *
 * All replicas must iterate over a Lua table in the same order. Lua orders keys by their hash, and an object's hash is
 * the low 32 bits of its address. The arena therefore begins at a multiple of 4 GiB, so objects created in the same
 * order have the same hash in every process. The arena's contents can be saved once, as its "image", and restored any
 * number of times. */
#ifndef SYN_LUA_ARENA_H
#define SYN_LUA_ARENA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The allocator's state, which is stored at the start of the memory that it manages. */
struct arena;

/* Owns an arena and its saved image. */
struct arena_owner {
    struct arena *arena;
    /* `piece` is the allocation that contains the arena, or NULL if the caller supplied the memory. `image` is the copy
     * made by arena_save_image(). */
    void *piece, *image;
    size_t image_bytes;
    void *(*memory)(size_t bytes);
};

/* Creates an arena of `bytes` bytes. The callback `memory` must return that much memory, at an address that is a
 * multiple of 4 GiB. A later call resizes that memory in place, and the arena never frees it. If `memory` is NULL, the
 * arena searches for such an address with malloc. */
void arena_init(struct arena_owner *o, size_t bytes, void *(*memory)(size_t bytes));

/* No block is larger than this, because Lua's libraries keep lengths in an int. */
enum { ARENA_BLOCK_BYTES_MAX = 1 << 30 };

/* Changes the capacity, which may be up to 3 GiB. Returns false if the arena has no `memory` callback. If blocks lie
 * beyond the new capacity, the arena must be restored before it is used again. */
bool arena_resize(struct arena_owner *o, size_t bytes);
size_t arena_capacity(const struct arena *a);

/* Frees the image, and the arena's memory unless the caller supplied it. */
void arena_fini(struct arena_owner *o);

/* Makes all existing blocks fixed: freeing them has no effect, and the allocator never writes to them. The next
 * `nursery_bytes` become the nursery. Blocks that lie within it are allocated in order and never reused, which is much
 * faster than keeping free lists. */
void arena_seal(struct arena *a, size_t nursery_bytes);

/* Seals the arena without a nursery, and saves its contents for arena_restore(). Call it only once. */
void arena_save_image(struct arena_owner *o);

/* Resets the arena to the saved image, which discards all later allocations and changes. */
void arena_restore(struct arena_owner *o);

/* Returns true if `p` points into memory that was allocated before the arena was last sealed. */
bool arena_is_fixed(const struct arena *a, const void *p);

/* These work like malloc, free and realloc, and return NULL if the arena is full. Blocks are aligned to 16 bytes. */
void *arena_alloc(struct arena *a, size_t bytes);
void arena_free(struct arena *a, void *block);
void *arena_realloc(struct arena *a, void *block, size_t bytes);

/* Returns the usable size of an allocated block. */
size_t arena_block_bytes(const struct arena *a, const void *block);

/* Returns the total size in bytes of the allocated blocks, including their headers. */
size_t arena_used(const struct arena *a);

/* Returns how many bytes at the start of the arena hold its whole state. */
size_t arena_extent(const struct arena *a);

/* Asserts that the blocks and the free lists are consistent. */
void arena_check(const struct arena *a);

#endif
