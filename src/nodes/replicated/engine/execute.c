/* Executes one unit: checks its conditions, runs its steps in order, and enforces its budgets
 * (docs/internals/engine.md, "Budgets"). Everything here is deterministic. */
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/replicated/commands/internal/internal_commands.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/engine/execution.h"

#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/fenced_write.h"
#include "nodes/replicated/engine/held_acks.h"
#include "nodes/replicated/engine/reply_limits.h"
#include "nodes/replicated/engine/memory_admission.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/replicated/engine/script_placement.h"
#include "nodes/replicated/engine/scripting.h"
#include "nodes/replicated/engine/unit_notes.h"
#include "nodes/replicated/engine/writer.h"
#include "utils/errors.h"
#include "utils/hash.h"
#include "utils/mutant.h"

enum {
    KEPT_STEPS = 8,
    RESULT_HEAD_BYTES = 1 + sizeof(uint32_t), /* the status, and the length of the body */
    SERVICE_OP_WORK = 3000,                   /* about the cost of an operation on a lock or a queue */
    SERVICE_OP_BYTES = 128,                   /* about the memory that it keeps, besides its arguments */
    SHARED_EXTRA_BYTES = 8 << 20, /* the memory that a transaction's commands share once it has reached its limit */
};

const struct version_limits *command_limits(const struct command_context *c)
{
    return c->run->env.limits;
}

const struct command *execution_find_command(const struct execution *x, slice_t name)
{
    const struct command *cmd = engine_caches_find_command(x->env.caches, name);
    return cmd != NULL && cmd->cluster_version > x->env.version ? NULL : cmd;
}

bool execution_accept_worker(struct execution *x)
{
    x->current.is_worker = x->env.version >= FEATURE_OVERDRAFT;
    /* A Raft group may be behind the client's node. Under PBFT, replicas of an earlier release would refuse the step.
     */
    return x->current.is_worker || x->env.cluster.bft_members == 0 || !in_entry(x);
}

bool command_lacks_entry(struct command_context *c)
{
    struct execution *x = c->run;
    x->current.needs_log = true;
    if (in_entry(x) || x->line != NULL) {
        return false;
    }
    x->current.is_tentative = c->refunds_work = true;
    c->stop = STOP_WORK;
    return true;
}

bool execution_draw(struct execution *x, uint64_t *bits)
{
    struct script_caller *caller = &x->current.caller;
    *bits = hash_u64(hash_u64(caller->seed) + caller->draws++);
    return caller->seed != 0;
}

void execution_note_unseeded_draw(struct execution *x)
{
    x->current.needs_log |= x->current.unit != NULL && x->current.unit->flags & UNIT_SCRIPTS;
}

/* Returns false if the command must not begin outside the log. */
static bool may_begin(struct command_context *c)
{
    struct execution *x = c->run;
    if (!(c->cmd->flags & CMD_WRITE) || c->cmd->traits & TRAIT_RUNS_SCRIPT) {
        return true;
    }
    if (!in_entry(x) && x->line == NULL) {
        x->current.is_tentative = true;
        bool is_poll = c->cmd->names[0].kind == NAME_STREAM;
        if (c->large_arg != 0 || !hints_tries_writes(hints_of(x), is_poll)) {
            return !command_lacks_entry(c);
        }
    }
    return command_is_conditional(c->cmd) || !command_lacks_entry(c);
}

/* A lock or a message may keep the command's arguments in memory, outside CACHE_MEMORY. Charging for them lets the
 * ceiling bound what one script can store. */
static bool hold_arguments(struct command_context *c)
{
    uint64_t bytes = 0;
    for (uint32_t i = 1; i < c->argc && c->cmd->flags & CMD_WRITE; i++) {
        bytes += c->argv[i].len;
    }
    return command_charge(c, bytes * HELD_BYTE_WORK) && (bytes == 0 || command_hold(c, bytes + SERVICE_OP_BYTES)) &&
           (!command_publishes(c->cmd) || disk_add_messages(c, bytes));
}

