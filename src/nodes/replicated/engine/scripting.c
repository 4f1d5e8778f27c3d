/* Executes EVAL, EVALSHA, SCRIPT and redis.call on a replica (scripting.h). In an entry, everything here is
 * deterministic. */
#include "nodes/replicated/engine/scripting.h"

#include "lua/shebang.h"
#include "nodes/replicated/access/absent_commands.h"
#include "nodes/replicated/access/rights.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/database_names.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/engine/receiver_counts.h"
#include "nodes/replicated/engine/script_placement.h"
#include "nodes/replicated/engine/script_stand_ins.h"
#include "nodes/replicated/engine/unit_notes.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <string.h>

/* The work of looking up one name, of compiling one byte of a user's rules, and of a call that a dry run skips. */
enum { WORK_NAME = 100, WORK_RULE_BYTE = 32, WORK_SKIPPED_CALL = 500 };

/* The work after which the scripts of a unit give up outside the log. Only an entry can restrain a runaway script. */
enum { TENTATIVE_WORK = 4 * 1000 * 1000 };

static const struct script_table *table_of(const struct execution *x)
{
    return &x->env.engine->scripts;
}

static struct script_table *writable_table(const struct execution *x)
{
    return &writer_of(x)->engine->scripts;
}

/* The group's budget for scripts is replicated. Outside the log, only the budget of the turn applies. */
static void charge_group(const struct execution *x, uint64_t work)
{
    if (in_entry(x)) {
        cache_sm_charge_scripts(writer_of(x)->keys, work);
    }
}

/* --- Units */

static bool lists_sha(slice_t list, slice_t sha)
{
    for (size_t at = 0; at < list.len; at += sha.len) {
        if (memcmp(list.ptr + at, sha.ptr, sha.len) == 0) {
            return true;
        }
    }
    return false;
}

/* Appends the SHAs that the unit's EVALSHA commands name and the group lacks. Returns true if there are any. */
static bool put_missing_scripts(struct execution *x, size_t count_max, struct buf *out)
{
    struct reader steps = reader_of(x->current.unit->steps);
    size_t start = out->len;
    for (struct step s; out->len - start < count_max * SCRIPT_SHA_BYTES && step_next(&steps, &s);) {
        struct reader args = reader_of(s.bytes);
        const struct command *cmd =
            s.kind == STEP_COMMAND ? engine_caches_find_command(x->env.caches, reader_bytes(&args)) : NULL;
        slice_t sha = cmd != NULL && cmd->exec == evalsha_command ? reader_bytes(&args) : SLICE_NONE;
        if (sha.len == SCRIPT_SHA_BYTES && script_table_find(table_of(x), sha) == NULL &&
            !lists_sha(slice_of(out->ptr + start, out->len - start), sha)) {
            buf_append_slice(out, sha);
        }
    }
    return out->len > start;
}

/* Nodes leave this rule out of a unit, and replicas of earlier releases would refuse a unit that has it. */
static bool has_worker_rule(slice_t rules)
{
    slice_t token;
    while ((token = access_next_token(&rules)).len > 0 && !slice_ieq(token, "worker") &&
           !slice_ieq(token, "noworker")) {
    }
    return token.len > 0;
}

static bool compile_rules(struct execution *x, slice_t rules)
{
    struct access_user user;
    access_user_init(&user);
    bool valid = access_user_parse(&user, rules, NULL) == NULL && !has_worker_rule(rules) &&
                 (x->env.version >= FEATURE_DATABASE_RULES || !user.saw_database_rule);
    x->current.caller.rights = xmalloc(sizeof *x->current.caller.rights);
    access_rights_compile(x->current.caller.rights, &user, x->env.catalogue);
    access_user_fini(&user);
    x->current.work_left -= (int64_t)rules.len * WORK_RULE_BYTE;
    charge_group(x, rules.len * WORK_RULE_BYTE);
    return valid;
}

