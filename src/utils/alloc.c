/* Implements checked allocation (alloc.h). If an allocation fails, the process exits with a message. */
#include "utils/alloc.h"

#include "utils/assert.h"

#include <stdbool.h>

static void *checked(void *block)
{
    if (block == NULL) {
        syn_assert_failed(__FILE__, __LINE__, "out of memory; give the process more memory, or lower CACHE_MEMORY");
    }
    return block;
}

void *xmalloc(size_t bytes)
{
    return checked(malloc(bytes > 0 ? bytes : 1));
}

void *xcalloc(size_t count, size_t item_bytes)
{
    return checked(count > 0 && item_bytes > 0 ? calloc(count, item_bytes) : calloc(1, 1));
}

void *xreallocarray(void *items, size_t count, size_t item_bytes)
{
    size_t bytes;
    bool overflows = __builtin_mul_overflow(count, item_bytes, &bytes);
    return checked(overflows ? NULL : realloc(items, bytes > 0 ? bytes : 1));
}