/* Checks and charges a call with TRAIT_SCRIPTS_ONLY, whose size the client's node has not seen. */
static bool admit_scripts_only(struct command_context *c)
{
    const struct version_limits *limits = command_limits(c);
    bool uses_service = c->cmd->flags & (CMD_READ | CMD_WRITE);
    return !(uses_service && command_lacks_entry(c)) &&
           command_charge(c, uses_service ? SERVICE_OP_WORK : limits->simple_handler_work) &&
           (!limits->runs_to_end || (command_size_ok(c->cmd, c->argv, c->argc, limits, c->reply) && hold_arguments(c)));
}

void execute_command(struct command_context *c)
{
    c->reply_start = c->reply->len;
    c->run->change_counted = false;
    c->run->current.reply_limit = command_reply_limit(c);
    c->now_ms = c->run->env.now_ms;
    c->wall_ms = c->run->env.wall_ms;
    c->subcommand = c->cmd->subcommands != NULL ? command_subcommand(c->cmd, c->argv, c->argc, c->reply) : 0;
    if (c->subcommand >= 0 && may_begin(c)) {
        /* A read converts stored deadlines to Unix time, for which the two clocks must be from the same moment. */
        if (c->run->current.is_tentative && c->run->tentative_wall_ms != 0 && !(c->cmd->flags & CMD_READ)) {
            c->wall_ms = c->run->tentative_wall_ms;
        }
        if (c->cmd->traits & TRAIT_RUNS_SCRIPT) {
            report_names(c);
        }
        if (!(c->cmd->traits & TRAIT_SCRIPTS_ONLY) || admit_scripts_only(c)) {
            c->cmd->exec(c);
        }
        if (c->run->saw_topic || c->cmd->flags & CMD_REPLY_AUDITED) {
            unit_notes_add_command(c);
        }
    }
    if (c->stop != STOP_NONE) {
        /* A script must not catch the error if it has written, or if its limit would be higher in an entry. */
        if (c->in_script && (c->run->current.changed || !in_entry(c->run)) && command_limits(c)->runs_to_end) {
            c->run->current.lacks_memory |= c->stop == STOP_REPLY && c->run->env.version >= FEATURE_BOUNDED_ENTRIES;
            c->stop = STOP_WORK;
        }
        c->run->current.exhausted = c->stop == STOP_WORK ? EXHAUSTED_WORK : EXHAUSTED_REPLY;
        if (c->stop == STOP_WORK) {
            /* The unit ends and pays its whole allowance, because counting the work may have cost as much as doing
             * it. If it ends only because it needs an entry, charge_unit() refunds what was left. */
            struct unit_state *u = &c->run->current;
            u->refunded_work += c->refunds_work && u->work_left > 0 ? (uint64_t)u->work_left : 0;
            u->work_left = 0;
            if (command_limits(c)->runs_to_end) {
                ceiling_error(c);
                return;
            }
        }
        command_error(c, "LIMIT", "%s: this command was not executed, handle fewer elements at a time",
                      c->stop == STOP_REPLY ? "the reply would be too large"
                      : c->nested           ? "the transaction or script would process too much data"
                                            : "the command would process too much data");
    }
}

void execution_use_service(struct execution *x, uint8_t service)
{
    x->current.services |= 1u << service;
    execution_count_change(x);
    x->current.changed = x->changed_services = true;
    x->current.reversible = false;
}

void execution_fini(struct execution *x)
{
    buf_fini(&x->keys_read);
    buf_fini(&x->notes);
    buf_fini(&x->stream_names);
    buf_fini(&x->open_names);
    buf_fini(&x->undo.records);
    buf_fini(&x->line_writes);
    buf_fini(&x->other_writes);
}

/* --- Steps */

static bool add_to_part(struct buf *part, const struct step *s)
{
    if (s->service == SERVICE_LOCKS) {
        lock_txn_add(part, s->query, s->bytes);
    } else if (!s->query) {
        queue_txn_add(part, s->bytes);
    }
    return s->service == SERVICE_LOCKS || !s->query;
}

bool unit_service_part(const struct unit *u, uint8_t service, struct buf *part)
{
    struct reader r = reader_of(u->steps);
    bool valid = true;
    for (struct step s; valid && step_next(&r, &s);) {
        if (s.kind == STEP_SERVICE_OP && s.service == service) {
            valid = add_to_part(part, &s);
        }
    }
    return valid && r.ok;
}

