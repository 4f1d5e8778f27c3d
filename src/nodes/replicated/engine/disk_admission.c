/* Implements disk_admission.h. */
#include "nodes/replicated/engine/disk_admission.h"

#include "nodes/replicated/engine/draining.h"
#include "nodes/replicated/engine/space_need.h"
#include "nodes/queue_node/machine/queue_budget.h"

static const char *const PUBLISHES[] = {"QUEUE.PUBLISH", "XADD", NULL};
static const char *const OPTIONAL_STORES[] = {"SORT", "GEORADIUS", "GEORADIUSBYMEMBER", NULL};

static bool may_grow(const struct command *cmd)
{
    return (cmd->traits & TRAIT_GROWS || command_is_among(cmd, PUBLISHES)) && !command_moves_element(cmd);
}

bool command_grows_disk(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    bool stores = !command_is_among(cmd, OPTIONAL_STORES);
    for (uint32_t i = 2; i < argc && !stores; i++) {
        stores = slice_ieq(argv[i], "STORE") || slice_ieq(argv[i], "STOREDIST");
    }
    return stores && may_grow(cmd) && command_space_need(x, cmd, argv, argc) == SPACE_CONSUMES;
}

/* Returns a database that the command would enlarge although it is refused, or DATABASES. `draining` has a bit for
 * each database that may use its allowance, and `cleaning` for each that may grow even without one. */
static uint32_t find_refused(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc,
                             uint32_t draining, uint32_t cleaning)
{
    for (struct name_range range = {0}; cmd->flags & CMD_WRITE && command_next_names(cmd, argv, argc, &range);) {
        for (uint32_t i = 0; i < range.n && !range.no_db_prefix; i++) {
            uint32_t db = database_of(argv[range.at + i * range.step]);
            enum tenant_level level = x->env.levels->disk[db];
            bool is_refused = level == LEVEL_SCARCE ? command_is_among(cmd, PUBLISHES) : level != LEVEL_AMPLE;
            if (is_refused && !(cleaning >> db & 1) && (level == LEVEL_EXHAUSTED || !(draining >> db & 1))) {
                return command_grows_disk(x, cmd, argv, argc) ? db : DATABASES;
            }
        }
    }
    return DATABASES;
}

bool disk_refuse(const struct execution *x, uint32_t db, struct buf *out)
{
    budget_put_disk_refusal(out, db, x->env.levels->disk[db]);
    return false;
}

bool disk_admits_command(struct command_context *c)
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
    return !script_may_store(c, script, may_grow);
}

void disk_end_allowances(struct cache_sm *keys, const struct tenant_levels *levels)
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        if (levels->disk[db] != LEVEL_EXHAUSTED) {
            cache_sm_end_allowances(keys, RESOURCE_DISK, db, DRAIN_WORK);
        }
    }
}

bool disk_admits_call(struct command_context *c, slice_t script, uint32_t *cleaning)
{
    struct execution *x = c->run;
    struct unit_state *u = &x->current;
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
        for (uint32_t i = 0; i < c->argc && command_is_among(c->cmd, PUBLISHES); i++) {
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

bool disk_admits_transaction(struct execution *x, struct buf *out)
{
    uint32_t draining = drain_acknowledged_databases(x), db = DATABASES;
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
