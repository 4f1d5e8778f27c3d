/* Implements key operations on large values, whose keys hold only a reference to the parts (see cache_ops.h). Most
 * commands need only the length, or treat the value as a whole. Those that would search or modify its bytes are
 * refused. */
#include "nodes/legacy/replay/ops/cache_op_internal.h"

#include "communication/resp.h"
#include "nodes/legacy/replay/ops/cache_op.h"
#include "utils/assert.h"
#include "utils/limits.h"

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
