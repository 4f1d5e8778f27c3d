/* Defers cache entries with scripts while their group's work budget is spent (cache_node/script_budget.h). */
#include "nodes/cache_node/script_budget.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/cache_entries.h"
#include "nodes/legacy/old_peers.h"

static bool has_script(slice_t op)
{
    struct reader r = reader_of(op);
    if (reader_u8(&r) != CACHE_ENTRY_ATOMIC) {
        return false;
    }
    reader_u64(&r), reader_u64(&r), reader_u64(&r); /* skips the fields that identify the request */
    uint8_t kind = reader_u8(&r);
    reader_u64(&r); /* the wall time */
    for (uint32_t left = kind == CACHE_MULTI_TXN ? reader_u32(&r) : 0; left > 0 && r.ok; left--) {
        reader_bytes(&r);
        slice_t command = reader_bytes(&r);
        if (command.len > 1 && command.ptr[0] == CACHE_SEVERAL && command.ptr[1] == CACHE_MULTI_SCRIPT) {
            return true;
        }
    }
    return kind == CACHE_MULTI_SCRIPT || kind == CACHE_MULTI_SCRIPTS;
}

bool script_budget_defers(const struct node_group *g, slice_t op)
{
    return has_script(op) && cache_sm_scripts_must_wait(cache_machine(g));
}

bool script_budget_is_costly(const struct node_group *g, slice_t op)
{
    return has_script(op) && !cache_sm_scripts_must_wait(cache_machine(g));
}

void script_budget_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    if (!script_budget_defers(g, e->op)) {
        cache_apply(n, g, e);
        return;
    }
    struct reader r = reader_of(e->op);
    reader_u8(&r);
    struct request_id req = {.origin = reader_u64(&r)};
    req.seq = reader_u64(&r);
    if (cache_sm_knows(cache_machine(g), req)) {
        cache_apply(n, g, e); /* a duplicate: the script does not run, its reply is resent */
        return;
    }
    cache_dropped(n, g, e->index, e->op);
    group_send_deferred(n, g, e, req);
}
