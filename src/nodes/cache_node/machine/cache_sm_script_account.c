/* Keeps the group's account of the work that scripts have done (script_budget.h). */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/cache_node/machine/cache_sm_store.h"
#include "utils/bounds.h"

void cache_sm_charge_scripts(struct cache_sm *m, uint64_t work)
{
    m->script_account.spent += work;
}

struct script_account cache_sm_script_account(const struct cache_sm *m)
{
    return m->script_account;
}

bool cache_sm_scripts_must_wait(const struct cache_sm *m)
{
    return bound_reached(bounds_or_default(m->opt.bounds), BOUND_SCRIPT_BUDGET, m->script_account.spent);
}

/* Resets the count of script work, unless the refill is outdated. `refills` is the number of earlier refills that its
 * proposer had seen. Under PBFT every node proposes the same refill, and this check lets only the first take effect. */
void scripts_refill(struct cache_sm *m, uint64_t refills)
{
    if (refills == m->script_account.refills) {
        m->script_account = (struct script_account){.refills = refills + 1};
    }
}

void scripts_account_save(struct cache_sm *m)
{
    if (m->script_account.spent > 0 || m->script_account.refills > 0) {
        size_t at = record_begin(&m->snap_writer.out, REC_SCRIPT_ACCOUNT);
        buf_put_u64(&m->snap_writer.out, m->script_account.spent);
        buf_put_u64(&m->snap_writer.out, m->script_account.refills);
        record_end(&m->snap_writer.out, at);
    }
}

bool scripts_account_restore(struct cache_sm *m, struct reader *r)
{
    m->script_account.spent = reader_u64(r);
    m->script_account.refills = reader_u64(r);
    return reader_done(r);
}
