/* Counts the commands on several keys that resharding would affect (doors/stats/slot_span.h). */
#include "nodes/doors/stats/cross_slot_count.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/routing/route_internal.h"

void route_count_slots(struct call *c, const struct engine_call *e, enum metric_cross_slot kind)
{
    struct slot_span own = {0}, *span = c->transaction != NULL ? &c->transaction->slots : &own;
    /* A script is counted where it runs, because only there are its undeclared keys known. XREAD and
     * XREADGROUP work across groups. */
    if (c->again || e->cmd->traits & TRAIT_RUNS_SCRIPT || e->cmd->names[0].first_half) {
        return;
    }
    slot_span_add_command(span, e->cmd, e->argv, e->argc, e->db);
    if (e->extra_key != NULL) {
        slot_span_add(span, *e->extra_key, false);
    }
    cross_slot_count(c->n, kind, own.several);
}
