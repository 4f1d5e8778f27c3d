/* Checked allocation. These functions never return NULL: they end the process when memory runs out. Clients should not
 * be able to cause that, because limits.h bounds what they can make a node allocate. Memory is released with free(). */
#ifndef SYN_UTILS_ALLOC_H
#define SYN_UTILS_ALLOC_H

#include <stddef.h>
#include <stdlib.h>

/* Returns `bytes` uninitialised bytes. A size of 0 is allowed. */
void *xmalloc(size_t bytes) __attribute__((malloc, returns_nonnull, alloc_size(1)));

/* Returns a zeroed array of `count` items. */
void *xcalloc(size_t count, size_t item_bytes) __attribute__((malloc, returns_nonnull, alloc_size(1, 2)));

/* Resizes an array, which may be NULL, to `count` items and returns its new address. Added items are uninitialised. */
void *xreallocarray(void *items, size_t count, size_t item_bytes) __attribute__((returns_nonnull, alloc_size(2, 3)));

#endif
