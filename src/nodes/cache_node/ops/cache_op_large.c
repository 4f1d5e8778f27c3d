/* Implements key operations on large values, whose keys hold only a reference to the parts (see cache_ops.h). Most
 * commands need only the length, or treat the value as a whole. Those that would search or modify its bytes are
 * refused. */
#include "nodes/cache_node/ops/cache_op_internal.h"

#include "communication/resp.h"
#include "utils/assert.h"
#include "utils/limits.h"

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

bool cache_op_make_large(struct buf *op)
{
    struct op o;
    if (!op_get(buf_slice(op), &o) || o.kind != OP_SET) {
        return false;
    }
    struct buf encoded = {0};
    o.flags |= OP_LARGE;
    op_put(&encoded, &o);
    buf_swap(op, &encoded);
    buf_fini(&encoded);
    return cache_op_valid(buf_slice(op));
}

bool cache_op_large(slice_t op, slice_t *value)
{
    struct op o;
    bool large = op.len > 2 && op.ptr[0] == OP_SET && (le16_get(op.ptr + 1) & OP_LARGE) != 0 && op_get(op, &o);
    *value = large ? o.value : SLICE_NONE;
    return large;
}

uint64_t run_length(const struct op_run *r)
{
    struct cache_large_ref s;
    return r->lives && r->in->large && cache_get_large_ref(r->value, &s) ? s.bytes : r->value.len;
}

void run_large_range(struct op_run *r, uint64_t from, uint64_t bytes)
{
    struct cache_large_range x = {.from = from, .bytes = bytes};
    bool ok = cache_get_large_ref(r->value, &x.of);
    syn_assert(ok);
    cache_put_large_range(r->reply, &x);
}

bool run_on_large(struct op_run *r)
{
    const struct op *o = r->op;
    switch (o->kind) {
    case OP_APPEND:
    case OP_SETRANGE:
        if (o->value.len == 0) {
            resp_int(r->reply, (int64_t)run_length(r));
            return true;
        }
        break;
    case OP_SETBIT:
    case OP_GETBIT:
    case OP_BITCOUNT:
    case OP_BITPOS:
        break;
    case OP_INCRBY:
        resp_error(r->reply, "ERR", "value is not an integer or out of range");
        return true;
    case OP_INCRBYFLOAT:
        resp_error(r->reply, "ERR", "value is not a valid float");
        return true;
    case OP_ENCODING:
        resp_bulk_str(r->reply, "raw");
        return true;
    default:
        return false;
    }
    resp_error(r->reply, "LIMIT",
               "the value has %llu bytes, and beyond %d it can be read and replaced, but not changed or searched in "
               "place: do that in the client",
               (unsigned long long)run_length(r), LIMIT_VALUE_BYTES);
    return true;
}
