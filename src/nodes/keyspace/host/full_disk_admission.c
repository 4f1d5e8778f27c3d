/* Implements full_disk_admission.h. */
#include "nodes/keyspace/host/full_disk_admission.h"

#include "lua/scripts.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/door.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/scripting.h"
#include "nodes/replicated/engine/space_need.h"
#include "utils/hash.h"

#include <string.h>

enum {
    /* By how much one script may enlarge the data, and how much new script text is stored. Scripts that
     * begin with a renewal or a deletion have twice these limits, and twice TOTAL_GROWTH_BYTES. */
    SCRIPT_GROWTH_BYTES = 256 * 1024,
    TEXT_BYTES = 512 * 1024,
    /* The most growth that a dry run may show and still be admitted, if it ends for lack of work. */
    UNFINISHED_GROWTH_BYTES = 16 * 1024,
    ELEMENT_OVERHEAD_BYTES = 8,
    /* Deleting this much frees far more than its entry takes. */
    BULK_DELETION_BYTES = 64 * 1024,
    DRY_RUN_DELETED_KEYS = 256,
};

/* These can store far more than their arguments, and so can every command with STORE in its name. */
static const char *const UNBOUNDED_WRITES[] = {"COPY", "SETRANGE", "SETBIT",    "BITFIELD",          "BITOP",
                                               "SORT", "PFMERGE",  "GEORADIUS", "GEORADIUSBYMEMBER", NULL};
static const char *const DELETIONS[] = {"DEL", "UNLINK", NULL};

/* The state of a unit's dry run, in which scripts skip the commands that need a log entry. */
struct dry_run {
    size_t carried_bytes; /* the size of the scripts that the last unit carries */
    uint64_t text_bytes;  /* the size of the scripts that the group would have to store */
    int64_t growth_bytes; /* the estimated effect of the writes that the unit's scripts have skipped */
    bool has_written;     /* The current script has skipped a write. */
    enum space_need need; /* of the current script */
    /* The hashes of recently deleted keys. */
    uint64_t deleted[DRY_RUN_DELETED_KEYS];
};

/* Returns true if the command adds a short note to an existing key, as job queues do to take or mark a job. */
static bool command_is_bookkeeping(const struct command_context *c)
{
    static const char *const BOOKKEEPING[] = {"LSET", "HSET", "XADD", "ZADD", "RENAME", "RPOPLPUSH", "LMOVE", NULL};
    return command_is_among(c->cmd, BOOKKEEPING) && command_value_bytes(c) <= SHORT_VALUE_BYTES &&
           stored_item(c->run, c->argv[1]).exists;
}

/* Returns true if the unit is ZADD and HSET. That is how Celery records a job that it has popped, and would lose. */
static bool unit_records_popped_job(const struct unit *unit)
{
    struct reader steps = reader_of(unit->steps);
    struct step index, job;
    return step_next(&steps, &index) && index.kind == STEP_COMMAND && slice_ieq(index.few[0], "ZADD") &&
           step_next(&steps, &job) && job.kind == STEP_COMMAND && slice_ieq(job.few[0], "HSET") && reader_done(&steps);
}

bool command_takes_job(const struct command *cmd)
{
    return strstr(cmd->name, "POP") != NULL || strstr(cmd->name, "LMOVE") != NULL;
}

/* --- Scripts */

static uint64_t limit_for(enum space_need need, uint64_t bytes)
{
    return need == SPACE_LITTLE ? bytes : 2 * bytes;
}

/* Returns the size of the keys that the command deletes, if it is DEL or UNLINK. Skipped deletions leave their keys
 * in place, so a key that was counted recently is not counted again. */
static uint64_t deleted_bytes(struct command_context *c)
{
    uint64_t bytes = 0;
    struct key key;
    uint32_t end = command_is_among(c->cmd, DELETIONS) ? c->argc : 0;
    for (uint32_t i = 1; i < end && key_open_read(c, c->argv[i], KEY_ANY, &key); i++) {
        uint64_t hash = hash_bytes(0, key.name),
                 *counted = &hints_of(c->run)->dry_run->deleted[hash % DRY_RUN_DELETED_KEYS];
        bytes += key.type != KEY_ABSENT && *counted != hash ? key.name.len + key_value_bytes(c, &key) : 0;
        *counted = hash;
    }
    return bytes;
}