/* Appends the length-prefixed reply of a lock or queue operation. */
static void run_service_op(struct execution *x, const struct step *s, bool is_validated, struct buf *out)
{
    execution_use_service(x, s->service);
    if (s->service == SERVICE_QUEUE && held_acks_add(x, s->bytes, out)) {
        return;
    }
    struct buf part = {0};
    add_to_part(&part, s);
    writer_apply_part(writer_of(x), s->service, buf_slice(&part), is_validated ? PART_VALIDATED : PART_OF_SCRIPT, out);
    buf_fini(&part);
}

void execution_apply_op(struct execution *x, uint8_t service, slice_t op, struct buf *result)
{
    run_service_op(x, &(struct step){.service = service, .bytes = op}, false, result);
    buf_consume(result, sizeof(uint32_t));
}

/* Returns the row for a step, or NULL if no node of this release would have sent the step. */
static const struct command *step_command(struct execution *x, const struct step *s)
{
    slice_t name = s->few[0];
    if (!slice_eq(name, x->last_command_name)) {
        const struct command *found = execution_find_command(x, name);
        x->last_command = found != NULL ? found : internal_command_find(name, x->env.version);
        x->last_command_name = name;
    }
    const struct command *cmd = x->last_command;
    bool valid = cmd != NULL && command_arity_ok(cmd, s->argc) && !(cmd->traits & TRAIT_SCRIPTS_ONLY) &&
                 (in_entry(x) || cmd->flags & (CMD_READ | CMD_WRITE)) &&
                 (s->large_arg == 0 || cmd->flags & CMD_LONG_ARG) &&
                 (!(cmd->traits & TRAIT_RUNS_SCRIPT) || x->current.unit->flags & UNIT_SCRIPTS);
    return valid && (!s->of_worker || execution_accept_worker(x)) ? cmd : NULL;
}

/* Returns the limit at which the command was stopped before its first change, if any. */
static enum command_stop run_command(struct execution *x, const struct command *cmd, const struct step *s,
                                     struct buf *out)
{
    struct step_arguments args;
    bool has_many = s->argc > STEP_FEW_ARGUMENTS;
    if (has_many) {
        step_arguments_init(&args, s);
    }
    uint8_t flags = x->current.unit->flags;
    struct command_context c = {.cmd = cmd,
                                .argv = has_many ? args.argv : s->few,
                                .argc = s->argc,
                                .reply = out,
                                .db = s->db,
                                .proto = flags & UNIT_RESP3 ? 3 : 2,
                                .large_arg = s->large_arg,
                                .nested = flags & UNIT_TRANSACTION,
                                .run = x};
    x->current.large_stored = false;
    x->current.reversible &= !(cmd->traits & TRAIT_RUNS_SCRIPT);
    if (c.nested) {
        report_names(&c);
    }
    if (!disk_is_short(x) || c.nested || admission_rule_of(x->env.version)->disk_admits_command(&c)) {
        execute_command(&c);
    }
    if (s->large_arg != 0 && !x->current.large_stored && in_entry(x)) {
        cache_sm_discard_large(writer_of(x)->keys, c.argv[s->large_arg]);
    }
    if (has_many) {
        step_arguments_fini(&args);
    }
    return c.stop;
}

/* --- The conditions of a transaction */

static enum unit_status refuse(struct buf *out, const char *word, const char *text)
{
    resp_error(out, word, "%s", text);
    return UNIT_REFUSED;
}

static enum unit_status refuse_malformed(struct buf *out)
{
    return refuse(out, "ERR", "the request is malformed: nothing was done, check that all nodes run the same release");
}

static enum unit_status refuse_exhausted(const struct execution *x, enum exhausted what, struct buf *out)
{
    if (what == EXHAUSTED_MEMORY && x->current.disk_refused != 0) {
        disk_refuse(x, x->current.disk_refused - 1u, out);
        return UNIT_REFUSED;
    }
    if (what == EXHAUSTED_MEMORY) {
        refuse(out, "OOM", "command not allowed when used memory > 'maxmemory': nothing of the transaction was done");
        if (x->env.version >= FEATURE_TENANTS) {
            tenant_put_refusal(out, x->current.full_database, RESOURCE_KEYS);
        }
        if (x->current.is_oversized) {
            tenant_put_oversize(out, true);
        }
        return UNIT_REFUSED;
    }
    if (what == EXHAUSTED_WORK) {
        return refuse(out, "LIMIT", "the transaction would process too much data: nothing was done, do it in parts");
    }
    put_reply_limit_error(x, "replies", "nothing was done, ", out);
    return UNIT_REFUSED;
}

