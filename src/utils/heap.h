/* A priority queue in an array that its user owns (array.h). The item at index 0 has the highest priority.
 *
 * To add an item, append it and call heap_fix. To remove one, call heap_remove. To change an item's priority, change it
 * in place and call heap_fix. Each costs O(log n). The functions are always inlined, so that the calls through a
 * constant heap_type become direct calls. */
#ifndef SYN_UTILS_HEAP_H
#define SYN_UTILS_HEAP_H

#include "utils/assert.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Four children per item make the tree half as deep as two do, and siblings share a cache line. */
enum { HEAP_CHILDREN = 4, HEAP_ITEM_BYTES_MAX = 32 };

/* Describes the items of a heap. */
struct heap_type {
    size_t item_bytes; /* at most HEAP_ITEM_BYTES_MAX */
    /* Returns true if item a must leave the heap before item b. */
    bool (*before)(const void *a, const void *b);
    /* Called whenever an item is stored at an index, so that its owner can record the index for later calls of heap_fix
     * and heap_remove. May be NULL. */
    void (*moved)(void *item, uint32_t index);
};

/* Returns the index of an item's parent. The index must not be 0. */
static inline uint32_t heap_parent(uint32_t index)
{
    return (index - 1) / HEAP_CHILDREN;
}

/* Returns the index of an item's first child, which may be past the end of the heap. */
static inline uint64_t heap_first_child(uint32_t index)
{
    return (uint64_t)index * HEAP_CHILDREN + 1;
}

/* Copies an item to `index`, and reports that through type->moved. Only heap_fix calls this. */
__attribute__((always_inline)) static inline void heap_store(const struct heap_type *type, uint8_t *items,
                                                             uint32_t index, const void *item)
{
    uint8_t *slot = items + index * type->item_bytes;
    memcpy(slot, item, type->item_bytes);
    if (type->moved != NULL) {
        type->moved(slot, index);
    }
}

/* Moves the item at `index` to where it belongs. All other items must be in heap order. */
__attribute__((always_inline)) static inline void heap_fix(const struct heap_type *type, void *array, uint32_t len,
                                                           uint32_t index)
{
    uint8_t *items = array;
    size_t width = type->item_bytes;
    _Alignas(max_align_t) uint8_t item[HEAP_ITEM_BYTES_MAX];
    syn_assert(index < len && width <= sizeof item);
    memcpy(item, items + index * width, width);

    for (; index > 0 && type->before(item, items + heap_parent(index) * width); index = heap_parent(index)) {
        heap_store(type, items, index, items + heap_parent(index) * width);
    }
    for (uint64_t child; (child = heap_first_child(index)) < len;) {
        uint64_t first = child;
        for (uint64_t i = child + 1; i < child + HEAP_CHILDREN && i < len; i++) {
            first = type->before(items + i * width, items + first * width) ? i : first;
        }
        if (!type->before(items + first * width, item)) {
            break;
        }
        heap_store(type, items, index, items + first * width);
        index = (uint32_t)first;
    }
    heap_store(type, items, index, item);
}

/* Removes the item at `index` and decrements *len. */
__attribute__((always_inline)) static inline void heap_remove(const struct heap_type *type, void *array, uint32_t *len,
                                                              uint32_t index)
{
    uint8_t *items = array;
    syn_assert(index < *len);
    if (index < --*len) {
        memcpy(items + index * type->item_bytes, items + *len * type->item_bytes, type->item_bytes);
        heap_fix(type, items, *len, index);
    }
}

#endif
