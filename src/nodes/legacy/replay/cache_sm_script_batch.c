/* Runs a batch of scripts that one client pipelined (CACHE_MULTI_SCRIPTS), in order and as if each were its own entry.
 *
 * A batch must not occupy the replicas much longer than a single script may. Once it has used the work limit of one
 * script, or its replies are too long, the remaining scripts are skipped. Their replies are empty, and the proposing
 * node sends them again. */
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/legacy/replay/cache_sm_entries.h"

#include "lua/scripts.h"

/* No further script starts once the replies have reached this size. The last reply may exceed it. */
enum { REPLIES_BYTES_MAX = LIMIT_FRAME_BYTES / 2 };

static bool is_named(const struct batch_op *o)
{
    return o->op.len == 1 && o->op.ptr[0] == CACHE_NAMED;
}

bool scripts_op_valid(const struct cache_sm *m, slice_t op)
{
    bool script = op.len > 2 && op.ptr[0] == CACHE_SEVERAL && op.ptr[1] == CACHE_MULTI_SCRIPT;
    return script ? multi_valid(m, reader_of(slice_of(op.ptr + 1, op.len - 1)))
                  : op.len == 1 && op.ptr[0] == CACHE_NAMED;
}

bool scripts_run_batch(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out)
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
        bool has_work = work == 0 || (work < SCRIPT_WORK && !cache_sm_scripts_must_wait(m));
        if (has_work && at - from < REPLIES_BYTES_MAX) {
            m->script_work = SCRIPT_WORK;
            changed |= multi_run(m, reader_of(slice_of(o.op.ptr + 1, o.op.len - 1)), out);
            work += SCRIPT_WORK - m->script_work;
        }
        le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    }
    return changed;
}
