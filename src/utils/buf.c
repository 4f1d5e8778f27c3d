/* Growable buffers and bounded readers; see buf.h. */
#include "utils/buf.h"

#include "utils/assert.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

void buf_init(struct buf *b)
{
    *b = (struct buf){0};
}

void buf_fini(struct buf *b)
{
    free(b->ptr);
    *b = (struct buf){0};
}

/* It is rarely called, and inlining it at link time would only make every caller larger. */
__attribute__((noinline))
uint8_t *buf_grow(struct buf *b, size_t n)
{
    syn_assert(n <= SIZE_MAX / 4 && b->len <= SIZE_MAX / 4);
    size_t cap = b->cap ? b->cap : 64;
    while (cap < b->len + n) {
        cap *= 2;
    }
    uint8_t *p = realloc(b->ptr, cap);
    syn_assert(p != NULL);
    b->ptr = p;
    b->cap = cap;
    return b->ptr + b->len;
}

void buf_append_str(struct buf *b, const char *s)
{
    buf_append(b, s, strlen(s));
}

void buf_printf(struct buf *b, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    size_t room = b->cap - b->len;
    int n = vsnprintf((char *)(b->ptr ? b->ptr + b->len : NULL), b->ptr ? room : 0, fmt, ap);
    va_end(ap);
    syn_assert(n >= 0);
    if ((size_t)n >= room) {
        uint8_t *p = buf_reserve(b, (size_t)n + 1);
        va_start(ap, fmt);
        vsnprintf((char *)p, (size_t)n + 1, fmt, ap);
        va_end(ap);
    }
    b->len += (size_t)n;
}

void buf_consume(struct buf *b, size_t n)
{
    syn_assert(n <= b->len);
    if (n == b->len) {
        b->len = 0;
        return;
    }
    if (n > 0) { /* ThreadSanitizer would check every byte even if none moves. */
        memmove(b->ptr, b->ptr + n, b->len - n);
        b->len -= n;
    }
}

void buf_swap(struct buf *a, struct buf *b)
{
    struct buf t = *a;
    *a = *b;
    *b = t;
}