bool hints_skip_call(const struct local_hints *h, struct command_context *c)
{
    struct dry_run *dry = h->dry_run;
    if (!(c->cmd->flags & CMD_WRITE)) {
        return true;
    }
    enum space_need need = command_space_need(c->run, c->cmd, c->argv, c->argc);
    bool adds = need == SPACE_CONSUMES;
    if (!dry->has_written) {
        dry->need = command_is_bookkeeping(c) ? SPACE_LITTLE : need;
        dry->has_written = true;
    }
    if (c->run->current.is_worker && command_takes_job(c->cmd)) {
        dry->need = SPACE_CONSUMES;
    }
    dry->growth_bytes -= (int64_t)deleted_bytes(c);
    if (adds) {
        dry->growth_bytes +=
            (int64_t)(c->argv[1].len + command_value_bytes(c) + (uint64_t)c->argc * ELEMENT_OVERHEAD_BYTES);
        if (command_is_among(c->cmd, UNBOUNDED_WRITES) || strstr(c->cmd->name, "STORE") != NULL ||
            dry->growth_bytes > (int64_t)limit_for(dry->need, SCRIPT_GROWTH_BYTES)) {
            dry->need = SPACE_CONSUMES;
        }
    }
    return dry->need != SPACE_CONSUMES;
}

uint64_t script_call_message_bytes(const struct command_context *c)
{
    bool appends = c->cmd->names[0].kind == NAME_STREAM && c->cmd->flags & CMD_WRITE &&
                   command_space_need(c->run, c->cmd, c->argv, c->argc) == SPACE_CONSUMES;
    return appends ? command_value_bytes(c) : 0;
}

static uint64_t growth_of(const struct node_group *g, const struct stored_script *s)
{
    return s->grown_from == g->space.rationed_from ? s->grown_bytes : 0;
}

static uint64_t add_change(uint64_t sum, uint64_t before, uint64_t after)
{
    return sum + after > before ? sum + after - before : 0;
}

void script_note_growth(struct node *n, const struct node_group *g, struct stored_script *s, uint64_t before,
                        uint64_t after)
{
    s->grown_bytes = add_change(growth_of(g, s), before, after);
    s->grown_from = g->space.rationed_from;
    n->ration.grown_bytes = add_change(n->ration.grown_bytes, before, after);
}

/* Returns the script that EVAL or EVALSHA would run, or NULL. One that the group lacks is described in *unstored. */
static struct stored_script *find_script(const struct command_context *c, struct stored_script *unstored)
{
    struct dry_run *dry = hints_of(c->run)->dry_run;
    struct script_table *table = &engine_machine(hints_of(c->run)->g)->scripts;
    if (c->cmd->exec == eval_command) {
        unstored->text = c->argv[1];
        script_sha(unstored->text, unstored->sha);
        struct stored_script *s = script_table_find(table, slice_str(unstored->sha));
        dry->text_bytes += s == NULL ? unstored->text.len : 0;
        return s != NULL ? s : unstored;
    }
    struct stored_script *s = script_table_find(table, c->argv[1]);
    for (struct reader r = reader_of(c->run->current.caller.texts); s == NULL && r.ok && reader_left(&r) > 0;) {
        unstored->text = reader_bytes(&r);
        script_sha(unstored->text, unstored->sha);
        s = slice_ieq(c->argv[1], unstored->sha) ? unstored : NULL;
    }
    return s;
}

static enum space_need script_need(struct command_context *c)
{
    struct execution *x = c->run;
    struct stored_script unstored = {0}, *s = find_script(c, &unstored);
    if (s == NULL || c->cmd->flags & CMD_READ) {
        return SPACE_LITTLE;
    }
    if (s->text.len > x->env.limits->script_text_bytes) {
        return SPACE_CONSUMES;
    }
    /* A script that runs out of work before its first write keeps this class, and the limits on growth apply. */
    struct dry_run *dry = hints_of(x)->dry_run;
    dry->need = SPACE_LITTLE;
    dry->has_written = false;
    bool finished = eval_run_script(c, s);
    enum space_need need = finished || dry->growth_bytes <= UNFINISHED_GROWTH_BYTES ? dry->need : SPACE_CONSUMES;
    bool may_write = dry->has_written || !finished || c->nested;
    /* What other scripts have added must not stop a known one that has only renewed or deleted. */
    bool is_blameless = need >= SPACE_RENEWS && s != &unstored && growth_of(hints_of(x)->g, s) == 0;
    bool has_grown =
        growth_of(hints_of(x)->g, s) > limit_for(need, SCRIPT_GROWTH_BYTES) ||
        (may_write && !is_blameless && hints_of(x)->n->ration.grown_bytes > limit_for(need, TOTAL_GROWTH_BYTES));
    return has_grown ? SPACE_CONSUMES : need;
}

