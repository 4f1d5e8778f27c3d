/* A bounded stack of freed blocks of one size, kept for reuse.
 *
 * Holders and owners are created and freed a batch at a time, which is more than malloc's per-thread cache holds. The
 * blocks come from malloc, so one that is in use may also be passed to free(). */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SPARES_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SPARES_H

#include "utils/alloc.h"

#include <stdint.h>
#include <string.h>

#ifdef __SANITIZE_ADDRESS__
enum { SPARES_MAX = 1 }; /* Nearly every block is freed, so that AddressSanitizer can detect a later use. */
#else
enum { SPARES_MAX = 256 };
#endif

/* A zeroed struct is empty. Each spare block begins with a pointer to the next one. */
struct spares {
    void *first;
    uint32_t count;
};

/* Returns an uninitialised block. `bytes` must be the same in every call for one stack. */
static inline void *spares_take(struct spares *s, size_t bytes)
{
    void *block = s->first;
    if (block == NULL) {
        return xmalloc(bytes);
    }
    memcpy(&s->first, block, sizeof s->first);
    s->count--;
    return block;
}

/* Keeps a block of the stack's size for reuse, or frees it if the stack is full. */
static inline void spares_give(struct spares *s, void *block)
{
    if (s->count == SPARES_MAX) {
        free(block);
        return;
    }
    memcpy(block, &s->first, sizeof s->first);
    s->first = block;
    s->count++;
}

/* Frees all spare blocks. */
static inline void spares_fini(struct spares *s)
{
    while (s->first != NULL) {
        free(spares_take(s, 0));
    }
}

#endif
