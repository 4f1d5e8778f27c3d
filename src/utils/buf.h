/* struct buf: a growable byte buffer; and struct reader: a bounded little-endian decoder over borrowed bytes.
 *
 * Everything that goes to disk or wire is written field by field with these; a struct is never copied out.
 * Growing never fails towards the caller: out of memory aborts (limits.h keeps what can ask for memory bounded). */
#ifndef SYN_UTILS_BUF_H
#define SYN_UTILS_BUF_H

#include "utils/assert.h"
#include "utils/slice.h"

#include <endian.h>

struct buf {
    uint8_t *ptr; /* owned; NULL while cap == 0 */
    size_t len;
    size_t cap;
};

void buf_init(struct buf *b);
void buf_fini(struct buf *b);                  /* frees; b is empty and reusable afterwards */
uint8_t *buf_grow(struct buf *b, size_t n);    /* buf_reserve where there is no room yet */
void buf_append_str(struct buf *b, const char *s);
/* Appends without a terminating zero; the same for its arguments. */
void buf_printf(struct buf *b, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void buf_consume(struct buf *b, size_t n);     /* drops n <= len bytes from the front (moves the rest) */
void buf_swap(struct buf *a, struct buf *b);

/* Room for n more bytes; returns where they go, len unchanged. */
static inline uint8_t *buf_reserve(struct buf *b, size_t n)
{
    return b->cap - b->len >= n && b->ptr != NULL ? b->ptr + b->len : buf_grow(b, n);
}
/* src must not lie in b: growing may move it. */
static inline void buf_append(struct buf *b, const void *src, size_t n)
{
    if (n > 0) {
        memcpy(buf_reserve(b, n), src, n);
        b->len += n;
    }
}
static inline void buf_clear(struct buf *b) { b->len = 0; }
static inline slice_t buf_slice(const struct buf *b) { return slice_of(b->ptr, b->len); }
static inline void buf_append_slice(struct buf *b, slice_t s) { buf_append(b, s.ptr, s.len); }

/* One load or store each, however little the compiler optimises. */
static inline void le16_put(uint8_t *p, uint16_t v) { memcpy(p, &(uint16_t){htole16(v)}, sizeof v); }
static inline void le32_put(uint8_t *p, uint32_t v) { memcpy(p, &(uint32_t){htole32(v)}, sizeof v); }
static inline void le64_put(uint8_t *p, uint64_t v) { memcpy(p, &(uint64_t){htole64(v)}, sizeof v); }
static inline uint16_t le16_get(const uint8_t *p)
{
    uint16_t v;
    memcpy(&v, p, sizeof v);
    return le16toh(v);
}
static inline uint32_t le32_get(const uint8_t *p)
{
    uint32_t v;
    memcpy(&v, p, sizeof v);
    return le32toh(v);
}
static inline uint64_t le64_get(const uint8_t *p)
{
    uint64_t v;
    memcpy(&v, p, sizeof v);
    return le64toh(v);
}

static inline void buf_put_u8(struct buf *b, uint8_t v)
{
    *buf_reserve(b, 1) = v;
    b->len += 1;
}
static inline void buf_put_u16(struct buf *b, uint16_t v)
{
    le16_put(buf_reserve(b, 2), v);
    b->len += 2;
}
static inline void buf_put_u32(struct buf *b, uint32_t v)
{
    le32_put(buf_reserve(b, 4), v);
    b->len += 4;
}
static inline void buf_put_u64(struct buf *b, uint64_t v)
{
    le64_put(buf_reserve(b, 8), v);
    b->len += 8;
}
/* u32 length, then the bytes. */
static inline void buf_put_bytes(struct buf *b, slice_t s)
{
    syn_assert(s.len <= UINT32_MAX);
    buf_put_u32(b, (uint32_t)s.len);
    buf_append(b, s.ptr, s.len);
}

/* After the first field that does not fit, ok is false and every later get returns 0 or SLICE_NONE. */
struct reader {
    const uint8_t *p;
    const uint8_t *end;
    bool ok;
};

static inline struct reader reader_of(slice_t s) { return (struct reader){s.ptr, s.ptr ? s.ptr + s.len : s.ptr, true}; }
static inline size_t reader_left(const struct reader *r) { return (size_t)(r->end - r->p); }
static inline bool reader_done(const struct reader *r) { return r->ok && r->p == r->end; }
/* Moves on by n > 0 bytes, when they are there. */
static inline bool reader_pass(struct reader *r, size_t n)
{
    if (!r->ok || reader_left(r) < n) {
        return r->ok = false;
    }
    r->p += n;
    return true;
}
static inline uint8_t reader_u8(struct reader *r) { return reader_pass(r, 1) ? r->p[-1] : 0; }
static inline uint16_t reader_u16(struct reader *r) { return reader_pass(r, 2) ? le16_get(r->p - 2) : 0; }
static inline uint32_t reader_u32(struct reader *r) { return reader_pass(r, 4) ? le32_get(r->p - 4) : 0; }
static inline uint64_t reader_u64(struct reader *r) { return reader_pass(r, 8) ? le64_get(r->p - 8) : 0; }
/* Exactly n bytes, borrowed. */
static inline slice_t reader_take(struct reader *r, size_t n)
{
    const uint8_t *at = r->p; /* an empty reader may stand at NULL */
    return (n == 0 ? r->ok : reader_pass(r, n)) ? slice_of(at, n) : SLICE_NONE;
}
/* u32 length, then that many bytes, borrowed. */
static inline slice_t reader_bytes(struct reader *r) { return reader_take(r, reader_u32(r)); }

#endif
