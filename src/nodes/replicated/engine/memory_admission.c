/* Applies CACHE_MEMORY to commands, transactions and scripts (memory_admission.h). Everything here is deterministic. */
#include "nodes/replicated/engine/memory_admission.h"

#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/cache_node/machine/memory_policy.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/draining.h"
#include "nodes/replicated/engine/space_need.h"

#include <string.h>

enum {
    /* A provisional bound never leaves room for the largest commands, so they need only this much. */
    PROVISIONAL_ROOM_BYTES = MEMORY_HEADROOM_BYTES / 2,
    /* A script needs room for its arguments and for this much, which covers the overhead of a few keys. */
    SCRIPT_ROOM_BYTES = 256,
};

/* The store makes room by dropping what it can do without, which it may do only in an entry. */
static bool store_has_room(struct execution *x, uint32_t database, uint64_t bytes, unsigned flags)
{
    if (in_entry(x)) {
        struct cache_sm *store = writer_of(x)->keys;
        bool has_room = cache_sm_has_room(store, database, bytes, flags);
        if (has_room && bytes > 0) {
            cache_sm_end_allowances(store, RESOURCE_KEYS, database, DRAIN_NONE);
        }
        return has_room;
    }
    bool fits = cache_sm_fits(x->env.keys, database, bytes);
    x->current.needs_log |= !fits;
    return fits;
}

/* Returns true if a unit that has not written may store these bytes. */
static bool has_room(struct execution *x, uint32_t database, uint64_t bytes)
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

/* A script that begins with a deletion, or has the flag allow-oom, may grow a full store. The reserve bounds the sum of
 * all such scripts. */
static bool has_reserve(struct execution *x, uint32_t database)
{
    bool has_reserve = cache_sm_has_script_reserve(x->env.keys, database);
    if (has_reserve && in_entry(x)) { /* What scripts add must not use up the later allowances. */
        cache_sm_end_allowances(writer_of(x)->keys, RESOURCE_KEYS, database, DRAIN_WORK);
    }
    return has_reserve || has_room(x, database, 1);
}

/* A quota can be lowered by more than the reserve for scripts. The allowances then take its place. */
static bool has_script_allowance(struct execution *x, uint32_t database, enum drain_class class)
{
    return !x->current.expects_memory && cache_sm_group_has_script_reserve(x->env.keys) &&
           drain_admits(x, RESOURCE_KEYS, database, class != DRAIN_NONE ? class : DRAIN_WORK, 0);
}

/* A unit that will run again has not been refused yet. */
static void note_refusal(struct execution *x, uint32_t database, uint64_t bytes)
{
    x->current.full_database = (uint8_t)database;
    if (in_entry(x) && !unit_awaits_memory(&x->current)) {
        report_memory_refused(x, database, bytes);
    }
}

static bool refuse(struct command_context *c, uint32_t database, uint64_t bytes)
{
    c->run->current.exhausted = EXHAUSTED_MEMORY;
    note_refusal(c->run, database, bytes);
    command_error(c, "OOM", "command not allowed when used memory > 'maxmemory'.");
    if (c->run->env.version >= FEATURE_TENANTS) {
        tenant_put_refusal(c->reply, database, RESOURCE_KEYS);
    }
    return false;
}

/* Admits a consumer's transaction, or else its command `c`, to a full database. */
static bool admits_draining(struct execution *x, const struct command_context *c, uint32_t database, uint64_t bytes)
{
    if (!in_entry(x) || x->current.expects_memory || x->env.version < FEATURE_TENANTS) {
        return false;
    }
    enum drain_class class = DRAIN_NONE;
    if (c == NULL || x->current.unit->flags & UNIT_TRANSACTION) {
        class = drain_acknowledged_databases(x) >> database & 1 ? DRAIN_WORK : drain_class_of_transaction(x);
    } else if (!c->in_script) {
        class = drain_class_of_command(c->cmd, c->argv, c->argc);
    }
    bool admitted = drain_admits(x, RESOURCE_KEYS, database, class, bytes);
    x->current.memory_granted |= admitted;
    return admitted;
}

bool memory_admits_transaction(struct execution *x, struct transaction_growth growth)
{
    uint32_t databases = growth.databases | growth.others;
    if (x->env.version < FEATURE_TENANTS) { /* All databases have the same limit, so database 0 stands for them. */
        databases = databases != 0 || x->current.unit->flags & UNIT_SCRIPTS;
        growth.databases = growth.databases != 0;
    }
    x->current.admitted_databases = (uint16_t)databases;
    for (; databases != 0; databases &= databases - 1) {
        uint32_t database = (uint32_t)__builtin_ctz(databases);
        bool admitted = growth.databases >> database & 1
                            ? has_room(x, database, growth.bytes) || admits_draining(x, NULL, database, growth.bytes)
                            : !x->env.limits->runs_to_end || has_reserve(x, database) ||
                                  has_script_allowance(x, database, DRAIN_WORK);
        if (!admitted) {
            note_refusal(x, database, growth.bytes);
            return false;
        }
    }
    return true;
}