/* Lets the next command of a transaction that cannot be undone start afresh, whatever the earlier ones have used. It
 * gets at least an equal share of the ceiling, and of some further memory, besides what its arguments need. A command
 * that has begun to change a collection may overspend, so the sum of the granted work is limited too. */
static void guarantee_share(struct execution *x, const struct step *s, uint32_t steps)
{
    struct unit_state *u = &x->current;
    int64_t ceiling = ceiling_of(x->env.engine).work, share = ceiling / steps + (int64_t)s->bytes.len / 4;
    if (u->work_left < share && u->granted_work < 2 * (uint64_t)ceiling + u->unit->steps.len / 4) {
        u->granted_work += (uint64_t)(share - u->work_left);
        u->work_left = share;
    }
    uint64_t room = SHARED_EXTRA_BYTES / steps + s->bytes.len;
    if (u->held_bytes + room > request_memory_limit(x)) {
        u->held_bytes -= room < u->held_bytes ? room : u->held_bytes;
    }
    u->replies_overflowed |= u->exhausted == EXHAUSTED_REPLY;
    u->exhausted = EXHAUSTED_NOTHING;
    u->lacks_memory = false;
}

/* Below cluster version 13, this ends a transaction that has written and then reached the ceiling. */
static enum unit_status stop_at_ceiling(struct execution *x, uint32_t command, struct buf *out)
{
    report_ceiling(x, x->current.exhausted == EXHAUSTED_REPLY ? "the ceiling for replies" : ceiling_setting_name(x),
                   NULL);
    resp_error(
        out, "LIMIT",
        "the transaction was stopped at its command %u, where it reached the ceiling for %s: its earlier writes remain",
        command, x->current.exhausted == EXHAUSTED_REPLY ? "replies" : "work or script memory");
    return UNIT_REFUSED;
}

/* Returns true if the command has the option "FENCE resource token", and its key or lock has a newer token. */
static bool is_fenced(const struct execution *x, const struct command *cmd, const struct step *s)
{
    struct step_arguments args;
    struct name_range range = {0};
    bool fenced = false;
    step_arguments_init(&args, s);
    while (!fenced && command_next_names(cmd, args.argv, s->argc, &range)) {
        uint64_t token, newest;
        if (range.no_db_prefix && range.at + 1 < s->argc && digits_u64(args.argv[range.at + 1], &token)) {
            fenced = cache_sm_is_fenced(x->env.keys, args.argv[1], args.argv[range.at], token) ||
                     lock_has_passed_on(x, s->db, args.argv[range.at], token, &newest);
        }
    }
    step_arguments_fini(&args);
    return fenced;
}

static enum unit_status check_services(struct execution *x, uint32_t services, struct buf *out)
{
    enum unit_status status = UNIT_DONE;
    for (; services != 0 && status == UNIT_DONE; services &= services - 1) {
        uint8_t service = (uint8_t)__builtin_ctz(services);
        struct buf part = {0};
        if (!unit_service_part(x->current.unit, service, &part)) {
            status = refuse_malformed(out);
        } else if (service == SERVICE_QUEUE) {
            size_t at = out->len;
            enum error_word word;
            status = queue_sm_validate(x->env.queue, buf_slice(&part), out) ? UNIT_DONE : UNIT_REFUSED;
            x->current.is_retried = status == UNIT_REFUSED && x->env.version >= FEATURE_MIXED_BATCHES &&
                                    error_find(slice_of(out->ptr + at, out->len - at), &word) && word == ERROR_NOTOPIC;
        } else {
            enum lock_txn_verdict verdict = lock_sm_validate(x->env.locks, buf_slice(&part), out);
            /* Registering a session repeats the whole batch, so a node sends such a transaction alone. */
            if (verdict == LOCK_TXN_NEEDS_SESSION && x->shares_batch) {
                refuse_malformed(out);
                verdict = LOCK_TXN_REFUSED;
            }
            status = verdict == LOCK_TXN_OK        ? UNIT_DONE
                     : verdict == LOCK_TXN_REFUSED ? UNIT_REFUSED
                                                   : UNIT_UNREGISTERED;
        }
        buf_fini(&part);
    }
    return status;
}

