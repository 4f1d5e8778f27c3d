/* Frames between nodes: length, checksum, a msgpack array of messages; see peer_codec.h and peer_fields.h.
 *
 * Tokens are libmpack's; nothing is allocated, nothing nests deeper than a message in the frame's array, every declared length is
 * held against the bytes that are there before it is believed (I34-I37). A message is an array of exactly its fields. */
#include "communication/peer_codec.h"

#include "communication/peer_auth.h"
#include "communication/peer_fields.h"
#include "utils/assert.h"
#include "utils/crc32c.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <mpack.h>
#include <stddef.h>

#define SPECIALIZED __attribute__((always_inline)) static inline

enum field_type { FIELD_BOOL, FIELD_U8, FIELD_U32, FIELD_U64, FIELD_BYTES };

struct field {
    enum peer_kind kind;
    enum field_type type;
    size_t offset;
    uint64_t max;
};

#define FIELD_ROW(message, member, ftype, fmax) {PEER_##message, FIELD_##ftype, offsetof(struct peer_msg, member), fmax},
static const struct field FIELDS[] = {PEER_FIELDS(FIELD_ROW)};
enum { FIELD_COUNT = sizeof FIELDS / sizeof FIELDS[0], HEAD_BYTES = PEER_FRAME_HEADER_BYTES + 5 };

/* Rows of one kind are consecutive. */
struct span {
    uint32_t first, count;
};

#define COUNT_ROW(message, member, ftype, fmax) +(PEER_##message == kind)
#define BEFORE_ROW(message, member, ftype, fmax) +(PEER_##message < kind)
SPECIALIZED struct span span_of(enum peer_kind kind)
{
    return (struct span){(uint32_t)(0 PEER_FIELDS(BEFORE_ROW)), (uint32_t)(0 PEER_FIELDS(COUNT_ROW))};
}

/* The kinds that ordinary requests use. Each gets its own copy of put_message and take_fields, in which the compiler unrolls the
 * rows of FIELDS and resolves their types, offsets and limits. */
#define FREQUENT_KINDS(X) X(PEER_CONSENSUS) X(PEER_FORWARD) X(PEER_FORWARD_REPLY) X(PEER_CACHE) X(PEER_BLOCKS) X(PEER_SETTLED)

static struct span fields_of(enum peer_kind kind)
{
    return span_of(kind);
}

/* First bytes of the short forms that nearly all tokens have. These go without the library's general path, which takes a hundred instructions each. */
enum { FIXINT_END = 0x80, FIXARRAY = 0x90, FIXARRAY_MAX = 15, BIN_8 = 0xc4, BIN_16 = 0xc5, UINT_8 = 0xcc, UINT_16 = 0xcd, UINT_32 = 0xce, UINT_64 = 0xcf, ARRAY_32 = 0xdd };
enum { TOKEN_BYTES_MAX = 16 };

/* The put functions write one token at p, where there must be room for TOKEN_BYTES_MAX, and return its end. */
static uint8_t *put_token(uint8_t *p, mpack_token_t t)
{
    mpack_tokbuf_t tb;
    mpack_tokbuf_init(&tb);
    char *at = (char *)p;
    size_t left = TOKEN_BYTES_MAX;
    int rc = mpack_write(&tb, &at, &left, &t);
    syn_assert(rc == MPACK_OK || t.type == MPACK_TOKEN_BIN);
    return p + TOKEN_BYTES_MAX - left;
}

static void put_be32(uint8_t *p, uint32_t v)
{
    p[0] = (uint8_t)(v >> 24);
    p[1] = (uint8_t)(v >> 16);
    p[2] = (uint8_t)(v >> 8);
    p[3] = (uint8_t)v;
}

void frame_begin(struct frame_builder *f, struct buf *out)
{
    *f = (struct frame_builder){.out = out, .start = out->len};
    buf_reserve(out, HEAD_BYTES);
    out->len += HEAD_BYTES;
}

SPECIALIZED uint64_t field_number(const struct field *d, const void *at)
{
    switch (d->type) {
    case FIELD_BOOL: return *(const bool *)at;
    case FIELD_U8: return *(const uint8_t *)at;
    case FIELD_U32: {
        uint32_t v;
        memcpy(&v, at, sizeof v);
        return v;
    }
    case FIELD_U64: return *(const uint64_t *)at;
    case FIELD_BYTES: break;
    }
    SYN_UNREACHABLE();
}