enum unit_status scripts_begin_unit(struct execution *x, struct buf *out)
{
    const struct version_limits *limits = x->env.limits;
    struct script_caller *caller = &x->current.caller;
    struct reader r = reader_of(x->current.unit->script_info);
    uint8_t flags = reader_u8(&r);
    if (x->env.cluster.layout->n_classes > 0 && x->env.version >= FEATURE_ENGINE_EVERYWHERE) {
        script_placement_begin(x, flags & SCRIPT_INFO_REDIRECTED, &r);
    }
    caller->user = reader_u64(&r);
    slice_t rules = reader_bytes(&r);
    caller->rule_bytes = rules.len;
    if (flags & SCRIPT_INFO_LOCK_TTL && x->env.version >= FEATURE_LONG_COMMANDS) {
        caller->lock_ttl_ms = reader_u64(&r);
        r.ok = r.ok && caller->lock_ttl_ms <= LIMIT_TTL_MS;
    }
    /* The sender may learn of an upgrade before the leader does. Unless it can lie, its seed proves that every replica
     * can read one. */
    if (flags & SCRIPT_INFO_SEED && (x->env.version >= FEATURE_SCRIPT_SEEDS || x->env.cluster.bft_members == 0)) {
        caller->seed = reader_u64(&r);
    }
    if (flags & SCRIPT_INFO_RECEIVERS && x->env.version >= FEATURE_REDIS_7_4) {
        caller->receiver_counts = reader_bytes(&r);
        r.ok = r.ok && caller->receiver_counts.len <= RECEIVER_COUNTS_BYTES_MAX;
    }
    caller->texts = slice_of(r.p, reader_left(&r));
    if (x->is_dry_run) {
        return r.ok && (rules.len == 0 || compile_rules(x, rules)) ? UNIT_DONE : UNIT_REFUSED;
    }
    if (!in_entry(x)) {
        x->current.is_tentative = true;
        if (reader_left(&r) > 0 || !hints_tries_scripts(hints_of(x))) {
            x->current.needs_log = true;
            return UNIT_NEEDS_LOG;
        }
    }
    bool valid = r.ok && (rules.len == 0 || compile_rules(x, rules));
    while (valid && reader_left(&r) > 0) {
        slice_t text = reader_bytes(&r);
        valid = r.ok && text.len <= limits->script_text_bytes && script_table_add(writable_table(x), text) != NULL;
    }
    if (!valid) {
        resp_error(out, "ERR", "the script request is malformed: nothing was done");
        return UNIT_REFUSED;
    }
    if (runaways_refuse_unit(x, out)) {
        return UNIT_REFUSED;
    }
    return !(flags & SCRIPT_INFO_SEARCHED) && put_missing_scripts(x, limits->missing_scripts, out) ? UNIT_NEEDS_SCRIPTS
                                                                                                   : UNIT_DONE;
}

void scripts_end_unit(struct execution *x)
{
    if (x->current.caller.rights != NULL) {
        access_rights_fini(x->current.caller.rights);
        free(x->current.caller.rights);
    }
    if (!in_entry(x)) {
        return;
    }
    struct script_table *table = writable_table(x);
    uint64_t valid = table->by_sha.count - table->classes[SCRIPTS_INVALID].count;
    script_table_trim(table, x->env.limits);
    report_scripts_evicted(x, valid - table->by_sha.count);
}

/* --- redis.call */

/* One run of a script. */
struct invocation {
    struct command_context *eval;
    struct scripts *lua;
    slice_t text;
    uint32_t n_keys;
    bool read_only;
    enum exhausted last_limit;        /* the limit at which its last command was refused, if any */
    slice_t *sorted_keys;             /* the declared keys with their prefix; NULL until a name is looked up */
    struct buf names, argv, stripped; /* for the database prefix */
};

static int compare_names(const void *left, const void *right)
{
    const slice_t *a = left, *b = right;
    return a->len != b->len ? (a->len > b->len) - (a->len < b->len) : a->len == 0 ? 0 : memcmp(a->ptr, b->ptr, a->len);
}