/* The first steps of a transaction stay decoded between its check and its execution. */
struct checked_steps {
    struct checked_step {
        struct step step;
        const struct command *cmd; /* NULL unless the step is a command */
    } kept[KEPT_STEPS + 1];        /* The last element holds each of the other steps in turn. */
    uint32_t count;                /* of all steps */
    struct reader others;
};

/* Decodes the next step into its element of `steps`. Returns NULL at the end, or if the step is malformed. */
static const struct checked_step *decode_step(struct execution *x, struct reader *r, struct checked_steps *steps,
                                              uint32_t index)
{
    struct checked_step *next = &steps->kept[index < KEPT_STEPS ? index : KEPT_STEPS];
    if (reader_left(r) == 0 || !step_next(r, &next->step)) {
        return NULL;
    }
    next->cmd = next->step.kind == STEP_COMMAND ? step_command(x, &next->step) : NULL;
    return next;
}

static void add_growth(struct transaction_growth *growth, const struct command *cmd, const struct step *s)
{
    if (cmd->traits & TRAIT_GROWS && cmd->names[0].kind == NAME_KEY) {
        growth->bytes += s->bytes.len;
        growth->databases |= 1u << memory_charged_database(cmd, s->few, s->argc, s->db);
    } else if (cmd->traits & TRAIT_RUNS_SCRIPT ||
               (cmd->names[0].kind == NAME_STREAM && cmd->flags & CMD_WRITE && !(cmd->traits & TRAIT_FREES))) {
        growth->others |= 1u << memory_charged_database(cmd, s->few, s->argc, s->db);
    }
}

/* Decides, before anything changes, whether the transaction may run. */
static enum unit_status check_transaction(struct execution *x, const struct batch *b, struct checked_steps *steps,
                                          struct buf *out)
{
    struct reader r = reader_of(x->current.unit->steps);
    const struct cache_sm *store = x->env.keys;
    uint32_t services = 0, commands = 0;
    struct transaction_growth growth = {0};
    bool changed = false, fenced = false;
    steps->count = 0;
    for (const struct checked_step *next; (next = decode_step(x, &r, steps, steps->count)) != NULL;) {
        const struct step *s = &next->step;
        const struct command *cmd = next->cmd;
        if (++steps->count == KEPT_STEPS) {
            steps->others = r;
        }
        commands += s->kind != STEP_WATCH && s->kind != STEP_FAILED;
        if (s->kind == STEP_WATCH) {
            x->current.reads_cached_state = true;
            changed = changed || (cache_sm_changed_since(store, s->bytes, x->env.now_ms, s->index, s->was) &&
                                  !MUTANT("ENGINE_WATCH"));
        } else if (cmd != NULL) {
            fenced = fenced ||
                     (cmd->names[1].no_db_prefix && s->argc > (uint32_t)cmd->names[1].first && is_fenced(x, cmd, s));
            add_growth(&growth, cmd, s);
        } else if (s->kind == STEP_SERVICE_OP && b->flags & BATCH_SERVICE_OPS && in_entry(x) &&
                   service_has_steps(s->service)) {
            services |= 1u << s->service;
        } else if (s->kind != STEP_FAILED || x->env.version < FEATURE_FAILED_COMMITS) {
            return refuse_malformed(out);
        }
    }
    if (!r.ok || commands > x->env.limits->unit_commands) {
        return refuse_malformed(out);
    }
    enum unit_status status = check_services(x, services, out);
    if (services != 0 && x->env.version >= FEATURE_MIXED_BATCHES) {
        x->current.reads_cached_state |= execution_follows_client(x);
    }
    if (status != UNIT_DONE || changed) {
        return status != UNIT_DONE ? status : UNIT_WATCH_FAILED;
    }
    if (fenced) {
        x->current.needs_log = true; /* A fencing check never relies on a lease. */
        return refuse(out, "FENCED",
                      "a newer token than that of a SET was seen: the lock was lost, and nothing of the transaction "
                      "was done");
    }
    const struct admission_rule *rule = admission_rule_of(x->env.version);
    if (disk_is_short(x) && !rule->disk_admits_transaction(x, out)) {
        return UNIT_REFUSED;
    }
    return rule->memory_admits_transaction(x, growth) ? UNIT_DONE : refuse_exhausted(x, EXHAUSTED_MEMORY, out);
}