SPECIALIZED uint8_t *put_number(uint8_t *p, uint64_t v)
{
    if (v < FIXINT_END) {
        p[0] = (uint8_t)v;
        return p + 1;
    }
    if (v <= UINT8_MAX) {
        p[0] = UINT_8;
        p[1] = (uint8_t)v;
        return p + 2;
    }
    if (v <= UINT16_MAX) {
        p[0] = UINT_16;
        le16_put(p + 1, __builtin_bswap16((uint16_t)v));
        return p + 3;
    }
    if (v <= UINT32_MAX) {
        p[0] = UINT_32;
        le32_put(p + 1, __builtin_bswap32((uint32_t)v));
        return p + 5;
    }
    p[0] = UINT_64;
    le64_put(p + 1, __builtin_bswap64(v));
    return p + 9;
}

static uint8_t *put_bytes_head(uint8_t *p, size_t len)
{
    if (len <= UINT8_MAX) {
        p[0] = BIN_8;
        p[1] = (uint8_t)len;
        return p + 2;
    }
    if (len <= UINT16_MAX) {
        p[0] = BIN_16;
        le16_put(p + 1, __builtin_bswap16((uint16_t)len));
        return p + 3;
    }
    return put_token(p, mpack_pack_bin((mpack_uint32_t)len));
}

SPECIALIZED void put_message(struct buf *out, const struct peer_msg *m, struct span s)
{
    syn_assert(s.count > 0);
    size_t tokens_bytes = (size_t)(s.count + 2) * TOKEN_BYTES_MAX;
    uint8_t *p = buf_reserve(out, tokens_bytes);
    if (s.count < FIXARRAY_MAX) {
        *p++ = (uint8_t)(FIXARRAY + s.count + 1);
    } else {
        p = put_token(p, mpack_pack_array(s.count + 1));
    }
    p = put_number(p, (uint64_t)m->kind);
#pragma GCC unroll 16
    for (uint32_t i = 0; i < s.count; i++) {
        const struct field *d = &FIELDS[s.first + i];
        const void *at = (const char *)m + d->offset;
        if (d->type == FIELD_BYTES) {
            const slice_t *b = at;
            syn_assert(b->len <= d->max);
            out->len = (size_t)(put_bytes_head(p, b->len) - out->ptr);
            buf_append_slice(out, *b);
            p = buf_reserve(out, tokens_bytes);
        } else {
            p = put_number(p, field_number(d, at));
        }
    }
    out->len = (size_t)(p - out->ptr);
}

void frame_add(struct frame_builder *f, const struct peer_msg *m)
{
#define PUT_CASE(k) case k: put_message(f->out, m, span_of(k)); break;
    switch (m->kind) {
    FREQUENT_KINDS(PUT_CASE)
    default: put_message(f->out, m, fields_of(m->kind)); break;
    }
    f->count++;
}

void frame_end(struct frame_builder *f)
{
    if (f->count == 0) {
        f->out->len = f->start;
        return;
    }
    uint8_t *head = f->out->ptr + f->start;
    uint8_t *body = head + PEER_FRAME_HEADER_BYTES;
    size_t len = f->out->len - f->start - PEER_FRAME_HEADER_BYTES;
    body[0] = ARRAY_32;
    put_be32(body + 1, f->count);
    if (f->codes != NULL && f->codes->on) {
        uint8_t code[FRAME_MAC_BYTES];
        frame_mac_compute(f->codes, slice_of(body, len), code);
        buf_append(f->out, code, sizeof code);
        head = f->out->ptr + f->start;
        body = head + PEER_FRAME_HEADER_BYTES;
        len += sizeof code;
    }
    syn_assert(len <= UINT32_MAX);
    le32_put(head, (uint32_t)len);
    le32_put(head + 4, crc32c(0, body, len));
}

enum frame_status frame_split(slice_t in, uint32_t frame_bytes_max, slice_t *body, size_t *used, const char **reason)
{
    if (in.len < PEER_FRAME_HEADER_BYTES) {
        return FRAME_MORE;
    }
    uint32_t len = le32_get(in.ptr);
    if (len < 6 || len > frame_bytes_max) {
        *reason = "frame length out of range";
        return FRAME_BAD;
    }
    if (in.len - PEER_FRAME_HEADER_BYTES < len) {
        return FRAME_MORE;
    }
    *body = slice_of(in.ptr + PEER_FRAME_HEADER_BYTES, len);
    if (crc32c(0, body->ptr, len) != le32_get(in.ptr + 4) && !MUTANT("FRAME_CRC")) {
        *reason = "frame checksum differs";
        return FRAME_BAD;
    }
    *used = PEER_FRAME_HEADER_BYTES + (size_t)len;
    return FRAME_OK;
}

