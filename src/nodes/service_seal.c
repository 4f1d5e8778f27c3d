/* Decides what the services may still do while the cluster is sealed (docs/internals/switch.md). service_calls.h has
 * the contracts.
 *
 * This file lists what may proceed, so an operation that is added elsewhere is refused. */
#include "nodes/cache_node/group_cache.h"
#include "nodes/doors/server/cmd_switch.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/keyspace/blocking/wait_request.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_switch.h"
#include "nodes/service_calls.h"

/* Returns true for a step that reads the replicated settings or copies them between groups, and for a report that ends
 * the handover of a popped element. Renewals would let a stalled client hold up the switch. A change of the settings
 * would not reach the standby. */
static bool step_passes(const struct step *s)
{
    if (s->kind == STEP_COMMAND && slice_eq(s->few[0], SLICE_LIT(CEILING_RULES_NAME))) {
        return s->argc == 2 && s->few[1].len > 0 && (s->few[1].ptr[0] == RULES_READ || s->few[1].ptr[0] == RULES_COPY);
    }
    if (s->kind == STEP_COMMAND) {
        return slice_eq(s->few[0], SLICE_LIT("EVICTION.COPY"));
    }
    return s->kind == STEP_HANDOVER && s->bytes.len > 0 &&
           (s->bytes.ptr[0] == HANDOVER_CONFIRM || s->bytes.ptr[0] == HANDOVER_RETURN ||
            s->bytes.ptr[0] == HANDOVER_EXPIRE);
}

static bool batch_passes(const struct node_group *g, slice_t payload)
{
    struct received_batch in;
    if (!batch_receive(engine_machine(g), g->cluster_version, batch_operation(payload), &in) ||
        in.b.flags & (BATCH_PART | BATCH_UPLOADED | BATCH_POPS)) {
        return false;
    }
    bool passes = true;
    struct reader units = reader_of(in.b.units);
    for (struct unit u; passes && batch_next_unit(&units, &u);) {
        struct reader steps = reader_of(u.steps);
        for (struct step s; passes && step_next(&steps, &s);) {
            passes = step_passes(&s);
        }
    }
    return passes;
}

bool services_pass_seal(const struct node_group *g, bool is_read, slice_t payload)
{
    if (payload.len < 2) {
        return false;
    }
    uint8_t kind = payload.ptr[1];
    switch (payload.ptr[0]) {
    case SERVICE_META:
    case SERVICE_ADMIN:
    case SERVICE_CLAIM_CANCEL:
        return true;
    case SERVICE_ACCESS:
        return is_read;
    case SERVICE_CACHE:
        return is_read ? kind == CACHE_QUERY_VOUCH
                       : kind == CACHE_ENTRY_FLUSH || kind == CACHE_ENTRY_FENCE || kind == CACHE_ENTRY_UNHOLD;
    case SERVICE_ENGINE:
        return is_wait_or_end_request(payload) ? is_read : batch_passes(g, payload);
    default:
        return false;
    }
}

void services_seal_changed(struct node *n, struct node_group *g, const struct applied_op *e)
{
    lock_sm_refuse_waiters(lock_machine(g), e->index, e->term, e->time_ms, SEALED_REPLY, locks_out(n));
    locks_restart_ttls(n, g); /* Nobody can renew until the group reopens. */
    if (group_cache(g)->home != NULL) {
        home_suspend_leases(group_cache(g)->home, g->switch_state.phase != SWITCH_NONE);
    }
}

bool services_are_drained(const struct node *n, const struct node_group *g)
{
    const struct home *home = group_cache(g)->home;
    return home != NULL && home_leases_have_expired(home, n->now_ms) && list_empty(&engine_machine(g)->handovers.all);
}

bool services_stop_serving(struct node *n)
{
    seal_end_waits(n);
    cacher_end_leases(cache_here(n)->cacher);
    return cacher_flush_all(cache_here(n)->cacher);
}