/* --- Units */

static enum unit_status run_transaction(struct execution *x, const struct batch *b, struct buf *out)
{
    struct unit_state *u = &x->current;
    struct checked_steps steps;
    size_t start = out->len;
    enum unit_status status = check_transaction(x, b, &steps, out);
    bool runs_every_command = x->env.version >= FEATURE_COMMAND_WORK_LIMIT;
    u->reversible = true;
    for (uint32_t i = 0, commands = 0; status == UNIT_DONE && i < steps.count; i++) {
        const struct checked_step *next = i < KEPT_STEPS ? &steps.kept[i] : decode_step(x, &steps.others, &steps, i);
        const struct step *s = &next->step;
        size_t at = out->len, body = at + sizeof(uint32_t);
        enum command_stop stop = STOP_NONE;
        u->replied_bytes = body - start;
        if (runs_every_command && u->changed && !u->reversible) {
            guarantee_share(x, s, steps.count);
        }
        if (s->kind == STEP_SERVICE_OP) {
            run_service_op(x, s, true, out);
        } else if (s->kind == STEP_COMMAND) {
            buf_put_u32(out, 0);
            stop = run_command(x, next->cmd, s, out);
        } else {
            continue;
        }
        /* The reply to a lock or queue write is short, and the client's node needs it in its own format. */
        if (out->len - start > UNIT_REPLY_BYTES && (s->kind == STEP_COMMAND || s->query)) {
            transaction_limit_replies(x, stop, out, start, body);
        }
        le32_put(out->ptr + at, (uint32_t)(out->len - body));
        commands++;
        if (u->exhausted != EXHAUSTED_NOTHING && (u->reversible || !u->changed)) {
            out->len = start;
            status = refuse_exhausted(x, u->exhausted, out);
        } else if (u->exhausted >= EXHAUSTED_WORK && x->env.limits->runs_to_end && !runs_every_command) {
            out->len = start;
            undo_log_end(x, false);
            return stop_at_ceiling(x, commands, out);
        }
    }
    undo_log_end(x, status != UNIT_DONE);
    return status;
}

static enum unit_status run_single(struct execution *x, const struct batch *b, struct buf *out)
{
    struct unit_state *u = &x->current;
    struct reader r = reader_of(u->unit->steps);
    struct step s;
    bool single = step_next(&r, &s) && reader_done(&r);
    if (single && s.kind == STEP_HANDOVER && handover_execute(x, s.bytes, out)) {
        undo_log_end(x, false);
        return UNIT_DONE;
    }
    if (single && s.kind == STEP_SERVICE_OP) {
        enum unit_status status = execute_joined(x, b, &s, out);
        return status != UNIT_REFUSED ? status : refuse_malformed(out);
    }
    const struct command *cmd = single && s.kind == STEP_COMMAND ? step_command(x, &s) : NULL;
    if (cmd == NULL) {
        return refuse_malformed(out);
    }
    u->reversible = cmd->traits & TRAIT_GROWS && cmd->last_key != cmd->first_key;
    run_command(x, cmd, &s, out);
    undo_log_end(x, u->reversible && u->exhausted != EXHAUSTED_NOTHING);
    return u->handed_back ? UNIT_HANDED_BACK : u->needs_entries ? UNIT_NEEDS_ENTRIES : UNIT_DONE;
}

bool execution_follows_client(const struct execution *x)
{
    bool follows =
        x->env.version >= FEATURE_MIXED_BATCHES ? x->client_has_written : !(x->current.unit->flags & UNIT_NEW_CLIENT);
    return follows && !MUTANT("RELEASE_BARRIER");
}

static void finish_services(struct execution *x)
{
    /* The unit may have copied into a message what it read from an entry that is not settled. */
    x->uses_cached_state |= x->current.services != 0 && x->current.reads_cached_state;
    for (uint32_t left = x->current.services; left != 0; left &= left - 1) {
        writer_finish_service(writer_of(x), (uint8_t)__builtin_ctz(left));
    }
}

