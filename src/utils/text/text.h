/* Helpers for text that people type or save: decoding and encoding UTF-8, detecting invisible characters, and reading
 * files with a byte-order mark or in UTF-16, as Windows writes them. */
#ifndef SYN_UTILS_TEXT_TEXT_H
#define SYN_UTILS_TEXT_TEXT_H

#include "utils/buf.h"

/* Decodes the UTF-8 character at s.ptr[i] into *code, and returns its length. Returns 0 if it is invalid by RFC 3629,
 * which requires the shortest form, no surrogates, and at most U+10FFFF. `i` must be below s.len. */
size_t utf8_at(slice_t s, size_t i, uint32_t *code);
/* Returns the length of the longest prefix that is valid UTF-8 and has no NUL. */
size_t utf8_text_length(slice_t s);
/* Appends a code point in UTF-8. */
void utf8_put(struct buf *out, uint32_t code);

/* Returns true for a character that a terminal interprets or does not display: control characters, marks that reorder
 * text, and zero-width characters. */
bool text_is_hidden(uint32_t code);
/* Appends a code point as the JSON escape \uNNNN, or as a surrogate pair of two escapes if it is above U+FFFF. */
void text_put_json_escape(struct buf *out, uint32_t code);
/* Appends valid UTF-8 as the inside of a JSON string, with escapes for the hidden characters. */
void text_put_json(struct buf *out, slice_t s);

/* Returns a letter as a capital, a dash as an underscore, and any other byte unchanged. */
static inline uint8_t text_fold(uint8_t b)
{
    return b >= 'a' && b <= 'z' ? (uint8_t)(b - 32) : b == '-' ? '_' : b;
}
/* Returns the edit distance (Levenshtein) between what somebody typed and a known word of at most 63 bytes. Case does
 * not count, and neither does the difference between - and _. */
uint32_t text_distance(slice_t typed, slice_t word);

/* Returns the value of a hexadecimal digit in either case, or -1. */
static inline int hex_digit(uint8_t c)
{
    return c >= '0' && c <= '9'   ? c - '0'
           : c >= 'a' && c <= 'f' ? c - 'a' + 10
           : c >= 'A' && c <= 'F' ? c - 'A' + 10
                                  : -1;
}

/* The state for decoding a file or pipe that is read in pieces of any size. A zeroed struct is ready for use. */
struct text_input {
    enum { TEXT_BEGINS, TEXT_AS_IS, TEXT_UTF16_LE, TEXT_UTF16_BE } form;
    uint8_t pending[4]; /* the first bytes until the encoding is known; later, half a UTF-16 unit */
    uint32_t n_pending;
    uint32_t high; /* a high surrogate that waits for its low one, or 0 */
};
/* Decodes the next piece of input and appends it to `out`. A byte-order mark is dropped, and if it indicates UTF-16,
 * the text is converted to UTF-8. Other input is copied unchanged. `at_end` must be true for the last piece. */
void text_read(struct text_input *t, slice_t piece, bool at_end, struct buf *out);

#endif