static bool take_any_token(struct frame_reader *r, mpack_token_t *t)
{
    mpack_tokbuf_t tb;
    mpack_tokbuf_init(&tb);
    const char *p = (const char *)r->body.ptr + r->at;
    size_t left = r->body.len - r->at;
    if (left == 0 || mpack_read(&tb, &p, &left, t) != MPACK_OK) {
        r->reason = "malformed msgpack";
        return false;
    }
    r->at = r->body.len - left;
    return true;
}

/* The head of an array or of bytes. */
SPECIALIZED bool take_token(struct frame_reader *r, mpack_token_t *t)
{
    const uint8_t *p = r->body.ptr + r->at;
    size_t left = r->body.len - r->at;
    if (left > 1 && p[0] >= FIXARRAY && p[0] <= FIXARRAY + FIXARRAY_MAX) {
        t->type = MPACK_TOKEN_ARRAY;
        t->length = p[0] - FIXARRAY;
        r->at += 1;
    } else if (left > 1 && p[0] == BIN_8) {
        t->type = MPACK_TOKEN_BIN;
        t->length = p[1];
        r->at += 2;
    } else if (left > 2 && p[0] == BIN_16) {
        t->type = MPACK_TOKEN_BIN;
        t->length = __builtin_bswap16(le16_get(p + 1));
        r->at += 3;
    } else if (left > 4 && p[0] == ARRAY_32) {
        t->type = MPACK_TOKEN_ARRAY;
        t->length = __builtin_bswap32(le32_get(p + 1));
        r->at += 5;
    } else {
        return take_any_token(r, t);
    }
    return true;
}

static bool take_long_number(struct frame_reader *r, uint64_t *out)
{
    size_t left = r->body.len - r->at;
    if (left > 2 && r->body.ptr[r->at] == UINT_16) {
        *out = __builtin_bswap16(le16_get(r->body.ptr + r->at + 1));
        r->at += 3;
    } else if (left > 4 && r->body.ptr[r->at] == UINT_32) {
        *out = __builtin_bswap32(le32_get(r->body.ptr + r->at + 1));
        r->at += 5;
    } else if (left > 1 && r->body.ptr[r->at] == UINT_8) {
        *out = r->body.ptr[r->at + 1];
        r->at += 2;
    } else if (left > 8 && r->body.ptr[r->at] == UINT_64) {
        *out = __builtin_bswap64(le64_get(r->body.ptr + r->at + 1));
        r->at += 9;
    } else {
        mpack_token_t t;
        if (!take_any_token(r, &t)) {
            return false;
        }
        if (t.type != MPACK_TOKEN_UINT) {
            r->reason = "field has the wrong type";
            return false;
        }
        *out = mpack_unpack_uint(t);
    }
    return true;
}

SPECIALIZED bool take_number(struct frame_reader *r, uint64_t max, uint64_t *out)
{
    if (r->at < r->body.len && r->body.ptr[r->at] < FIXINT_END) {
        *out = r->body.ptr[r->at++];
    } else if (!take_long_number(r, out)) {
        return false;
    }
    if (*out > max) {
        r->reason = "field out of range";
        return false;
    }
    return true;
}

static bool take_bytes(struct frame_reader *r, uint64_t max, slice_t *out)
{
    mpack_token_t t;
    if (!take_token(r, &t)) {
        return false;
    }
    if (t.type != MPACK_TOKEN_BIN || t.length > max || t.length > r->body.len - r->at) {
        r->reason = t.type != MPACK_TOKEN_BIN ? "field has the wrong type" : "bytes longer than allowed or than the frame";
        return false;
    }
    *out = slice_of(r->body.ptr + r->at, t.length);
    r->at += t.length;
    return true;
}

SPECIALIZED bool take_field(struct frame_reader *r, const struct field *d, void *at)
{
    uint64_t v;
    if (d->type == FIELD_BYTES) {
        return take_bytes(r, d->max, at);
    }
    if (!take_number(r, d->max, &v)) {
        return false;
    }
    switch (d->type) {
    case FIELD_BOOL: *(bool *)at = v != 0; break;
    case FIELD_U8: *(uint8_t *)at = (uint8_t)v; break;
    case FIELD_U32: {
        uint32_t small = (uint32_t)v;
        memcpy(at, &small, sizeof small);
        break;
    }
    case FIELD_U64: *(uint64_t *)at = v; break;
    case FIELD_BYTES: SYN_UNREACHABLE();
    }
    return true;
}