/* Reserves the head of the current unit's result, and returns the offset of its body. */
static inline size_t begin_result(struct execution *x, struct buf *out)
{
    buf_reserve(out, RESULT_HEAD_BYTES);
    buf_clear(&x->keys_read);
    buf_clear(&x->notes);
    return out->len += RESULT_HEAD_BYTES;
}

/* Completes the result whose body begins at the offset `body`. */
static inline void end_result(const struct execution *x, enum unit_status status, struct buf *out, size_t body)
{
    const struct unit_state *u = &x->current;
    out->ptr[body - RESULT_HEAD_BYTES] = (uint8_t)status;
    le32_put(out->ptr + body - sizeof(uint32_t), (uint32_t)(out->len - body));
    if (u->unit->flags & UNIT_LINE) {
        bool repeatable = status == UNIT_DONE && out->len > body && out->ptr[body] != '-' && !u->needs_store;
        buf_put_u8(out, !repeatable     ? LINE_OUTCOME_UNKNOWN
                        : u->overwrites ? LINE_OUTCOME_OVERWRITE
                                        : LINE_OUTCOME_REPEAT);
        buf_put_u64(out, u->version);
        buf_put_u64(out, u->changed ? entry_of(x)->index : u->version);
    }
    if (u->unit->flags & UNIT_TRACKED) {
        /* A single byte is no valid list. It makes the client's node invalidate everything. */
        buf_put_bytes(out, x->keys_read.len <= KEYS_READ_BYTES ? buf_slice(&x->keys_read) : SLICE_LIT("*"));
    }
    if (x->notes.len > 0) {
        out->ptr[body - RESULT_HEAD_BYTES] |= UNIT_HAS_NOTES;
        buf_put_bytes(out, buf_slice(&x->notes));
    }
}

void postpone_unit(struct execution *x, enum unit_status status, struct buf *out)
{
    size_t body = begin_result(x, out);
    if (status == UNIT_REFUSED) {
        put_reply_limit_error(x, "reply", "", out);
    }
    end_result(x, status, out, body);
}

/* Returns true if the result of a unit that has run outside the log does not count. */
static bool must_retreat(const struct execution *x)
{
    const struct unit_state *u = &x->current;
    return u->needs_log || (u->is_tentative && x->client_fetches) ||
           (u->exhausted == EXHAUSTED_WORK && (x->must_be_short || u->is_tentative));
}

enum unit_status execute_unit(struct execution *x, const struct batch *b, struct buf *out)
{
    struct unit_state *u = &x->current;
    size_t body = begin_result(x, out);
    uint32_t hits = x->hits, misses = x->misses;
    bool has_scripts = u->unit->flags & UNIT_SCRIPTS;
    enum unit_status status = has_scripts ? scripts_begin_unit(x, out) : UNIT_DONE;
    if (status == UNIT_DONE) {
        status = u->unit->flags & UNIT_TRANSACTION ? run_transaction(x, b, out) : run_single(x, b, out);
        /* A blocking pop limits its own reply, which its result wraps in another format. */
        if ((out->len - body > UNIT_REPLY_BYTES || u->exhausted == EXHAUSTED_REPLY) &&
            u->unit->steps.ptr[0] != STEP_HANDOVER) {
            status = unit_limit_reply(x, status, out, body);
        }
        if (x->held_acks.len > 0) {
            held_acks_apply(x, status, out, body);
        }
        finish_services(x);
    }
    if (has_scripts) {
        scripts_end_unit(x);
        if (x->env.cluster.layout->n_classes > 0) {
            status = script_placement_end(x, status, out, body);
        }
    }
    if (unit_awaits_memory(u)) {
        out->len = body;
        status = UNIT_AWAITS_BUDGET;
    }
    if (!in_entry(x) && must_retreat(x)) {
        out->len = body;
        status = UNIT_NEEDS_LOG;
        /* The unit is counted when it runs again. */
        x->hits = hits;
        x->misses = misses;
    }
    report_unit_end(x, status);
    end_result(x, status, out, body);
    return status;
}
