/* Admits writes to a full database as cluster versions 8 to 11 did. Version 11 recognises the writes of job libraries
 * (draining.h), and gives them allowances. Its logs must replay, so nothing may be added here. */
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/legacy/replay/allowances/draining.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/memory_admission.h"
#include "nodes/replicated/engine/space_need.h"

/* --- Memory */

/* A script that begins with a deletion, or has the flag allow-oom, may grow a full store. The reserve bounds the sum of
 * all such scripts. */
static bool has_reserve(struct execution *x, uint32_t database)
{
    bool has_reserve = cache_sm_has_script_reserve(x->env.keys, database);
    if (has_reserve && in_entry(x)) { /* What scripts add must not use up the later allowances. */
        cache_sm_end_allowances(writer_of(x)->keys, RESOURCE_KEYS, database, DRAIN_WORK);
    }
    return has_reserve || memory_has_room(x, database, 1);
}

/* A quota can be lowered by more than the reserve for scripts. The allowances then take its place. */
static bool has_script_allowance(struct execution *x, uint32_t database, enum drain_class class)
{
    return !x->current.expects_memory && cache_sm_group_has_script_reserve(x->env.keys) &&
           drain_admits(x, RESOURCE_KEYS, database, class != DRAIN_NONE ? class : DRAIN_WORK, 0);
}

/* Admits a consumer's transaction, or else its command `c`, to a full database. */
static bool admits_draining(struct execution *x, const struct command_context *c, uint32_t database, uint64_t bytes)
{
    if (!in_entry(x) || x->current.expects_memory || x->env.version < FEATURE_TENANTS) {
        return false;
    }
    enum drain_class class = DRAIN_NONE;
    if (c == NULL || x->current.unit->flags & UNIT_TRANSACTION) {
        class = unit_acknowledged_databases(x) >> database & 1 ? DRAIN_WORK : drain_class_of_transaction(x);
    } else if (!c->in_script) {
        class = drain_class_of_command(c->cmd, c->argv, c->argc);
    }
    bool admitted = drain_admits(x, RESOURCE_KEYS, database, class, bytes);
    x->current.memory_granted |= admitted;
    return admitted;
}

