/* Decodes and encodes UTF-8, and converts input with a byte-order mark (text.h). Callers split the text into lines, and
 * decide what to do with invisible characters. */
#include "utils/text/text.h"

#include "utils/assert.h"

#ifdef __SSE2__
#include <emmintrin.h>
#endif

/* Long texts are examined in blocks of 16 bytes. Comparing a block yields 0xff or 0 for each of its bytes. */
enum { BLOCK_BYTES = 16 };
typedef uint8_t block_t __attribute__((vector_size(BLOCK_BYTES)));

static inline block_t block_at(const uint8_t *p)
{
    block_t block;
    memcpy(&block, p, sizeof block);
    return block;
}

/* Returns a bit for each byte of a comparison's result. */
static inline uint64_t block_bits(block_t result)
{
#ifdef __SSE2__
    return (uint32_t)_mm_movemask_epi8((__m128i)result);
#else
    /* Each multiplication gathers eight results into one byte. */
    const uint64_t ones = UINT64_MAX / 0xff, places = 0x8040201008040201;
    uint64_t low = le64_get((uint8_t *)&result) & places, high = le64_get((uint8_t *)&result + 8) & places;
    return low * ones >> 56 | high * ones >> 56 << 8;
#endif
}

size_t utf8_at(slice_t s, size_t i, uint32_t *code)
{
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    uint8_t b = s.ptr[i];
    size_t n = b < 0x80 ? 1 : b >> 5 == 6 ? 2 : b >> 4 == 14 ? 3 : b >> 3 == 30 ? 4 : 0;
    if (n == 0 || s.len - i < n) {
        return 0;
    }
    uint32_t c = n == 1 ? b : b & (0x7fu >> n);
    for (size_t k = 1; k < n; k++) {
        if (s.ptr[i + k] >> 6 != 2) {
            return 0;
        }
        c = c << 6 | (s.ptr[i + k] & 0x3f);
    }
    *code = c;
    return c < least[n] || c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff) ? 0 : n;
}

/* Returns true if no byte of the block at `p` is NUL, or is invalid in UTF-8 after the three bytes before it. */
static inline bool continues_text(const uint8_t *p)
{
    block_t b = block_at(p), lead = block_at(p - 1);
    if (block_bits(((b | (b - 1) | block_at(p - 3)) & 0x80) == 0x80) == 0) {
        return true; /* The block and the bytes before it are ASCII. */
    }
    block_t must_continue =
        ((lead & 0xc0) == 0xc0) | ((block_at(p - 2) & 0xe0) == 0xe0) | ((block_at(p - 3) & 0xf0) == 0xf0);
    block_t errors = (must_continue ^ ((b & 0xc0) == 0x80)) | (b == 0) | ((b & 0xfe) == 0xc0) | (b > 0xf4);
    /* A byte below 0xa0 must not follow 0xe0, and a higher one must not follow 0xed. */
    errors |= lead == (0xed ^ ((block_t)((b & 0x20) == 0) & (0xed ^ 0xe0)));
    /* A byte below 0x90 must not follow 0xf0, and a higher one must not follow 0xf4. */
    errors |= lead == (0xf4 ^ ((block_t)((b & 0x30) == 0) & (0xf4 ^ 0xf0)));
    return block_bits(errors) == 0;
}

/* Returns the end of the valid characters that begin at `i` and before `limit`. */
static size_t skip_characters(slice_t s, size_t i, size_t limit)
{
    uint32_t code;
    for (size_t n; i < limit && s.ptr[i] != 0 && (n = utf8_at(s, i, &code)) > 0;) {
        i += n;
    }
    return i;
}

size_t utf8_text_length(slice_t s)
{
    size_t i = s.len > BLOCK_BYTES ? skip_characters(s, 0, 3) : 0;
    if (i >= 3) {
        while (s.len - i >= BLOCK_BYTES && continues_text(s.ptr + i)) {
            i += BLOCK_BYTES;
        }
        /* The last block may have ended within a character, so that one is checked again. */
        while (s.ptr[--i] >> 6 == 2) {
        }
    }
    return skip_characters(s, i, s.len);
}

void utf8_put(struct buf *out, uint32_t code)
{
    int more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    static const uint8_t heads[] = {0, 0xc0, 0xe0, 0xf0};
    buf_put_u8(out, (uint8_t)(heads[more] | code >> (6 * more)));
    while (more-- > 0) {
        buf_put_u8(out, (uint8_t)(0x80 | (code >> (6 * more) & 0x3f)));
    }
}

