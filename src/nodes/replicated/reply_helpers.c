/* Helpers for the replies of commands (reply_helpers.h). */
#include "nodes/replicated/reply_helpers.h"

#include "communication/resp.h"
#include "utils/assert.h"

#include <string.h>

void put_null_array(struct buf *b, int proto)
{
    buf_append_str(b, proto == 3 ? "_\r\n" : "*-1\r\n");
}

void insert_aggregate_head(struct buf *b, size_t at, bool is_map, uint32_t n)
{
    size_t end = b->len;
    (is_map ? resp_map : resp_array)(b, n);
    move_tail_to(b, end, at);
}

void move_tail_to(struct buf *b, size_t tail, size_t at)
{
    uint8_t head[64];
    size_t len = b->len - tail;
    syn_assert(len <= sizeof head);
    memcpy(head, b->ptr + tail, len);
    memmove(b->ptr + at + len, b->ptr + at, tail - at);
    memcpy(b->ptr + at, head, len);
}

void partial_error_put(struct buf *out, slice_t error)
{
    slice_t phrase = SLICE_LIT("nothing was done");
    const uint8_t *found = memmem(error.ptr, error.len, phrase.ptr, phrase.len);
    if (found != NULL) {
        size_t before = (size_t)(found - error.ptr);
        buf_append_slice(out, slice_of(error.ptr, before));
        buf_append_slice(out, SLICE_LIT("some of the keys may have been changed"));
        error = slice_of(found + phrase.len, error.len - before - phrase.len);
    }
    buf_append_slice(out, error);
}