static bool is_declared(struct invocation *v, slice_t name)
{
    if (v->sorted_keys == NULL) {
        v->sorted_keys = xmalloc((v->n_keys + 1) * sizeof name);
        memcpy(v->sorted_keys, v->eval->argv + 3, v->n_keys * sizeof name);
        qsort(v->sorted_keys, v->n_keys, sizeof name, compare_names);
        scripts_add_work(v->lua, (uint64_t)v->n_keys * WORK_NAME);
    }
    return bsearch(&name, v->sorted_keys, v->n_keys, sizeof name, compare_names) != NULL;
}

/* Checks a name that has its database prefix. */
static bool may_use_name(struct invocation *v, struct command_context *c, enum name_kind kind, slice_t name)
{
    const struct execution *x = c->run;
    int shown = shown_length(name);
    if (x->current.unit->flags & UNIT_DECLARED_ONLY && !is_declared(v, name)) {
        return command_error(c, "ERR",
                             "Script attempted to access a key that is not among its KEYS, '%.*s': with "
                             "CACHE_WRITE_POLICY=back, name all keys that it reads or writes when you call it",
                             shown, (const char *)name.ptr);
    }
    if (database_of(name) != c->db && !is_declared(v, name)) {
        return command_error(c, "ERR",
                             "Script attempted to access '%.*s', which belongs to another database: SELECT that "
                             "database before you call the script",
                             shown, (const char *)name.ptr);
    }
    return script_may_use_here(c, kind, name);
}

static bool may_use_names(struct invocation *v, struct command_context *c)
{
    struct name_range range = {0};
    while (command_next_names(c->cmd, c->argv, c->argc, &range)) {
        for (uint32_t i = 0; i < range.n && !range.no_db_prefix; i++) {
            slice_t name = c->argv[range.at + i * range.step];
            /* An empty topic or resource name has no prefix, and the command refuses it. */
            if (!command_charge(c, WORK_NAME + name.len) ||
                ((name.len > 0 || range.kind == NAME_KEY) && !may_use_name(v, c, range.kind, name))) {
                return false;
            }
        }
    }
    return true;
}

/* Returns the entry of any command that exists in the cluster version, even one that scripts cannot call, or NULL. */
static const struct access_entry *existing_command(const struct execution *x, slice_t name)
{
    const struct access_catalogue *k = x->env.catalogue;
    uint32_t id = access_command_id(k, name);
    return id != UINT32_MAX && k->entries[id].cmd->cluster_version <= x->env.version ? &k->entries[id] : NULL;
}

/* Checks a command against the rights of the script's caller, which must not be NULL. */
static bool caller_may_run(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc,
                           uint32_t db, struct access_refusal *refusal)
{
    const struct access_rights *rights = x->current.caller.rights;
    return access_rights_allow(rights, x->env.catalogue, cmd, argv, argc, db, refusal) ||
           (x->env.version >= FEATURE_ORDERED_WRITES &&
            access_rights_allow_as_del(rights, x->env.catalogue, argv, argc, db, refusal));
}

/* Implements script_host.check_access. */
static void check_access(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    struct invocation *v = arg;
    const struct execution *x = v->eval->run;
    const struct script_caller *caller = &x->current.caller;
    const struct access_entry *e = existing_command(x, argv[0]);
    /* Older cluster versions know no such subcommand, and so check SCRIPT itself. */
    bool is_too_new = x->env.version < FEATURE_SCRIPT_CONTROL && argc > 1 && access_controls_scripts(argv[0], argv[1]);
    /* In older cluster versions, these commands have a fixed number of arguments. */
    bool is_too_long = (x->env.version < FEATURE_DELIVERY_ENDINGS && argc > 6 && slice_ieq(argv[0], "QUEUE.LEAVE")) ||
                       (x->env.version < FEATURE_TIMED_PAUSES && argc > 4 && slice_ieq(argv[0], "QUEUE.PAUSE")) ||
                       (x->env.version < FEATURE_OUTCOMES && argc > 6 && slice_ieq(argv[0], "QUEUE.EXTEND")) ||
                       (x->env.version < FEATURE_CHECKED_REMOVALS && argc > 2 &&
                        (slice_ieq(argv[0], "QUEUE.DELETE") || slice_ieq(argv[0], "QUEUE.PURGE"))) ||
                       (x->env.version < FEATURE_WHOLE_LISTINGS && argc > 1 && slice_ieq(argv[0], "SESSION.LIST"));
    struct access_refusal refusal;
    uint64_t work = (uint64_t)caller->rule_bytes * argc;
    scripts_add_work(v->lua, work);
    if (e == NULL) {
        resp_error(reply, "ERR", "Invalid command passed to redis.acl_check_cmd()");
    } else if (!command_arity_ok(e->cmd, argc) || is_too_long) {
        resp_error(reply, "ERR", "Wrong number of args for redis.acl_check_cmd()");
    } else {
        /* A script that cannot pay for the check ends before it sees the result. */
        resp_bool(reply, caller->rights == NULL ||
                             ((int64_t)work <= scripts_work_left(v->lua) &&
                              caller_may_run(x, e->cmd, argv, is_too_new ? 1 : argc, v->eval->db, &refusal)));
    }
}