static struct command_context step_context(struct execution *x, const struct command *cmd, const struct step *s,
                                           const struct step_arguments *args, struct buf *reply)
{
    return (struct command_context){.cmd = cmd,
                                    .argv = args->argv,
                                    .argc = s->argc,
                                    .reply = reply,
                                    .db = s->db,
                                    .proto = 2,
                                    .now_ms = x->env.now_ms,
                                    .wall_ms = x->env.wall_ms,
                                    .nested = x->current.unit->flags & UNIT_TRANSACTION,
                                    .run = x};
}

static enum space_need script_step_need(struct execution *x, const struct command *cmd, const struct step *s)
{
    struct step_arguments args;
    struct buf reply = {0};
    step_arguments_init(&args, s);
    x->current.is_worker = s->of_worker;
    struct command_context c = step_context(x, cmd, s, &args, &reply);
    enum space_need need = script_need(&c);
    step_arguments_fini(&args);
    buf_fini(&reply);
    return need;
}

/* --- Units */

static enum space_need service_op_need(struct node *n, struct node_group *g, const struct step *s)
{
    if (!service_has_steps(s->service) || s->bytes.len == 0) {
        return SPACE_CONSUMES;
    }
    /* Only the class of a lock operation depends on more than its first byte. */
    struct buf payload = {0};
    buf_put_u8(&payload, s->service);
    buf_append(&payload, s->bytes.ptr, s->service == SERVICE_LOCKS ? s->bytes.len : 1);
    enum space_need need = s->query ? SPACE_LITTLE : full_disk_classify(n, g, buf_slice(&payload));
    buf_fini(&payload);
    return need;
}

/* Returns true if the step flushes a database, or deletes keys that are much larger than its entry. */
static bool is_bulk_deletion(struct execution *x, const struct command *cmd, const struct step *s)
{
    if (!command_is_among(cmd, DELETIONS)) {
        return cmd->traits & TRAIT_FREES && cmd->traits & (TRAIT_WHOLE_DATABASE | TRAIT_ALL_DATABASES);
    }
    struct step_arguments args;
    struct buf reply = {0};
    step_arguments_init(&args, s);
    struct command_context c = step_context(x, cmd, s, &args, &reply);
    uint64_t bytes = deleted_bytes(&c);
    step_arguments_fini(&args);
    buf_fini(&reply);
    return bytes >= BULK_DELETION_BYTES + s->bytes.len;
}

static enum space_need command_need(struct node *n, struct execution *x, const struct step *s)
{
    const struct command *cmd = engine_find_command(n, s->few[0]);
    if (cmd == NULL || !command_arity_ok(cmd, s->argc) || s->large_arg != 0 ||
        (s->of_worker && command_takes_job(cmd))) {
        return SPACE_CONSUMES;
    }
    if (x != NULL && cmd->traits & TRAIT_RUNS_SCRIPT) {
        return script_step_need(x, cmd, s);
    }
    if (x != NULL && cmd->exec == script_command && s->argc == 3 && slice_ieq(s->few[1], "LOAD")) {
        char sha[SCRIPT_SHA_BYTES + 1];
        script_sha(s->few[2], sha);
        bool is_new = script_table_find(&engine_machine(hints_of(x)->g)->scripts, slice_str(sha)) == NULL;
        hints_of(x)->dry_run->text_bytes += is_new ? s->few[2].len : 0;
    }
    return x != NULL && is_bulk_deletion(x, cmd, s) ? SPACE_BULK_DELETION : command_space_need(x, cmd, s->few, s->argc);
}

/* Returns the greatest need among the steps of a unit. Without an execution it assumes the best state. */
static enum space_need unit_need(struct node *n, struct node_group *g, struct execution *x, const struct unit *unit)
{
    if (unit_records_popped_job(unit)) {
        bool has_grown = g != NULL && g->space.rationed_from != 0 &&
                         space_estimate_state(g) > g->space.rationed_estimate + n->ration.grown_bytes +
                                                       full_disk_lock_growth(n) + TOTAL_GROWTH_BYTES;
        return has_grown || unit->steps.len > limit_for(SPACE_FREES, SCRIPT_GROWTH_BYTES) ? SPACE_CONSUMES
                                                                                          : SPACE_FREES;
    }
    enum space_need need = SPACE_BULK_DELETION;
    struct reader steps = reader_of(unit->steps);
    for (struct step s; need != SPACE_CONSUMES && step_next(&steps, &s);) {
        enum space_need next = s.kind == STEP_COMMAND                          ? command_need(n, x, &s)
                               : s.kind == STEP_SERVICE_OP                     ? service_op_need(n, g, &s)
                               : s.kind == STEP_WATCH || s.kind == STEP_FAILED ? SPACE_FREES
                                                                               : SPACE_CONSUMES;
        need = next < need ? next : need;
    }
    return need;
}

