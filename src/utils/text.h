/* Text that people type and save: UTF-8 character by character, what a screen would hide, and files as Windows writes
 * them. Pure. */
#ifndef SYN_UTILS_TEXT_H
#define SYN_UTILS_TEXT_H

#include "utils/buf.h"

/* Length of the UTF-8 character at s.ptr[i] (RFC 3629: shortest form, no surrogates, up to U+10FFFF), 0 when it is
 * none. */
size_t utf8_at(slice_t s, size_t i, uint32_t *code);
void utf8_put(struct buf *out, uint32_t code);

/* Characters that a screen obeys instead of showing, or does not show at all: controls, marks that reorder text, zero
 * width. */
bool text_is_hidden(uint32_t code);
/* \uNNNN, as JSON has it: two of them beyond U+FFFF. */
void text_put_json_escape(struct buf *out, uint32_t code);

/* Bytes of a file or a pipe, in pieces of any size. A zeroed struct begins one. */
struct text_input {
    enum { TEXT_BEGINS, TEXT_AS_IS, TEXT_UTF16_LE, TEXT_UTF16_BE } form;
    uint8_t pending[4]; /* the beginning, until the form is known; half a unit of UTF-16 */
    uint32_t n_pending;
    uint32_t high; /* the first unit of a pair, or 0 */
};
/* Appends the text that `piece` continues: without a byte-order mark, and in UTF-8 where one says UTF-16; other bytes
 * as they are. at_end: nothing follows. */
void text_read(struct text_input *t, slice_t piece, bool at_end, struct buf *out);

#endif
