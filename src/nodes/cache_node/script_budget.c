/* Proposes the refills of a group's work budget for scripts (see script_budget.h). */
#include "nodes/cache_node/script_budget.h"

#include "nodes/cache_node/group_cache.h"

enum {
    /* A refill is proposed once 1/REFILL_SHARE of the budget is spent, so that cheap scripts never wait. */
    REFILL_SHARE = 4,
    /* The longest time for which a leader with a backlog of scripts holds a refill back. */
    REFILL_DELAY_MS_MAX = 1000,
};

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
    if (cache_propose_number(q, &q->refill, CACHE_ENTRY_REFILL, account.refills)) {
        q->refill_by_ms = 0;
    }
}