SPECIALIZED bool take_array(struct frame_reader *r, uint64_t max, uint32_t *count)
{
    mpack_token_t t;
    if (!take_token(r, &t)) {
        return false;
    }
    if (t.type != MPACK_TOKEN_ARRAY || t.length > max) {
        r->reason = "an array was expected, of what the frame can hold";
        return false;
    }
    *count = t.length;
    return true;
}

void frame_read(struct frame_reader *r, slice_t body)
{
    *r = (struct frame_reader){.body = body};
    take_array(r, body.len, &r->left);
}

/* Names and hosts go into replies, pages and logs: one word of visible ASCII each. */
static bool is_visible(slice_t s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.ptr[i] <= ' ' || s.ptr[i] > '~') {
            return false;
        }
    }
    return true;
}

static const char *hello_invalid(const struct peer_hello *h)
{
    if (h->node == 0 || h->name.len == 0) {
        return "a HELLO without node or name";
    }
    if (h->mac.len != peer_hello_mac(h).len + peer_hello_signed(h).len) {
        return "a HELLO with half a mac";
    }
    return is_visible(h->name) && is_visible(h->client_host) ? NULL : "a HELLO whose name or host is not visible ASCII";
}

/* What a decoded message must satisfy beyond the ranges of its fields. */
static const char *message_invalid(const struct peer_msg *m)
{
    switch (m->kind) {
    case PEER_HELLO: return hello_invalid(&m->u.hello);
    case PEER_FORWARD: return m->u.forward.kind == 0 || m->u.forward.payload.len == 0 ? "an empty forward" : NULL;
    default: return NULL;
    }
}

/* `count` is the length of the message's array, which includes its kind. */
SPECIALIZED bool take_fields(struct frame_reader *r, struct peer_msg *m, uint32_t count, struct span s)
{
    if (s.count == 0 || count != s.count + 1) {
        r->reason = s.count == 0 ? "unknown kind of message" : "wrong number of fields";
        return false;
    }
#pragma GCC unroll 16
    for (uint32_t i = 0; i < s.count; i++) {
        const struct field *d = &FIELDS[s.first + i];
        if (!take_field(r, d, (char *)m + d->offset)) {
            return false;
        }
    }
    r->reason = message_invalid(m);
    return r->reason == NULL;
}

bool frame_next(struct frame_reader *r, struct peer_msg *m)
{
    uint32_t count = 0;
    uint64_t kind;
    if (r->reason != NULL) {
        return false;
    }
    if (r->left == 0) {
        r->reason = r->at != r->body.len ? "bytes behind the last message" : NULL;
        return false;
    }
    r->left--;
    if (!take_array(r, 64, &count) || !take_number(r, PEER_KIND_MAX - 1, &kind)) {
        return false;
    }
    *m = (struct peer_msg){.kind = (enum peer_kind)kind};
#define TAKE_CASE(k) case k: return take_fields(r, m, count, span_of(k));
    switch (m->kind) {
    FREQUENT_KINDS(TAKE_CASE)
    default: return take_fields(r, m, count, fields_of(m->kind));
    }
}

const char *frame_open(struct checked_frame *f, slice_t body, const struct protocol *protocol)
{
    struct frame_reader r;
    frame_read(&r, body);
    f->left = r.left;
    f->taken = 0;
    for (uint32_t i = 0;; i++) {
        if (i == FRAME_KEPT_MESSAGES) {
            f->rest = r;
        }
        struct peer_msg *m = &f->messages[i < FRAME_KEPT_MESSAGES ? i : FRAME_KEPT_MESSAGES];
        if (!frame_next(&r, m)) {
            return r.reason;
        }
        const char *why = m->kind == PEER_CONSENSUS ? consensus_msg_invalid(protocol, &m->u.consensus) : NULL;
        if (why != NULL) {
            return why;
        }
    }
}

const struct peer_msg *frame_take(struct checked_frame *f)
{
    if (f->left == 0) {
        return NULL;
    }
    f->left--;
    if (f->taken < FRAME_KEPT_MESSAGES) {
        return &f->messages[f->taken++];
    }
    bool decoded = frame_next(&f->rest, &f->messages[FRAME_KEPT_MESSAGES]);
    syn_assert(decoded);
    return &f->messages[FRAME_KEPT_MESSAGES];
}

const char *frame_check(slice_t body, const struct protocol *protocol)
{
    struct checked_frame f;
    return frame_open(&f, body, protocol);
}
