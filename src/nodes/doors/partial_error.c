/* Implements partial_error.h. */
#include "nodes/doors/partial_error.h"

#include <string.h>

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