bool unit_may_fit_full_disk(struct node *n, const struct unit *unit)
{
    return unit_need(n, NULL, NULL, unit) != SPACE_CONSUMES;
}

/* Returns what a unit needs in the group's present state, and adds what its scripts would store to *dry. */
static enum space_need examine_unit(struct node *n, struct node_group *g, const struct unit *unit, struct dry_run *dry)
{
    struct buf error = {0};
    struct node_execution e;
    struct execution *x = node_execution_open(&e, n, g, g->may.keep_time ? group_clock_read_ms(n, g) : g->applied_time);
    e.hints.dry_run = dry;
    x->is_prediction = x->is_dry_run = x->must_be_short = true;
    x->current = (struct unit_state){.unit = unit, .work_left = LIMIT_UNIT_WORK};
    bool valid = !(unit->flags & UNIT_SCRIPTS) || scripts_begin_unit(x, &error) == UNIT_DONE;
    enum space_need need = valid ? unit_need(n, g, x, unit) : SPACE_CONSUMES;
    dry->carried_bytes = x->current.caller.texts.len;
    scripts_end_unit(x);
    costly_add_work(n, (uint64_t)(LIMIT_UNIT_WORK - x->current.work_left));
    node_execution_close(&e);
    buf_fini(&error);
    return need;
}

enum forward_status batch_admit_to_full_disk(struct node *n, struct node_group *g, const struct batch *b)
{
    if (g->state_released ||
        (b->flags & BATCH_SCRIPTS && bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done))) {
        return FORWARD_NOT_READY;
    }
    struct dry_run dry = {0};
    struct reader units = reader_of(b->units);
    enum space_need need = SPACE_BULK_DELETION;
    uint32_t count = 0;
    for (struct unit u; need != SPACE_CONSUMES && batch_next_unit(&units, &u); count++) {
        /* Dry runs are costly, and one script cannot see the writes of another, so each needs its own batch. */
        bool frees = b->flags & BATCH_FREES, is_alone = count == 0 && reader_left(&units) == 0;
        enum space_need next = frees || is_alone ? examine_unit(n, g, &u, &dry) : SPACE_CONSUMES;
        /* BATCH_FREES is trusted for handovers and evictions, which unit_need() does not classify. */
        next = frees && next < SPACE_RENEWS ? SPACE_FREES : next;
        need = next < need ? next : need;
    }
    uint64_t text_bytes = dry.text_bytes + dry.carried_bytes;
    bool texts_fit = text_bytes == 0 || n->ration.text_bytes + text_bytes <= limit_for(need, TEXT_BYTES);
    /* Charging the estimated growth to the log's ration bounds what the scripts in flight can add. */
    uint64_t bytes = b->units.len + (uint64_t)(dry.growth_bytes > 0 ? dry.growth_bytes : 0);
    enum forward_status st = full_disk_admit(n, g, texts_fit ? need : SPACE_CONSUMES, bytes);
    n->ration.text_bytes += st == FORWARD_OK ? text_bytes : 0;
    return st;
}

bool disk_refuses_early(struct call *c)
{
    struct node *n = c->n;
    uint32_t db = c->argc > 1 && c->cmd->names[0].first == 1 ? database_of(c->argv[1]) : DATABASES;
    if (!(n->disk_sharing.refused >> db & 1) || c->transaction != NULL ||
        !command_grows_disk(NULL, c->cmd, c->argv, c->argc) || access_is_worker(c->conn)) {
        return false;
    }
    bool is_key = c->cmd->names[0].kind == NAME_KEY; /* The partitions of a topic may be in any group. */
    const struct node_group *first = &n->groups[is_key ? cache_group(n, c->argv[1]) : 0];
    for (const struct node_group *g = first; g < first + (is_key ? 1 : n->opt.groups); g++) {
        if (!g->hosted || g->state_released || g->leader == 0 || recorded_levels(g)->disk[db] < LEVEL_FULL ||
            full_disk_rations(n, g)) {
            return false;
        }
    }
    budget_put_disk_refusal(c->reply, db, LEVEL_FULL);
    return true;
}
