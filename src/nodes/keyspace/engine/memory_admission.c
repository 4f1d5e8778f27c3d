/* Applies CACHE_MEMORY to commands, transactions and scripts (memory_admission.h). Everything here is deterministic. */
#include "nodes/keyspace/engine/memory_admission.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/memory_policy.h"

#include <string.h>

enum {
    /* A provisional bound never leaves room for the largest commands, so they need only this much. */
    PROVISIONAL_ROOM_BYTES = MEMORY_HEADROOM_BYTES / 2,
    /* A script needs room for its arguments and for this much, which covers the overhead of a few keys. */
    SCRIPT_ROOM_BYTES = 256,
    RESERVE_DIVISOR = 4,
};

/* The store makes room by dropping what it can do without, which it may do only in an entry. */
static bool store_has_room(struct execution *x, uint64_t bytes, unsigned flags)
{
    struct cache_sm *store = cache_machine(x->g);
    if (x->entry != NULL) {
        return cache_sm_has_room(store, bytes, flags);
    }
    bool fits = cache_sm_bound(store) == 0 || cache_sm_usage(store).bytes + bytes <= cache_sm_bound(store);
    x->current.needs_log |= !fits;
    return fits;
}

/* Returns true if a unit that has not written may store these bytes. */
static bool has_room(struct execution *x, uint64_t bytes)
{
    struct cache_sm *store = cache_machine(x->g);
    if (store_has_room(x, bytes, 0)) {
        return true;
    }
    bool fits = cache_sm_bound_is_provisional(store) && store_has_room(x, PROVISIONAL_ROOM_BYTES, 0);
    x->current.expects_memory |= !fits && cache_sm_room_is_coming(store, bytes);
    return fits;
}

/* A script that begins with a deletion, or has the flag allow-oom, may grow a full store. The reserve bounds the sum of
 * all such scripts. */
static bool has_reserve(struct execution *x)
{
    struct cache_sm *store = cache_machine(x->g);
    uint64_t bound = cache_sm_bound(store);
    return cache_sm_usage(store).bytes <= bound + bound / RESERVE_DIVISOR + LIMIT_MEMORY_RESERVE_BYTES ||
           has_room(x, 1);
}

static bool refuse(struct command_context *c)
{
    c->run->current.exhausted = EXHAUSTED_MEMORY;
    return command_error(c, "OOM", "command not allowed when used memory > 'maxmemory'.");
}

bool memory_admits_transaction(struct execution *x, uint64_t growth, bool grows_streams)
{
    if (growth > 0) {
        return has_room(x, growth);
    }
    return !(grows_streams || x->current.unit->flags & UNIT_SCRIPTS) || !x->limits->runs_to_end || has_reserve(x);
}

static bool admits_script(struct command_context *c, bool needs_room)
{
    struct execution *x = c->run;
    return x->current.changed || x->current.memory_granted || !x->limits->runs_to_end ||
           (needs_room ? has_room(x, x->current.unit->steps.len + SCRIPT_ROOM_BYTES) : has_reserve(x)) || refuse(c);
}

bool memory_admits_script(struct command_context *c, bool allows_oom)
{
    bool admitted = admits_script(c, !allows_oom);
    c->run->current.memory_granted |= admitted;
    return admitted;
}

static bool needs_memory(const struct command_context *c)
{
    if (c->cmd->subcommands != NULL && strcmp(c->cmd->name, "XGROUP") == 0) {
        return slice_ieq(c->argv[1], "CREATE") || slice_ieq(c->argv[1], "CREATECONSUMER");
    }
    return c->cmd->traits & TRAIT_GROWS;
}

/* As in Redis, a command such as DEL counts as the first write even if it finds nothing to do, and PUBLISH does not. */
bool memory_admits_call(struct command_context *c)
{
    if (strcmp(c->cmd->group, "pubsub") == 0) {
        return true;
    }
    bool grows = needs_memory(c), admitted = admits_script(c, grows);
    c->run->current.memory_granted |= admitted && !grows;
    return admitted;
}

unsigned memory_slack(const struct execution *x)
{
    return x->current.changed && !x->current.reversible && x->g->cluster_version < FEATURE_LONG_COMMANDS ? STORE_SLACK
                                                                                                         : 0;
}

bool memory_may_exceed(struct command_context *c, uint64_t bytes)
{
    const struct unit_state *u = &c->run->current;
    bool allowed = command_limits(c)->runs_to_end && (u->changed || u->memory_granted || has_room(c->run, bytes));
    return allowed ? command_charge(c, bytes * HELD_BYTE_WORK) : refuse(c);
}

bool command_has_room(struct command_context *c, uint64_t bytes)
{
    return store_has_room(c->run, bytes, memory_slack(c->run)) || memory_may_exceed(c, bytes);
}
