/* A growable array: a typed pointer, a length and a capacity, all zero when it is empty. The owner declares the three
 * fields, indexes the pointer directly, and releases it with free(). The macros evaluate their arguments more than
 * once, and may move the items. */
#ifndef SYN_UTILS_ARRAY_H
#define SYN_UTILS_ARRAY_H

#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdint.h>
#include <string.h>

/* Returns the capacity to which an array of `cap` items grows when it must hold `needed` items. */
static inline uint32_t array_next_cap(size_t cap, size_t needed)
{
    size_t next = 2 * cap > needed ? 2 * cap : needed;
    syn_assert(next <= UINT32_MAX);
    return (uint32_t)next;
}

/* Makes room for at least `needed` items. The capacity at least doubles, so appending costs O(1) on average. */
#define array_reserve(items, cap, needed)                                                                              \
    ((needed) <= (cap)                                                                                                 \
         ? (void)0                                                                                                     \
         : (void)((cap) = array_next_cap(cap, needed), (items) = xreallocarray(items, cap, sizeof *(items))))

/* Appends an uninitialised item and returns a pointer to it. */
#define array_push(items, len, cap) (array_reserve(items, cap, (len) + 1), &(items)[(len)++])

/* Inserts an uninitialised item at `index`, which is at most `len`, and returns a pointer to it. */
#define array_insert(items, len, cap, index)                                                                           \
    (array_reserve(items, cap, (len) + 1),                                                                             \
     memmove(&(items)[(index) + 1], &(items)[index], ((len)++ - (index)) * sizeof *(items)), &(items)[index])

#endif
