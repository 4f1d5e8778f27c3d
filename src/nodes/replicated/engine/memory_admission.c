/* Implements memory_admission.h. */
#include "nodes/replicated/engine/memory_admission.h"

#include "nodes/cache_node/machine/cache_sm_overdraft.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/cache_node/machine/memory_policy.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/request_memory.h"

#include <string.h>

/* A provisional bound never leaves room for the largest commands, so they need only this much. */
enum { PROVISIONAL_ROOM_BYTES = MEMORY_HEADROOM_BYTES / 2 };

/* The store makes room by dropping what it can do without, which it may do only in an entry. */
static bool store_has_room(struct execution *x, uint32_t database, uint64_t bytes, unsigned flags)
{
    if (in_entry(x)) {
        struct cache_sm *store = writer_of(x)->keys;
        bool has_room = cache_sm_has_room(store, database, bytes, flags);
        if (has_room && bytes > 0 && x->env.version < FEATURE_OVERDRAFT) {
            allowances_note_room(store, database);
        }
        return has_room;
    }
    bool fits = cache_sm_fits(x->env.keys, database, bytes);
    x->current.needs_log |= !fits;
    return fits;
}

bool memory_has_room(struct execution *x, uint32_t database, uint64_t bytes)
{
    const struct cache_sm *store = x->env.keys;
    if (store_has_room(x, database, bytes, 0)) {
        return true;
    }
    bool fits = cache_sm_bound_is_provisional(store) && cache_sm_quota_admits(store, database, bytes) &&
                store_has_room(x, database, PROVISIONAL_ROOM_BYTES, 0);
    x->current.expects_memory |= !fits && cache_sm_room_is_coming(store, database, bytes);
    return fits;
}

void memory_note_refusal(struct execution *x, uint32_t database, uint64_t bytes)
{
    x->current.full_database = (uint8_t)database;
    x->current.is_oversized =
        x->env.version >= FEATURE_OVERSIZED_WRITES && cache_sm_exceeds_whole_limit(x->env.keys, database, bytes);
    if (in_entry(x) && !unit_awaits_memory(&x->current)) {
        report_memory_refused(x, database, bytes);
    }
}

bool memory_refuse(struct command_context *c, uint32_t database, uint64_t bytes)
{
    c->run->current.exhausted = EXHAUSTED_MEMORY;
    memory_note_refusal(c->run, database, bytes);
    command_error(c, "OOM", "command not allowed when used memory > 'maxmemory'.");
    if (c->run->env.version >= FEATURE_TENANTS) {
        tenant_put_refusal(c->reply, database, RESOURCE_KEYS);
    }
    if (c->run->current.is_oversized) {
        tenant_put_oversize(c->reply, false);
    }
    return false;
}

bool command_needs_memory(const struct command_context *c)
{
    if (c->cmd->subcommands != NULL && strcmp(c->cmd->name, "XGROUP") == 0) {
        return slice_ieq(c->argv[1], "CREATE") || slice_ieq(c->argv[1], "CREATECONSUMER");
    }
    return c->cmd->traits & TRAIT_GROWS;
}

unsigned memory_slack(const struct execution *x)
{
    return x->current.changed && !x->current.reversible && x->env.version < FEATURE_LONG_COMMANDS ? STORE_SLACK : 0;
}

bool memory_may_exceed(struct command_context *c, uint32_t database, uint64_t bytes)
{
    if (!admission_rule_of(c->run->env.version)->memory_may_exceed(c, database, bytes)) {
        return memory_refuse(c, database, bytes);
    }
    return command_charge(c, bytes * HELD_BYTE_WORK) &&
           command_may_borrow(c, cache_sm_overshoot(c->run->env.keys, database, bytes));
}

bool command_has_room(struct command_context *c, slice_t name, uint64_t bytes)
{
    uint32_t database = database_of(name);
    return (store_has_room(c->run, database, bytes, memory_slack(c->run)) || memory_may_exceed(c, database, bytes)) &&
           disk_has_room(c, name, bytes);
}

bool command_may_take_over(struct command_context *c, slice_t name, uint64_t bytes)
{
    if (!c->nested && c->run->env.levels->disk[database_of(name)] >= LEVEL_FULL) {
        return disk_refuse(c->run, database_of(name), c->reply);
    }
    return c->run->env.version < FEATURE_TENANTS ||
           command_has_room(c, name, cache_sm_quota_admits(c->run->env.keys, database_of(name), bytes) ? 1 : bytes);
}