/* The table has the control characters, Unicode's Default_Ignorable_Code_Point set, and the line separators. Variation
 * selectors are left out, because many emoji end in one. may_begin_hidden() must cover every range. */
bool text_is_hidden(uint32_t code)
{
    static const struct {
        uint32_t from, to;
    } hidden[] = {
        {0x00, 0x1f},       {0x7f, 0x9f},       {0xad, 0xad},       {0x34f, 0x34f},   {0x61c, 0x61c},
        {0x115f, 0x1160},   {0x17b4, 0x17b5},   {0x180b, 0x180f},   {0x200b, 0x200f}, {0x2028, 0x202e},
        {0x2060, 0x206f},   {0x3164, 0x3164},   {0xfeff, 0xfeff},   {0xffa0, 0xffa0}, {0xfff0, 0xfffb},
        {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0000, 0xe0fff},
    };
    for (size_t i = 0; i < sizeof hidden / sizeof *hidden && code >= hidden[i].from; i++) {
        if (code <= hidden[i].to) {
            return true;
        }
    }
    return false;
}

/* Writes the six bytes of \uNNNN. */
static inline void write_escape(uint8_t *to, uint32_t unit)
{
    static const uint8_t hex[] = "0123456789abcdef";
    memcpy(to, (uint8_t[]){'\\', 'u', hex[unit >> 12], hex[unit >> 8 & 15], hex[unit >> 4 & 15], hex[unit & 15]}, 6);
}

void text_put_json_escape(struct buf *out, uint32_t code)
{
    if (code > 0xffff) {
        write_escape(buf_reserve(out, 6), 0xd800 + ((code - 0x10000) >> 10));
        out->len += 6;
        code = 0xdc00 + ((code - 0x10000) & 0x3ff);
    }
    write_escape(buf_reserve(out, 6), code);
    out->len += 6;
}

/* Marks the first bytes of all hidden characters beyond ASCII, and of a few visible ones, in the block at `p`. */
static inline block_t may_begin_hidden(const uint8_t *p)
{
    block_t b = block_at(p), next = block_at(p + 1);
    return (b == 0xc2) | (b == 0xcd) | ((b == 0xd8) & (next == 0x9c)) | ((b == 0xe1) & (next <= 0xa0)) |
           ((b == 0xe2) & (next <= 0x81)) | ((b == 0xe3) & (next == 0x85)) | ((b >= 0xef) & (next != 0x9f));
}

/* Appends the block at `p`, escaped for a JSON string, but stops at a hidden character beyond ASCII. Returns how many
 * bytes it has taken. Two blocks must be readable at `p`. */
static inline size_t put_json_block(struct buf *out, const uint8_t *p)
{
    uint8_t *to = memcpy(buf_reserve(out, BLOCK_BYTES * sizeof "\\u0000"), p, BLOCK_BYTES);
    block_t b = block_at(p), special = (b <= 0x1f) | (b == 0x7f) | (b == '"') | (b == '\\');
    if (block_bits((b & 0x80) == 0x80) != 0) {
        special |= may_begin_hidden(p);
    }
    size_t taken = BLOCK_BYTES;
    for (uint64_t mask = block_bits(special); mask != 0; mask &= mask - 1) {
        size_t k = (size_t)__builtin_ctzll(mask);
        uint32_t code;
        if (p[k] == '"' || p[k] == '\\') {
            to++[k] = '\\';
            memcpy(to + k, p + k, BLOCK_BYTES);
        } else if (p[k] < 0x80) {
            write_escape(to + k, p[k]);
            to += 5;
            memcpy(to + k + 1, p + k + 1, BLOCK_BYTES);
        } else if (utf8_at(slice_of(p + k, BLOCK_BYTES), 0, &code) > 0 && text_is_hidden(code)) {
            taken = k;
            break;
        }
    }
    out->len = (size_t)(to + taken - out->ptr);
    return taken;
}

void text_put_json(struct buf *out, slice_t s)
{
    for (size_t i = 0; i < s.len;) {
        for (size_t taken = BLOCK_BYTES; taken == BLOCK_BYTES && s.len - i >= (size_t)2 * BLOCK_BYTES; i += taken) {
            taken = put_json_block(out, s.ptr + i);
        }
        /* A block may have ended within a character. The rest of that is not decoded, but copied byte by byte. */
        uint32_t code;
        size_t n = utf8_at(s, i, &code);
        if (n > 0 && text_is_hidden(code)) {
            text_put_json_escape(out, code);
            i += n;
        } else {
            if (s.ptr[i] == '"' || s.ptr[i] == '\\') {
                buf_put_u8(out, '\\');
            }
            buf_put_u8(out, s.ptr[i++]);
        }
    }
}

