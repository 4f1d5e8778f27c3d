/* cache_op_run and cache_op_valid for the tests of memory; see fake_ops.h. */
#include "fake_ops.h"

#include "communication/resp.h"
#include "nodes/legacy/replay/ops/cache_op.h"

void fake_op(struct buf *out, enum fake_kind kind, uint64_t number, slice_t bytes)
{
    buf_put_u8(out, (uint8_t)kind);
    buf_put_u64(out, number);
    buf_append_slice(out, bytes);
}

bool cache_op_valid(slice_t op)
{
    return op.len >= 9 && op.ptr[0] > 0 && op.ptr[0] < FAKE_MAX;
}

static void put(struct cache_change *out, slice_t a, slice_t b, uint64_t expire_ms)
{
    out->kind = CACHE_PUT;
    buf_append_slice(&out->value, a);
    buf_append_slice(&out->value, b);
    out->expire_ms = expire_ms;
}

void cache_op_run(slice_t op, const struct cache_item *in, struct cache_clock clock, struct cache_change *out, struct buf *reply)
{
    struct reader r = reader_of(op);
    uint8_t kind = reader_u8(&r);
    uint64_t number = reader_u64(&r);
    slice_t bytes = reader_take(&r, reader_left(&r));
    bool lives = in->exists && !(in->expire_ms != 0 && in->expire_ms <= clock.now_ms);
    buf_clear(&out->value);
    out->kind = CACHE_KEEP;
    out->guarded = false;
    switch ((enum fake_kind)kind) {
    case FAKE_GET:
        if (lives) {
            resp_bulk(reply, in->value);
        } else {
            resp_null(reply);
        }
        return;
    case FAKE_SET: put(out, bytes, SLICE_NONE, number); break;
    case FAKE_APPEND: put(out, lives ? in->value : SLICE_NONE, bytes, lives ? in->expire_ms : 0); break;
    case FAKE_DEL: out->kind = lives ? CACHE_DELETE : CACHE_KEEP; break;
    case FAKE_EXPIRE:
        out->kind = lives ? CACHE_EXPIRE : CACHE_KEEP;
        out->expire_ms = number;
        break;
    case FAKE_FENCED:
        if (number < in->token) {
            resp_error(reply, "FENCED", "a newer token was seen");
            return;
        }
        put(out, bytes, SLICE_NONE, 0);
        out->guarded = true;
        out->guard = SLICE_LIT("lock");
        out->token = number;
        break;
    case FAKE_MAX: break;
    }
    resp_int(reply, out->kind != CACHE_KEEP);
}

bool cache_op_ends_fill(slice_t op)
{
    return op.ptr[0] != FAKE_GET && op.ptr[0] != FAKE_EXPIRE;
}

slice_t cache_op_fence_resource(slice_t op)
{
    (void)op;
    return SLICE_NONE;
}

bool cache_op_is_fenced(slice_t op, const struct cache_item *in)
{
    (void)op, (void)in;
    return false;
}

size_t cache_op_growth(slice_t op)
{
    return op.ptr[0] == FAKE_GET || op.ptr[0] == FAKE_DEL ? 0 : op.len;
}

size_t cache_op_shows(slice_t op, size_t value)
{
    return op.ptr[0] == FAKE_GET ? value : 0;
}

bool cache_op_large(slice_t op, slice_t *value)
{
    (void)op;
    *value = SLICE_NONE;
    return false;
}

size_t cache_op_leaves(slice_t op, size_t value)
{
    return value + cache_op_growth(op);
}

size_t cache_op_passes(slice_t op, size_t value)
{
    (void)op, (void)value;
    return 0;
}

size_t cache_value_length(slice_t value)
{
    return value.len;
}

/* Scripts are tested with the real ones (test_cache_script.c). */
bool cache_op_encode(const slice_t *argv, uint32_t argc, struct buf *op, enum cache_access *access, struct buf *error)
{
    (void)argv, (void)argc, (void)op, (void)access;
    resp_error(error, "ERR", "there are no words here");
    return false;
}

bool cache_op_is_object(slice_t name) { return name.len == 0; }
bool cache_op_knows(slice_t name) { return name.len == 0; }
bool cache_op_refuses_other(slice_t op) { return op.len == 0; }
bool cache_op_heeds_other(slice_t op) { return op.len == 0; }
bool cache_op_is_any_key(slice_t op) { return op.len == 0; }
void cache_op_on_other(slice_t op, const char *type, struct buf *reply) { (void)op, (void)type, (void)reply; }