/* Returns true if a script, judging by its text and by its first write if it has begun, only renews or deletes. */
static bool adds_nothing(const struct command_context *c, slice_t script)
{
    enum space_need need = command_space_need(c->run, c->cmd, c->argv, c->argc);
    bool may_begin = !c->in_script || need == SPACE_RENEWS || (need == SPACE_FREES && !(c->cmd->traits & TRAIT_GROWS));
    return c->run->env.version >= FEATURE_TENANTS && may_begin && !script_may_store(c, script, command_may_grow_keys);
}

/* `c` is the first write of the script with this text, or the command that runs it. */
static bool admits_script(struct command_context *c, slice_t script, bool needs_room)
{
    struct execution *x = c->run;
    if (x->current.changed || x->current.memory_granted || !x->env.limits->runs_to_end) {
        return true;
    }
    uint32_t database = memory_charged_database(c->cmd, c->argv, c->argc, c->db);
    uint64_t bytes = x->current.unit->steps.len + SCRIPT_ROOM_BYTES;
    bool admitted = needs_room ? has_room(x, database, bytes) : has_reserve(x, database);
    if (!admitted && !x->current.expects_memory) {
        enum drain_class class = c->in_script ? drain_class_of_script(c, script) : DRAIN_NONE;
        admitted = needs_room
                       ? class != DRAIN_NONE && (has_reserve(x, database) || has_script_allowance(x, database, class))
                       : has_script_allowance(x, database, class);
        if (!admitted && (c->in_script || !needs_room) && adds_nothing(c, script)) {
            x->current.must_not_store = true;
            return true; /* It is not admitted to the database, so may_finish() refuses any growth. */
        }
        x->current.memory_granted = admitted;
    }
    x->current.admitted_databases |= (uint16_t)(admitted << database);
    return admitted || refuse(c, database, bytes);
}

bool memory_admits_script(struct command_context *c, slice_t script, bool allows_oom)
{
    bool admitted = admits_script(c, script, !allows_oom);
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
bool memory_admits_call(struct command_context *c, slice_t script)
{
    if (strcmp(c->cmd->group, "pubsub") == 0) {
        return true;
    }
    /* A new value that needs no room is refused too, because a later refusal would leave the script half done. */
    if (c->run->current.must_not_store && c->cmd->traits & TRAIT_GROWS &&
        command_space_need(c->run, c->cmd, c->argv, c->argc) != SPACE_RENEWS) {
        return refuse(c, memory_charged_database(c->cmd, c->argv, c->argc, c->db), SCRIPT_ROOM_BYTES);
    }
    bool grows = needs_memory(c), admitted = admits_script(c, script, grows);
    c->run->current.memory_granted |= admitted && !grows;
    return admitted;
}

unsigned memory_slack(const struct execution *x)
{
    return x->current.changed && !x->current.reversible && x->env.version < FEATURE_LONG_COMMANDS ? STORE_SLACK : 0;
}

/* Returns true if a unit that has been admitted may go on in this database. Its admission to a small database must not
 * let it grow a full one without bound. */
static bool may_finish(struct command_context *c, uint32_t database)
{
    struct execution *x = c->run;
    bool allowed = x->env.version < FEATURE_TENANTS || !c->nested || x->current.admitted_databases >> database & 1 ||
                   cache_sm_has_script_reserve(x->env.keys, database);
    x->current.admitted_databases |= (uint16_t)(allowed << database);
    return allowed;
}

bool memory_may_exceed(struct command_context *c, uint32_t database, uint64_t bytes)
{
    const struct unit_state *u = &c->run->current;
    bool allowed = command_limits(c)->runs_to_end &&
                   (u->changed || u->memory_granted
                        ? may_finish(c, database)
                        : has_room(c->run, database, bytes) || admits_draining(c->run, c, database, bytes));
    return allowed ? command_charge(c, bytes * HELD_BYTE_WORK) : refuse(c, database, bytes);
}

bool command_has_room(struct command_context *c, slice_t name, uint64_t bytes)
{
    uint32_t database = database_of(name);
    return store_has_room(c->run, database, bytes, memory_slack(c->run)) || memory_may_exceed(c, database, bytes);
}

bool command_may_take_over(struct command_context *c, slice_t name, uint64_t bytes)
{
    if (!c->nested && c->run->env.levels->disk[database_of(name)] >= LEVEL_FULL) {
        return disk_refuse(c->run, database_of(name), c->reply);
    }
    return c->run->env.version < FEATURE_TENANTS ||
           command_has_room(c, name, cache_sm_quota_admits(c->run->env.keys, database_of(name), bytes) ? 1 : bytes);
}
