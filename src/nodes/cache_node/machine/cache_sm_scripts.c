/* Scripts that one client sent one behind the other (CACHE_MULTI_SCRIPTS): done in their order, each by itself, as if each were an entry.
 *
 * An entry of them keeps the replicas hardly longer than one script may: once they have had the work of one, or long answers, the rest is not run. Its answers are
 * empty then, and whoever asked sends it again. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/scripts/scripts.h"

enum { ANSWERS_BYTES = LIMIT_FRAME_BYTES / 2 /* a last one comes on top */ };

static bool is_named(const struct batch_op *o)
{
    return o->op.len == 1 && o->op.ptr[0] == CACHE_NAMED;
}

bool scripts_op_valid(const struct cache_sm *m, slice_t op)
{
    bool script = op.len > 2 && op.ptr[0] == CACHE_SEVERAL && op.ptr[1] == CACHE_MULTI_SCRIPT;
    return script ? multi_valid(m, reader_of(slice_of(op.ptr + 1, op.len - 1))) : op.len == 1 && op.ptr[0] == CACHE_NAMED;
}

bool scripts_in_turn(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out)
{
    struct batch_op o;
    bool changed = false;
    size_t from = out->len;
    uint64_t work = 0;
    for (uint32_t i = 0; i < x->n && next_op(&r, &o); i++) {
        if (is_named(&o)) {
            continue;
        }
        buf_put_u32(out, 0);
        size_t at = out->len;
        if (work < SCRIPT_WORK && at - from < ANSWERS_BYTES) {
            m->script_work = SCRIPT_WORK;
            changed |= multi_run(m, reader_of(slice_of(o.op.ptr + 1, o.op.len - 1)), out);
            work += SCRIPT_WORK - m->script_work;
        }
        le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    }
    return changed;
}