uint32_t text_distance(slice_t typed, slice_t word)
{
    uint32_t row[64];
    size_t n = word.len;
    syn_assert(n < sizeof row / sizeof *row);
    for (size_t j = 0; j <= n; j++) {
        row[j] = (uint32_t)j;
    }
    for (size_t i = 0; i < typed.len; i++) {
        uint32_t diagonal = row[0];
        row[0] = (uint32_t)i + 1;
        for (size_t j = 1; j <= n; j++) {
            uint32_t change = diagonal + (text_fold(typed.ptr[i]) != text_fold(word.ptr[j - 1]));
            uint32_t least = row[j] < row[j - 1] ? row[j] + 1 : row[j - 1] + 1;
            diagonal = row[j];
            row[j] = change < least ? change : least;
        }
    }
    return row[n];
}

/* Sets t->form from the first bytes of the input, and *mark to the length of the byte-order mark, or 0 if there is
 * none. Returns false if more bytes are needed to decide. */
static bool find_form(struct text_input *t, bool at_end, uint32_t *mark)
{
    static const struct {
        uint8_t bytes[3];
        uint32_t n;
        int form;
    } marks[] = {
        {{0xef, 0xbb, 0xbf}, 3, TEXT_AS_IS}, {{0xff, 0xfe, 0}, 2, TEXT_UTF16_LE}, {{0xfe, 0xff, 0}, 2, TEXT_UTF16_BE}};
    for (size_t i = 0; i < sizeof marks / sizeof *marks; i++) {
        uint32_t n = t->n_pending < marks[i].n ? t->n_pending : marks[i].n;
        if (memcmp(t->pending, marks[i].bytes, n) != 0) {
            continue;
        }
        if (n == marks[i].n) {
            t->form = marks[i].form;
            *mark = n;
            return true;
        }
        if (!at_end) {
            return false;
        }
    }
    t->form = TEXT_AS_IS;
    *mark = 0;
    return true;
}

/* Converts one UTF-16 code unit to UTF-8. An unpaired surrogate becomes U+FFFD. iconv() cannot do this, because glibc
 * loads its UTF-16 converter from a shared module, which the static program lacks. */
static void read_unit(struct text_input *t, uint32_t unit, struct buf *out)
{
    uint32_t high = t->high;
    bool first = unit >= 0xd800 && unit <= 0xdbff, second = unit >= 0xdc00 && unit <= 0xdfff;
    t->high = first ? unit : 0;
    if (high != 0 && second) {
        utf8_put(out, 0x10000 + ((high - 0xd800) << 10) + (unit - 0xdc00));
        return;
    }
    if (high != 0) {
        utf8_put(out, 0xfffd);
    }
    if (!first) {
        utf8_put(out, second ? 0xfffd : unit);
    }
}

static void read_utf16(struct text_input *t, slice_t piece, bool at_end, struct buf *out)
{
    for (size_t i = 0; i < piece.len; i++) {
        t->pending[t->n_pending++] = piece.ptr[i];
        if (t->n_pending == 2) {
            t->n_pending = 0;
            read_unit(t,
                      t->form == TEXT_UTF16_LE ? (uint32_t)(t->pending[0] | t->pending[1] << 8)
                                               : (uint32_t)(t->pending[0] << 8 | t->pending[1]),
                      out);
        }
    }
    if (at_end && (t->n_pending > 0 || t->high != 0)) {
        utf8_put(out, 0xfffd);
        t->n_pending = t->high = 0;
    }
}

void text_read(struct text_input *t, slice_t piece, bool at_end, struct buf *out)
{
    uint32_t mark;
    while (t->form == TEXT_BEGINS && (piece.len > 0 || at_end)) {
        if (piece.len > 0) {
            t->pending[t->n_pending++] = piece.ptr[0];
            piece = slice_of(piece.ptr + 1, piece.len - 1);
        }
        if (find_form(t, at_end && piece.len == 0, &mark)) {
            buf_append(out, t->pending + mark, t->n_pending - mark);
            t->n_pending = 0;
        }
    }
    if (t->form == TEXT_AS_IS) {
        buf_append_slice(out, piece);
    } else if (t->form != TEXT_BEGINS) {
        read_utf16(t, piece, at_end, out);
    }
}