static bool admits_transaction(struct execution *x, struct transaction_growth growth)
{
    uint32_t databases = growth.databases | growth.others;
    if (x->env.version < FEATURE_TENANTS) { /* All databases have the same limit, so database 0 stands for them. */
        databases = databases != 0 || x->current.unit->flags & UNIT_SCRIPTS;
        growth.databases = growth.databases != 0;
    }
    x->current.admitted_databases = (uint16_t)databases;
    for (; databases != 0; databases &= databases - 1) {
        uint32_t database = (uint32_t)__builtin_ctz(databases);
        bool admitted = growth.databases >> database & 1 ? memory_has_room(x, database, growth.bytes) ||
                                                               admits_draining(x, NULL, database, growth.bytes)
                                                         : !x->env.limits->runs_to_end || has_reserve(x, database) ||
                                                               has_script_allowance(x, database, DRAIN_WORK);
        if (!admitted) {
            memory_note_refusal(x, database, growth.bytes);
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
    bool admitted = needs_room ? memory_has_room(x, database, bytes) : has_reserve(x, database);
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
    return admitted || memory_refuse(c, database, bytes);
}

static bool admits_flagged_script(struct command_context *c, slice_t script, bool allows_oom)
{
    bool admitted = admits_script(c, script, !allows_oom);
    c->run->current.memory_granted |= admitted;
    return admitted;
}

/* As in Redis, a command such as DEL counts as the first write even if it finds nothing to do, and PUBLISH does not. */
static bool admits_call(struct command_context *c, slice_t script)
{
    if (strcmp(c->cmd->group, "pubsub") == 0) {
        return true;
    }
    /* A new value that needs no room is refused too, because a later refusal would leave the script half done. */
    if (c->run->current.must_not_store && c->cmd->traits & TRAIT_GROWS &&
        command_space_need(c->run, c->cmd, c->argv, c->argc) != SPACE_RENEWS) {
        return memory_refuse(c, memory_charged_database(c->cmd, c->argv, c->argc, c->db), SCRIPT_ROOM_BYTES);
    }
    bool grows = command_needs_memory(c), admitted = admits_script(c, script, grows);
    c->run->current.memory_granted |= admitted && !grows;
    return admitted;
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

static bool may_exceed(struct command_context *c, uint32_t database, uint64_t bytes)
{
    const struct unit_state *u = &c->run->current;
    return command_limits(c)->runs_to_end &&
           (u->changed || u->memory_granted
                ? may_finish(c, database)
                : memory_has_room(c->run, database, bytes) || admits_draining(c->run, c, database, bytes));
}

void allowances_note_room(struct cache_sm *keys, uint32_t database)
{
    cache_sm_end_allowances(keys, RESOURCE_KEYS, database, DRAIN_NONE);
}

/* --- The disk */

static bool may_grow_disk(const struct command *cmd)
{
    return command_may_grow_disk(cmd) && !command_moves_element(cmd);
}

/* Returns a database that the command would enlarge although it is refused, or DATABASES. `draining` has a bit for
 * each database that may use its allowance, and `cleaning` for each that may grow even without one. */
static uint32_t find_refused(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc,
                             uint32_t draining, uint32_t cleaning)
{
    uint32_t exempt = cleaning | (draining & disk_databases_below(x, LEVEL_EXHAUSTED));
    return command_moves_element(cmd) ? DATABASES : disk_find_refused(x, cmd, argv, argc, exempt);
}

static bool admits_command_to_disk(struct command_context *c)
{
    uint32_t db = find_refused(c->run, c->cmd, c->argv, c->argc, 0, 0);
    return db == DATABASES ||
           drain_admits(c->run, RESOURCE_DISK, db, drain_class_of_command(c->cmd, c->argv, c->argc), 0) ||
           disk_refuse(c->run, db, c->reply);
}

/* Decides on a script's first write to an exhausted database. One that would be refused halfway must not begin. */
static bool may_begin_exhausted(const struct command_context *c, slice_t script, uint32_t db, uint32_t *cleaning)
{
    struct execution *x = c->run;
    if (x->current.disk_refused != 0) {
        return false;
    }
    if (drain_admits(x, RESOURCE_DISK, db, drain_class_of_script(c, script), 0)) {
        *cleaning = 1u << db;
        return true;
    }
    return !script_may_store(c, script, may_grow_disk);
}

static bool admits_call_to_disk(struct command_context *c, slice_t script)
{
    struct execution *x = c->run;
    struct unit_state *u = &x->current;
    uint32_t *cleaning = &u->cleaning;
    if (!(c->cmd->flags & CMD_WRITE) || strcmp(c->cmd->group, "pubsub") == 0) {
        return true;
    }
    bool has_begun = u->disk_granted || u->changed;
    uint32_t draining = has_begun || drain_class_of_script(c, script) != DRAIN_NONE ? UINT32_MAX : 0;
    uint32_t named = c->argc > 1 && c->db == 0 ? database_of(c->argv[1]) : c->db;
    bool may_run =
        has_begun || x->env.levels->disk[named] != LEVEL_EXHAUSTED || may_begin_exhausted(c, script, named, cleaning);
    uint32_t db = may_run ? find_refused(x, c->cmd, c->argv, c->argc, draining, *cleaning) : named;
    if (*cleaning >> named & 1 && in_entry(x)) {
        uint64_t message_bytes = 0;
        for (uint32_t i = 0; i < c->argc && command_publishes(c->cmd); i++) {
            message_bytes += c->argv[i].len;
        }
        cache_sm_deduct_messages(writer_of(x)->keys, named, message_bytes);
    }
    if (db == DATABASES) {
        u->disk_granted = true;
        return true;
    }
    u->exhausted = EXHAUSTED_MEMORY;
    u->disk_refused = (uint8_t)(db + 1);
    return disk_refuse(x, db, c->reply);
}

static bool admits_transaction_to_disk(struct execution *x, struct buf *out)
{
    uint32_t draining = unit_acknowledged_databases(x), db = DATABASES;
    enum drain_class class = drain_class_of_transaction(x);
    struct reader steps = reader_of(x->current.unit->steps);
    for (struct step s; db == DATABASES && step_next(&steps, &s);) {
        const struct command *cmd = s.kind == STEP_COMMAND ? execution_find_command(x, s.few[0]) : NULL;
        if (cmd != NULL && cmd->traits & TRAIT_RUNS_SCRIPT && cmd->flags & CMD_WRITE) {
            db = x->env.levels->disk[s.db] == LEVEL_EXHAUSTED ? s.db : DATABASES;
        } else if (cmd != NULL) {
            struct step_arguments args;
            step_arguments_init(&args, &s);
            db = find_refused(x, cmd, args.argv, s.argc, draining, 0);
            db = db != DATABASES && drain_admits(x, RESOURCE_DISK, db, class, 0) ? DATABASES : db;
            step_arguments_fini(&args);
        }
    }
    x->current.disk_granted = draining != 0;
    return db == DATABASES || disk_refuse(x, db, out);
}

void allowances_follow_levels(struct cache_sm *keys, const struct tenant_levels *levels)
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        if (levels->disk[db] != LEVEL_EXHAUSTED) {
            cache_sm_end_allowances(keys, RESOURCE_DISK, db, DRAIN_WORK);
        }
    }
}

/* --- The rule */

const struct admission_rule ALLOWANCE_RULE = {.memory_admits_transaction = admits_transaction,
                                              .memory_admits_script = admits_flagged_script,
                                              .memory_admits_call = admits_call,
                                              .memory_may_exceed = may_exceed,
                                              .disk_admits_command = admits_command_to_disk,
                                              .disk_admits_call = admits_call_to_disk,
                                              .disk_admits_transaction = admits_transaction_to_disk};
