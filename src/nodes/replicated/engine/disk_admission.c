/* Implements disk_admission.h. */
#include "nodes/replicated/engine/disk_admission.h"

#include "nodes/replicated/engine/space_need.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/compare.h"

static const char *const OPTIONAL_STORES[] = {"SORT", "GEORADIUS", "GEORADIUSBYMEMBER", NULL};

bool command_publishes(const struct command *cmd)
{
    static const char *const PUBLISHES[] = {"QUEUE.PUBLISH", "XADD", NULL};
    return command_is_among(cmd, PUBLISHES);
}

bool command_may_grow_disk(const struct command *cmd)
{
    return cmd->traits & TRAIT_GROWS || command_publishes(cmd);
}

bool command_grows_disk(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    bool stores = !command_is_among(cmd, OPTIONAL_STORES);
    for (uint32_t i = 2; i < argc && !stores; i++) {
        stores = slice_ieq(argv[i], "STORE") || slice_ieq(argv[i], "STOREDIST");
    }
    return stores && command_may_grow_disk(cmd) && command_space_need(x, cmd, argv, argc) == SPACE_CONSUMES;
}

uint32_t disk_databases_below(const struct execution *x, enum tenant_level level)
{
    uint32_t databases = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        databases |= (uint32_t)(x->env.levels->disk[db] < level) << db;
    }
    return databases;
}

uint32_t disk_find_refused(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc,
                           uint32_t exempt)
{
    for (struct name_range range = {0}; cmd->flags & CMD_WRITE && command_next_names(cmd, argv, argc, &range);) {
        for (uint32_t i = 0; i < range.n && !range.no_db_prefix; i++) {
            uint32_t db = database_of(argv[range.at + i * range.step]);
            enum tenant_level level = x->env.levels->disk[db];
            bool is_refused = level == LEVEL_SCARCE ? command_publishes(cmd) : level != LEVEL_AMPLE;
            if (is_refused && !(exempt >> db & 1)) {
                return command_grows_disk(x, cmd, argv, argc) ? db : DATABASES;
            }
        }
    }
    return DATABASES;
}

bool disk_refuse(const struct execution *x, uint32_t db, struct buf *out)
{
    budget_put_disk_refusal(out, db, x->env.levels->disk[db]);
    if (x->current.is_oversized) {
        tenant_put_oversize(out, false);
    }
    return false;
}

/* --- The growth limit */

bool disk_pauses_growth(const struct execution *x)
{
    return in_entry(x) && growth_is_paused(writer_of(x)->growth, *writer_of(x)->built_bytes);
}

uint64_t disk_begin_unit(const struct execution *x)
{
    return in_entry(x) && writer_of(x)->growth.unit_bytes != 0 ? cache_sm_usage(x->env.keys).bytes : UINT64_MAX;
}

void disk_end_unit(struct execution *x, uint64_t key_bytes, size_t unit_bytes)
{
    if (key_bytes != UINT64_MAX) {
        *writer_of(x)->built_bytes += minus_or_zero(cache_sm_usage(x->env.keys).bytes, key_bytes + unit_bytes);
    }
}

bool disk_check_growth(struct command_context *c, slice_t name, uint64_t bytes)
{
    enum { ARGUMENT_FACTOR = 8 }; /* Storing its own arguments refuses no command, even as many tiny elements. */
    struct unit_state *u = &c->run->current;
    struct growth_limit limit = writer_of(c->run)->growth;
    /* Stopping a unit that has written would leave it half done. The value of a large argument has been stored
     * already, and a blocking pop only moves data. */
    if (u->changed || c->large_arg != 0 || u->unit->steps.ptr[0] == STEP_HANDOVER) {
        return true;
    }
    bool is_paused = disk_pauses_growth(c->run);
    if (!is_paused && bytes < limit.unit_bytes + ARGUMENT_FACTOR * u->unit->steps.len) {
        return true;
    }
    u->expects_memory |= is_paused || limit.unit_bytes % 2 == 1;
    u->exhausted = EXHAUSTED_MEMORY;
    u->disk_refused = (uint8_t)(database_of(name) + 1);
    uint64_t quota = c->run->env.engine->policies.quotas.bytes[RESOURCE_DISK][database_of(name)];
    u->is_oversized = quota != 0 && bytes > quota;
    c->reply->len = c->reply_start;
    return disk_refuse(c->run, database_of(name), c->reply);
}

bool disk_add_messages(struct command_context *c, uint64_t bytes)
{
    struct writer *w = writer_of(c->run);
    bool fits = disk_has_room(c, c->argv[1], bytes);
    *w->built_bytes += fits && w->growth.unit_bytes != 0 ? bytes : 0;
    return fits;
}