/* Checks the command, whose arguments are as the script wrote them. Most error texts are those of Redis. */
static bool may_call(const struct invocation *v, struct command_context *c)
{
    const struct script_caller *caller = &c->run->current.caller;
    const struct command *cmd = c->cmd;
    struct access_refusal refusal;
    if (cmd == NULL || cmd->traits & TRAIT_RUNS_SCRIPT || cmd->flags & CMD_ADMIN || cmd->exec == script_command) {
        const char *reason = absent_command_reason_at(c->argv[0], c->run->env.version);
        bool exists = existing_command(c->run, c->argv[0]) != NULL;
        return command_error(c, "ERR", "%s: '%.*s'%s%s",
                             exists ? "This Redis command is not allowed from script"
                                    : "Unknown Redis command called from script",
                             shown_length(c->argv[0]), (const char *)c->argv[0].ptr, reason != NULL ? " - " : "",
                             reason != NULL ? reason : "");
    }
    int sub =
        command_arity_ok(cmd, c->argc) ? command_subcommand(cmd, c->argv, c->argc, c->reply) : SUBCOMMAND_WRONG_ARITY;
    if (sub == SUBCOMMAND_UNKNOWN) {
        return command_error(c, "ERR", "Unknown Redis command called from script: '%s %.*s'", cmd->name,
                             shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
    }
    if (sub == SUBCOMMAND_WRONG_ARITY) {
        return command_error(c, "ERR", "Wrong number of args calling Redis command from script");
    }
    if (caller->rights != NULL && !command_charge(c, (uint64_t)caller->rule_bytes * c->argc)) {
        return false;
    }
    if (caller->rights != NULL && !caller_may_run(c->run, cmd, c->argv, c->argc, c->db, &refusal)) {
        return command_error(c, "ERR", "The user executing the script can't %s",
                             refusal.verdict == ACCESS_NO_COMMAND    ? "run this command or subcommand"
                             : refusal.verdict == ACCESS_NO_DATABASE ? "access a database that the command needs"
                             : refusal.verdict == ACCESS_NO_CHANNEL
                                 ? "publish to the channel mentioned in the command"
                                 : "access at least one of the keys mentioned in the command arguments");
    }
    return !(v->read_only && cmd->flags & CMD_WRITE) ||
           command_error(c, "ERR", "Write commands are not allowed from read-only scripts.");
}

/* Executes a command in a dry run, which skips one that needs an entry. The script then gets an empty list for a pop of
 * several elements, and otherwise 1. */
static void execute_dry(struct command_context *c)
{
    struct unit_state *u = &c->run->current;
    int64_t work_left = u->work_left;
    u->needs_log = false;
    execute_command(c);
    if (u->needs_log && c->stop == STOP_WORK) {
        u->work_left = work_left - WORK_SKIPPED_CALL;
        u->exhausted = hints_skip_call(hints_of(c->run), c) ? EXHAUSTED_NOTHING : EXHAUSTED_WORK;
        c->reply->len = c->reply_start;
        bool pops_several = strstr(c->cmd->name, "POP") != NULL && c->cmd->traits & TRAIT_FREES &&
                            (c->argc > 2 || c->cmd->name[0] == 'Z');
        pops_several ? resp_array(c->reply, 0) : resp_int(c->reply, 1);
    }
}

static void execute_call(struct invocation *v, struct command_context *c)
{
    if (c->db != 0) {
        c->argv = database_prefix_names(c->cmd, c->argv, c->argc, c->db, &v->names, &v->argv);
    }
    const struct admission_rule *rule = admission_rule_of(c->run->env.version);
    bool is_admitted = c->run->current.changed && !c->run->current.must_not_store;
    if ((c->run->env.cluster.layout->n_classes == 0 || script_may_call_here(c)) && may_use_names(v, c) &&
        (!disk_is_short(c->run) || rule->disk_admits_call(c, v->text)) &&
        (is_admitted || !(c->cmd->flags & CMD_WRITE) || rule->memory_admits_call(c, v->text))) {
        (c->run->is_dry_run ? execute_dry : execute_command)(c);
        if (c->run->env.cluster.layout->n_classes > 0) {
            script_note_call(c);
        }
    }
    if (c->db != 0) {
        slice_t reply = database_strip_reply(c->db, c->cmd->names[0].reply_names, buf_slice(c->reply), &v->stripped);
        if (reply.ptr != c->reply->ptr) {
            buf_swap(c->reply, &v->stripped);
        }
    }
}

/* Implements script_host.call. One command may cost as much as the script has left. */
static void call_command(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    struct invocation *v = arg;
    struct execution *x = v->eval->run;
    struct command_context c = {.cmd = script_find_command(x, argv[0]),
                                .argv = argv,
                                .argc = argc,
                                .reply = reply,
                                .db = v->eval->db,
                                .proto = scripts_resp_version(v->lua),
                                .nested = true,
                                .in_script = true,
                                .run = x};
    int64_t budget = x->current.work_left = scripts_work_left(v->lua);
    x->current.exhausted = EXHAUSTED_NOTHING;
    x->current.calls++;
    bool allowed = may_call(v, &c);
    if (allowed) {
        execute_call(v, &c);
        if (x->current.changed || c.cmd->flags & CMD_WRITE) {
            scripts_end_trial(v->lua);
        }
    }
    /* A command that cannot pay ends the script. No limit that a script meets takes its transaction back. */
    v->last_limit = x->current.exhausted;
    bool out_of_work = x->current.exhausted == EXHAUSTED_WORK ||
                       (x->current.exhausted == EXHAUSTED_REPLY && x->current.changed && x->env.limits->runs_to_end);
    scripts_add_work(v->lua, (uint64_t)(out_of_work ? budget + 1 : budget - x->current.work_left));
    x->current.exhausted = EXHAUSTED_NOTHING;
    report_script_call(&c, argv,
                       !allowed || v->last_limit == EXHAUSTED_MEMORY ? SCRIPT_CALL_REJECTED
                       : reply->len > 0 && reply->ptr[0] == '-'      ? SCRIPT_CALL_FAILED
                                                                     : SCRIPT_CALL_DONE);
}

/* --- The commands */

/* Runs the script, or only compiles it if `host` is NULL, and charges the unit and the group. */
static struct script_outcome run_stored(struct command_context *c, struct stored_script *s,
                                        struct script_request request, const struct script_host *host)
{
    struct execution *x = c->run;
    /* The transaction's other commands keep the work that they need to store their own arguments, unless they
     * are granted it one by one. */
    bool has_shares = c->nested && x->env.version >= FEATURE_COMMAND_WORK_LIMIT;
    int64_t reserve = has_shares ? 0 : (int64_t)x->current.unit->steps.len / 4, budget = x->current.work_left - reserve;
    if (!in_entry(x) && !x->is_dry_run && budget > TENTATIVE_WORK) {
        budget = TENTATIVE_WORK;
    }
    int64_t left = budget, unused = x->current.work_left - budget;
    request.text = s->text;
    request.sha = s->sha;
    bool is_seeded = execution_draw(x, &request.seed);
    if (!is_seeded) {
        uint64_t moment = in_entry(x) ? entry_of(x)->index : hints_random(hints_of(x));
        request.seed = hash_u64(hash_u64(cache_sm_secret(x->env.keys) ^ moment) + x->scripts_run++);
    }
    request.work = &left;
    if (x->env.limits->runs_to_end) {
        request.ceiling = ceiling_of(x->env.engine);
    }
    request.command_work = &x->current.script_command_work;
    uint64_t commands_before = *request.command_work;
    struct script_outcome outcome = scripts_run(x->env.lua, &request, host, c->reply);
    /* A script's own seed usually comes from TIME. */
    if (outcome.drew_random && (!is_seeded || outcome.set_seed)) {
        execution_note_unseeded_draw(x);
    }
    if (outcome.compile_work > 0 && in_entry(x)) {
        bool loads = host == NULL || s->class == SCRIPTS_LOADED;
        script_table_use(writable_table(x), s, !outcome.compiled ? SCRIPTS_INVALID : loads ? SCRIPTS_LOADED : s->class);
        left -= script_table_pays_compiling(writable_table(x), s) ? (int64_t)outcome.compile_work : 0;
    }
    report_script_compiled(x, outcome.from_image ? 0 : outcome.compile_work);
    x->current.work_left = budget <= 0 ? budget + unused : (left > 0 ? left : 0) + unused;
    x->current.needs_log |= budget - left >= TENTATIVE_WORK;
    charge_group(x, (uint64_t)(budget - left) + *request.command_work - commands_before);
    return outcome;
}

static void on_abort(struct command_context *c, const struct script_call *call, enum script_abort_reason why)
{
    struct execution *x = c->run;
    if (command_lacks_entry(c)) {
        /* Refund the script only if one of its commands needed an entry. One that hit a limit may have overspent. */
        c->refunds_work = x->current.refunded_work > 0;
        return;
    }
    struct ceiling_state *state = &writer_of(x)->engine->ceiling;
    if (why == SCRIPT_INTERRUPTED) {
        runaways_put_error(call->sha, c->reply);
    } else if (why != SCRIPT_PANICKED && x->env.limits->runs_to_end) {
        x->current.exhausted = EXHAUSTED_WORK; /* This refuses a transaction that has changed nothing. */
        runaways_add(state, call, x->env.now_ms);
        if (x->env.version >= FEATURE_BOUNDED_PAUSES) {
            runaways_allow_for_pause(state, x->env.now_ms);
        }
        const char *setting = why == SCRIPT_OUT_OF_WORK ? ceiling_setting_name(x) : "SCRIPT_MEMORY";
        if (x->current.lacks_memory) {
            command_error(c, "ERR",
                          "the script was ended: its commands need more memory than a script may have (SCRIPT_MEMORY). "
                          "What it wrote stays. script: %s",
                          call->sha);
        }
        report_ceiling(x, setting, call->sha);
        unit_notes_add_runaway(c, call->sha, setting);
    }
}

bool eval_run_script(struct command_context *c, struct stored_script *s)
{
    struct script_call call;
    if (!script_call_parse(c->argv, c->argc, s->sha, &call)) {
        command_syntax_error(c);
        return false;
    }
    /* A script that is in use must not be evicted, so it renews its place in the table from time to time. */
    if (!in_entry(c->run) && !c->run->is_dry_run &&
        (s->is_unrepeatable || !script_table_is_warm(table_of(c->run), s)) && command_lacks_entry(c)) {
        return false;
    }
    unsigned flags = shebang_flags(s->text);
    uint32_t n_keys = call.n_keys;
    struct invocation v = {.eval = c,
                           .text = s->text,
                           .lua = c->run->env.lua,
                           .n_keys = n_keys,
                           .read_only = c->cmd->flags & CMD_READ || flags & SHEBANG_NO_WRITES};
    c->run->current.cleaning = 0;
    if (flags != 0 && !v.read_only &&
        !admission_rule_of(c->run->env.version)->memory_admits_script(c, s->text, flags & SHEBANG_ALLOW_OOM)) {
        return false;
    }
    slice_t *stripped_keys = c->db != 0 ? xmalloc((n_keys + 1) * sizeof *stripped_keys) : NULL;
    for (uint32_t i = 0; i < n_keys && c->db != 0; i++) {
        stripped_keys[i] = database_name(c->argv[3 + i]);
    }
    struct script_request request = {.keys = c->db != 0 ? stripped_keys : c->argv + 3,
                                     .n_keys = v.n_keys,
                                     .args = c->argv + 3 + n_keys,
                                     .n_args = c->argc - 3 - v.n_keys};
    /* A script in a transaction gets no trial, because the other commands would run without it. */
    const struct ceiling_state *state = &c->run->env.engine->ceiling;
    if (runaways_exist(state, c->now_ms) && !c->nested &&
        runaways_restraint(state, &call, c->now_ms) != RESTRAINT_NONE) {
        request.trial_work = ceiling_of(c->run->env.engine).work / TRIAL_SHARE;
    }
    report_script_begin(c);
    enum script_abort_reason aborted =
        run_stored(c, s, request, &(struct script_host){&v, call_command, check_access}).aborted;
    if (aborted != SCRIPT_NOT_ABORTED) {
        on_abort(c, &call, aborted);
    }
    report_script_end(c, s);
    /* A transaction that has changed nothing yet is refused together with its script. */
    if ((v.last_limit == EXHAUSTED_MEMORY || v.last_limit == EXHAUSTED_REPLY) && c->reply->ptr[c->reply_start] == '-' &&
        command_limits(c)->runs_to_end) {
        c->run->current.exhausted = v.last_limit;
    }
    free(stripped_keys);
    free(v.sorted_keys);
    buf_fini(&v.names);
    buf_fini(&v.argv);
    buf_fini(&v.stripped);
    return aborted == SCRIPT_NOT_ABORTED;
}

void eval_command(struct command_context *c)
{
    if (!in_entry(c->run)) {
        command_lacks_entry(c); /* The text has to be stored. */
    } else if (!scripts_is_too_long(c->argv[1], command_limits(c)->script_text_bytes, c->reply)) {
        eval_run_script(c, script_table_add(writable_table(c->run), c->argv[1]));
    }
}

void evalsha_command(struct command_context *c)
{
    struct stored_script *s = script_table_find(table_of(c->run), c->argv[1]);
    if (s != NULL) {
        eval_run_script(c, s);
    } else {
        command_error(c, "NOSCRIPT", "No matching script. Please use EVAL.");
    }
}

void script_command(struct command_context *c)
{
    struct execution *x = c->run;
    const struct script_table *table = table_of(x);
    bool may_write = x->current.unit->flags & UNIT_SCRIPTS;
    if (slice_ieq(c->argv[1], "EXISTS")) {
        resp_array(c->reply, c->argc - 1);
        resp_int(c->reply, x->env.group);
        for (uint32_t i = 2; i < c->argc; i++) {
            resp_int(c->reply, script_table_find(table, c->argv[i]) != NULL);
        }
    } else if (slice_ieq(c->argv[1], "SHOW") && c->argc == 3) {
        const struct stored_script *s = script_table_find(table, c->argv[2]);
        s != NULL ? resp_bulk(c->reply, s->text) : resp_null(c->reply);
    } else if (may_write && command_lacks_entry(c)) {
        return;
    } else if (slice_ieq(c->argv[1], "FLUSH") && may_write) {
        script_table_clear(writable_table(x));
        report_scripts_flushed(x);
        x->current.changed = true;
        x->current.reversible = false;
        resp_array(c->reply, 1);
        resp_int(c->reply, x->env.group);
    } else if (!slice_ieq(c->argv[1], "LOAD") || c->argc != 3 || !may_write) {
        command_syntax_error(c);
    } else if (!scripts_is_too_long(c->argv[2], command_limits(c)->script_text_bytes, c->reply)) {
        struct stored_script *s = script_table_add(writable_table(x), c->argv[2]);
        if (run_stored(c, s, (struct script_request){0}, NULL).compiled) {
            resp_bulk_str(c->reply, s->sha);
        }
    }
}
