/* Encodes and recognises the placeholder that stands for a large value in a reply. */
#include "nodes/replicated/string_ops/cache_ops.h"

#include "communication/resp.h"

#include <string.h>

enum { RANGE_BYTES = CACHE_LARGE_REF_BYTES + 2 * 8 };
/* A reply does not contain a large value's bytes. It contains a placeholder that names a range of the value, and
 * doors/large_download.c streams that range. The placeholder is a RESP3 verbatim string with this format tag, which is
 * unambiguous because clients' values are never verbatim strings. */
static const char FORMAT[] = "prt:";

void cache_put_large_range(struct buf *reply, const struct cache_large_range *x)
{
    uint8_t text[RANGE_BYTES];
    const uint64_t fields[] = {x->of.origin, x->of.number, x->of.bytes, x->from, x->bytes};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        le64_put(text + i * 8, fields[i]);
    }
    resp_verbatim(reply, "prt", slice_of(text, sizeof text));
}

bool cache_get_large_range(slice_t reply, struct cache_large_range *x)
{
    enum { HEAD = sizeof "=44\r\n" - 1, TEXT_AT = HEAD + sizeof FORMAT - 1 };
    if (reply.len != TEXT_AT + RANGE_BYTES + 2 || reply.ptr[0] != '=' ||
        memcmp(reply.ptr + HEAD, FORMAT, sizeof FORMAT - 1) != 0) {
        return false;
    }
    const uint8_t *at = reply.ptr + TEXT_AT;
    x->from = le64_get(at + CACHE_LARGE_REF_BYTES);
    x->bytes = le64_get(at + CACHE_LARGE_REF_BYTES + 8);
    return cache_get_large_ref(slice_of(at, CACHE_LARGE_REF_BYTES), &x->of) && x->from < x->of.bytes && x->bytes > 0 &&
           x->bytes <= x->of.bytes - x->from;
}
