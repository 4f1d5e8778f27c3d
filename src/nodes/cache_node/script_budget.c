/* Defers entries with scripts while a group's work budget is spent, and proposes the refills (see script_budget.h). */
#include "nodes/cache_node/script_budget.h"

#include "nodes/cache_node/group_cache.h"

enum {
    /* A refill is proposed once 1/REFILL_SHARE of the budget is spent, so that cheap scripts never wait. */
    REFILL_SHARE = 4,
    /* The longest time for which a leader with a backlog of scripts holds a refill back. */
    REFILL_DELAY_MS_MAX = 1000,
};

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

void script_budget_refill(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    struct script_account account = cache_sm_script_account(cache_machine(g));
    if (account.spent <= bound_of(n->opt.bounds, BOUND_SCRIPT_BUDGET) / REFILL_SHARE) {
        q->refill_by_ms = 0;
        return;
    }
    /* Delay the refill while this node has a backlog of scripts in any group, because more scripts would only add to
     * it. */
    q->refill_by_ms = q->refill_by_ms != 0 ? q->refill_by_ms : n->now_ms + REFILL_DELAY_MS_MAX;
    if (!leader_entry_can_propose(n, g, &q->refill) || (n->now_ms < q->refill_by_ms && costly_has_backlog(n))) {
        return;
    }
    struct buf e = {0};
    buf_put_u8(&e, SERVICE_CACHE);
    cache_put_head(&e, CACHE_ENTRY_REFILL, (struct request_id){0}, 0);
    buf_put_u64(&e, account.refills);
    if (leader_entry_propose(n, g, &q->refill, buf_slice(&e))) {
        q->refill_by_ms = 0;
    }
    buf_fini(&e);
}
