/* The handlers of EVAL, EVALSHA and SCRIPT, which run on the client's node (scripting.h).
 *
 * A script is known to the cluster if any group has it. A group that lacks a script gets it from the node that wants to
 * run it there: from the client's EVAL, or from another group. */
#include "nodes/keyspace/host/ceiling_votes.h"
#include "nodes/keyspace/host/choose_receiver_counts.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/scripting.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/metadata/command_metadata.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/keyspace/routing/script_control.h"
#include "nodes/keyspace/routing/split_script.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/hash.h"

#include <stdlib.h>

/* Appends the user's rules. Password hashes are left out, because they must not reach other groups' logs. */
static void put_rules(const struct call *c, struct buf *out)
{
    if (access_is_unrestricted(c->conn)) {
        buf_put_bytes(out, SLICE_NONE);
        return;
    }
    struct buf rules = {0};
    slice_t line = buf_slice(&c->conn->account->line);
    buf_append_str(&rules, "on");
    for (slice_t token; (token = access_next_token(&line)).len > 0;) {
        if (token.ptr[0] != '#' && !slice_eq(token, SLICE_LIT("worker"))) {
            buf_put_u8(&rules, ' ');
            buf_append_slice(&rules, token);
        }
    }
    buf_put_bytes(out, buf_slice(&rules));
    buf_fini(&rules);
}

void scripts_put_caller(const struct call *c, bool text_needs_counts, struct buf *out)
{
    if (c->transaction != NULL && c->transaction->script_info.len > 0) {
        return;
    }
    bool has_ttl = c->n->opt.lock_ttl_ms != LOCK_TTL_MS_DEFAULT;
    struct buf counts = {0};
    receiver_counts_put(c, text_needs_counts || c->transaction != NULL, &counts);
    buf_put_u8(out,
               (has_ttl ? SCRIPT_INFO_LOCK_TTL : 0) | SCRIPT_INFO_SEED | (counts.len > 0 ? SCRIPT_INFO_RECEIVERS : 0));
    buf_put_u64(out, access_id_user(c));
    put_rules(c, out);
    if (has_ttl) {
        buf_put_u64(out, c->n->opt.lock_ttl_ms);
    }
    /* The keyed hash keeps the output of the node's generator out of the log. */
    uint8_t drawn[sizeof(uint64_t)];
    le64_put(drawn, prng_u64(&c->n->prng));
    buf_put_u64(out, hash_bytes(c->n->hash_key, slice_of(drawn, sizeof drawn)) | 1);
    if (counts.len > 0) {
        buf_put_bytes(out, buf_slice(&counts));
        buf_fini(&counts);
    }
}

static uint32_t group_of_database(const struct call *c)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    return cache_group(c->n, slice_of(prefix, database_prefix(c->conn->db, prefix)));
}

/* --- EVAL and EVALSHA */

static const struct stored_script *replica_script(struct node *n, uint32_t group, slice_t sha)
{
    return n->groups[group].hosted ? script_table_find(&engine_machine(&n->groups[group])->scripts, sha) : NULL;
}

/* Records whether this node has sent a script's text to a group, and returns what was recorded before. */
static bool mark_sent(struct node *n, uint32_t group, slice_t sha, bool sent)
{
    struct sent_scripts *all = &engine_node(n)->sent_scripts;
    uint64_t hash = hash_bytes(group, sha), *slot = &all->hashes[hash % (sizeof all->hashes / sizeof hash)];
    bool before = *slot == hash;
    *slot = sent ? hash : 0;
    return before;
}

/* Returns true if the group probably has the script by the time that the call reaches it. Otherwise the caller must
 * send the text. A wrong guess costs a round trip. */
static bool may_omit_text(struct call *c, uint32_t group, slice_t sha)
{
    const struct transaction *t = c->transaction;
    bool known = mark_sent(c->n, group, sha, true) || replica_script(c->n, group, sha) != NULL;
    return known && !(t != NULL && t->script_info.len > 0 && t->script_info.ptr[0] & SCRIPT_INFO_FLUSHES);
}

const struct stored_script *local_script_find(struct node *n, slice_t sha)
{
    struct stored_script *s = script_table_find(&cache_doors(n)->scripts, sha);
    if (s != NULL) {
        script_table_use(&cache_doors(n)->scripts, s, SCRIPTS_LOADED);
    }
    return s;
}

const struct stored_script *local_script_add(struct node *n, slice_t text)
{
    struct script_table *table = &cache_doors(n)->scripts;
    struct stored_script *s = script_table_add(table, text);
    script_table_use(table, s, SCRIPTS_LOADED);
    script_table_trim(table, &LIMITS_OF_VERSION_8);
    return s;
}

void scripts_forget(struct node *n)
{
    engine_node(n)->sent_scripts = (struct sent_scripts){0};
    if (n->doors != NULL) {
        script_table_clear(&cache_doors(n)->scripts);
    }
}

/* Sends the call as EVAL or as EVALSHA. `text` is NULL if this node does not have it. */
static void submit_script(struct call *c, uint32_t group, slice_t sha, const slice_t *text, uint32_t n_keys)
{
    static const char *const names[2][2] = {{"EVAL", "EVAL_RO"}, {"EVALSHA", "EVALSHA_RO"}};
    struct buf info = {0}, omitted = {0};
    bool by_sha = text == NULL || may_omit_text(c, group, sha);
    slice_t *argv = xmalloc(c->argc * sizeof *argv);
    memcpy(argv, c->argv, c->argc * sizeof *argv);
    argv[0] = slice_str(names[by_sha][(c->cmd->flags & CMD_READ) != 0]);
    argv[1] = by_sha ? sha : *text;
    argv[2] = n_keys == 0 ? SLICE_LIT("0") : argv[2]; /* It may have been written as "-0". */
    if (by_sha && text != NULL) {
        buf_put_bytes(&omitted, *text);
    }
    const struct stored_script *stored = replica_script(c->n, group, sha);
    scripts_put_caller(c, stored == NULL || stored->needs_counts, &info);
    subscriptions_note_publisher(c);
    engine_submit(c, &(struct engine_call){.cmd = engine_find_command(c->n, argv[0]),
                                           .argv = argv,
                                           .argc = c->argc,
                                           .db = c->conn->db,
                                           .of_worker = access_is_worker(c->conn),
                                           .script_info = buf_slice(&info),
                                           .omitted_scripts = buf_slice(&omitted)});
    free(argv);
    buf_fini(&info);
    buf_fini(&omitted);
}

/* Returns true if the user may run all commands of the lock libraries' scripts on these keys. */
static bool may_run_natively(const struct call *c, const struct script_args *w)
{
    static const char *const commands[] = {"GET", "SET", "DEL", "EXISTS", "PTTL", "PEXPIRE"};
    bool may = c->cmd->flags & CMD_WRITE && c->n->layout.has_keys;
    for (uint32_t i = 0; may && i < w->n_keys && !access_is_unrestricted(c->conn); i++) {
        slice_t name = name_strip_db_prefix(c->conn, w->keys[i]);
        for (size_t k = 0; may && k < sizeof commands / sizeof commands[0]; k++) {
            may = access_may(c->n, c->conn, commands[k], c->conn->db != 0 ? &name : &w->keys[i]);
        }
    }
    return may;
}

/* Runs a lock library's script as plain commands where Lua would be slower or impossible: with write-back, for keys of
 * several groups, and for a SHA that was never loaded. Returns true if it has dealt with the call. */
static bool run_natively(struct call *c, const struct script_args *w, slice_t sha, const slice_t *text)
{
    bool needed = c->n->opt.cache_back;
    for (uint32_t i = 1; i < w->n_keys && !needed; i++) {
        needed = cache_group(c->n, w->keys[i]) != cache_group(c->n, w->keys[0]);
    }
    const struct known_script *k = text == NULL ? known_script_by_sha(sha) : needed ? known_script_of(*text) : NULL;
    const struct script_rules *rules = k != NULL && text != NULL ? ceiling_known_rules(c->n) : NULL;
    if (k == NULL || !may_run_natively(c, w) ||
        (rules != NULL && script_rules_find(rules, (const char *)sha.ptr) >= 0)) {
        return false;
    }
    if (text != NULL) {
        local_script_add(c->n, *text);
    }
    return !engine_may_split(c) || known_script_run(c, k, w);
}

static void handle_eval(struct call *c)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    struct script_args w;
    slice_t text = c->argv[1];
    bool has_text = c->cmd->exec == eval_command;
    if (!has_text && !script_sha_parse(c->argv[1], sha)) {
        call_error(c, "NOSCRIPT", "No matching script. Please use EVAL.");
        return;
    }
    if (!script_args_parse(c, &w) || scripts_is_too_long(text, doors_limits(c->n)->script_text_bytes, c->reply)) {
        return;
    }
    const struct stored_script *cached = has_text ? NULL : local_script_find(c->n, c->argv[1]);
    if (has_text) {
        script_sha(text, sha);
    } else if (cached != NULL) {
        text = cached->text;
    }
    const slice_t *known_text = has_text || cached != NULL ? &text : NULL;
    if (!run_natively(c, &w, slice_str(sha), known_text)) {
        uint32_t group = w.n_keys > 0 ? cache_group(c->n, w.keys[0]) : group_of_database(c);
        submit_script(c, group, slice_str(sha), known_text, w.n_keys);
    }
}

/* --- Requests to several groups */

/* A SCRIPT command, or a search for missing scripts, that waits for the replies of groups. */
struct script_gather {
    struct cache_join join;
    struct buf step, info; /* of the units that it sends; only those that write have script_info */
    struct buf texts;      /* those that a search has found */
    struct buf found;      /* a byte for each SHA */
    uint32_t missing;
    bool replies_early;
    bool is_pipelined; /* later commands of its connection may be in flight */
    /* A search records the queue that waits for it, the group that lacks the scripts, and the last SHA. */
    struct client_queue *queue;
    uint32_t group;
    slice_t sha;
};

static void free_gather(struct gather *g)
{
    struct script_gather *s = (struct script_gather *)g;
    struct buf *all[] = {&s->step, &s->info, &s->texts, &s->found};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        buf_fini(all[i]);
    }
}

/* Sends the gather's step to a group. The reply is passed to the gather under `number`.
 *
 * A pipeline keeps its order although EXISTS has two stages. Later commands in other groups wait for the first stage,
 * and the second is queued ahead of them. */
static void ask_group(struct node *n, struct script_gather *s, uint32_t group, uint32_t number, bool is_first)
{
    bool writes = s->info.len > 0;
    struct unit unit = {writes ? UNIT_SCRIPTS : 0, SLICE_NONE, buf_slice(&s->info), buf_slice(&s->step)};
    struct unit_route route = {.group = group,
                               .order = is_first ? ORDER_STRICT : ORDER_KEYS,
                               .goes_first = !is_first && s->is_pipelined,
                               .reads_only = !writes,
                               .cookie = cache_ask_new(n, s->join.g.conn, 0, writes, &s->join, number)};
    gather_expect(&s->join.g, 1);
    client_queue_add(n, s->join.g.conn, &unit, &route);
}

/* Scripts on keys must work while separate queue or lock nodes are down. */
static bool is_optional(const struct node *n, uint32_t group)
{
    return n->layout.messages_apart && !node_group_serves(n, group, SERVICE_CACHE);
}

/* Asks all groups but one. The replies arrive under `number`, or under `optional_number` from an optional group. */
static void ask_other_groups(struct node *n, struct script_gather *s, uint32_t except, uint32_t number,
                             uint32_t optional_number)
{
    for (uint32_t group = 0; group < n->opt.groups; group++) {
        if (group != except && !(is_optional(n, group) && group_is_unreachable(n, group))) {
            ask_group(n, s, group, is_optional(n, group) ? optional_number : number, false);
        }
    }
}

static void note_found(struct script_gather *s, uint32_t i)
{
    s->missing -= !s->found.ptr[i];
    s->found.ptr[i] = true;
}

/* If a group has not replied, NOSCRIPT is still the most useful answer, because it makes the client send the text. */
static void end_search(struct node *n, struct gather *g, struct buf *reply)
{
    struct script_gather *s = (struct script_gather *)g;
    (void)reply;
    gather_leave(g);
    /* Many clients may miss the same script at once. Only the search that ends first sends its text. */
    if (s->found.len == 1 && s->missing == 0 && mark_sent(n, s->group, s->sha, true)) {
        buf_clear(&s->texts);
    }
    client_queue_supply_scripts(s->queue, buf_slice(&s->texts), s->missing > 0);
}

static void take_text(struct node *n, struct gather *g, uint32_t number, slice_t reply)
{
    struct script_gather *s = (struct script_gather *)g;
    struct reader r = reader_of(reply);
    struct resp_value v;
    if (resp_next(&r, &v) && v.type == RT_BULK && !s->found.ptr[number]) {
        buf_put_bytes(&s->texts, v.str);
        note_found(s, number);
    }
    if (s->missing == 0) {
        end_search(n, g, NULL);
    }
}

void scripts_search(struct node *n, uint32_t group, slice_t shas, struct client_queue *q)
{
    static const struct gather_kind kind = {
        .size = sizeof(struct script_gather), .take = take_text, .end = end_search, .fini = free_gather};
    struct script_gather *s = gather_new(n, &kind, NULL);
    s->queue = q;
    s->group = group;
    for (; s->missing < shas.len / SCRIPT_SHA_BYTES; s->missing++) {
        const slice_t argv[] = {SLICE_LIT("SCRIPT"), SLICE_LIT("SHOW"),
                                slice_of(shas.ptr + s->missing * SCRIPT_SHA_BYTES, SCRIPT_SHA_BYTES)};
        buf_clear(&s->step);
        step_put_command(&s->step, 0, 0, argv, 3);
        s->sha = slice_of(s->step.ptr + s->step.len - SCRIPT_SHA_BYTES, SCRIPT_SHA_BYTES);
        mark_sent(n, group, s->sha, false);
        buf_put_u8(&s->found, false);
        ask_other_groups(n, s, group, s->missing, s->missing);
    }
    gather_go(n, &s->join.g);
}

/* --- SCRIPT */

enum { FIRST_GROUP, OTHER_GROUP, OPTIONAL_GROUP };

static void put_script_reply(struct node *n, struct gather *g, struct buf *reply)
{
    const struct script_gather *s = (struct script_gather *)g;
    (void)n;
    if (s->info.len > 0) {
        resp_simple(reply, "OK");
        return;
    }
    resp_array(reply, (uint32_t)s->found.len);
    for (size_t i = 0; i < s->found.len; i++) {
        resp_int(reply, s->found.ptr[i]);
    }
}

/* LOAD needs only one group. EXISTS and FLUSH go to the others after the first, which may be that of a transaction. */
static void take_script_reply(struct node *n, struct gather *g, uint32_t number, slice_t reply)
{
    struct script_gather *s = (struct script_gather *)g;
    struct reader r = reader_of(reply);
    struct resp_value v, group;
    if (number == OPTIONAL_GROUP && split_script_timed_out(reply)) {
        return;
    }
    if (!resp_next(&r, &v) || v.type != RT_ARRAY || !resp_next(&r, &group)) {
        number == FIRST_GROUP ? gather_reply(n, g, reply) : gather_fail(g, reply);
        return;
    }
    for (uint32_t i = 0; i < s->found.len && resp_next(&r, &v); i++) {
        if (v.num == 1) {
            note_found(s, i);
        }
    }
    if (number == FIRST_GROUP && (s->info.len > 0 || s->missing > 0)) {
        ask_other_groups(n, s, (uint32_t)group.num, OTHER_GROUP, OPTIONAL_GROUP);
    }
    if (s->replies_early) {
        put_script_reply(n, g, &s->texts);
        gather_reply(n, g, buf_slice(&s->texts));
    }
}

static void submit_subcommand(struct call *c, bool writes, uint8_t info_flags)
{
    static const struct gather_kind kind = {
        .size = sizeof(struct script_gather), .take = take_script_reply, .end = put_script_reply, .fini = free_gather};
    struct script_gather *s = gather_new(c->n, &kind, c);
    struct transaction *t = c->transaction;
    step_put_command(&s->step, 0, 0, c->argv, c->argc);
    if (writes) {
        scripts_put_caller(&(struct call){.n = c->n, .conn = c->conn}, false, &s->info);
    }
    for (uint32_t i = 2; i < c->argc && !writes; i++) {
        bool here = local_script_find(c->n, c->argv[i]) || known_script_by_sha(c->argv[i]);
        buf_put_u8(&s->found, here);
        s->missing += !here;
    }
    if (t == NULL) {
        s->is_pipelined = c->joins_engine;
        ask_group(c->n, s, group_of_database(c), FIRST_GROUP, true);
        gather_go(c->n, &s->join.g);
        return;
    }
    if (writes) {
        scripts_put_caller(c, false, &t->script_info);
        t->script_info.ptr[0] |= info_flags;
        t->unit_flags |= UNIT_SCRIPTS;
        t->writes = true;
    }
    s->replies_early = c->conn->kind == DOOR_HTTP; /* An HTTP transaction replies as a whole, when it commits. */
    buf_append_slice(&t->steps, buf_slice(&s->step));
    transaction_join(t, &(struct transaction_step){.service = SERVICE_ENGINE,
                                                   .group = group_of_database(c),
                                                   .any_group = true,
                                                   .slot = c->slot,
                                                   .join = &s->join.g,
                                                   .number = FIRST_GROUP});
}

static void handle_script(struct call *c)
{
    static const char *const help[] = {
        "ALLOW <sha1>",
        "    Let a denied script run again.",
        "DENIED",
        "    List the denied scripts.",
        "DENY <sha1>",
        "    Refuse every call of a script in the cluster.",
        "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.",
        "FLUSH [ASYNC|SYNC]",
        "    Flush the Lua scripts cache of the cluster.",
        "KILL",
        "    Kill the currently executing Lua script. There never is one, because each",
        "    script ends by itself after a bounded amount of work.",
        "LOAD <script>",
        "    Load a script into the scripts cache of the cluster without executing it.",
    };
    slice_t sub = c->argv[1];
    bool mode = c->argc == 3 && (slice_ieq(c->argv[2], "ASYNC") || slice_ieq(c->argv[2], "SYNC"));
    if (!call_take_turn(c, slice_ieq(sub, "LOAD") || slice_ieq(sub, "EXISTS"))) {
        return;
    }
    if (slice_ieq(sub, "LOAD") && c->argc == 3) {
        /* A transaction may store the script in an optional group, which may be down when it is needed. */
        if (known_script_of(c->argv[2]) != NULL || (c->transaction != NULL && c->n->layout.messages_apart &&
                                                    c->argv[2].len <= LIMITS_OF_VERSION_8.script_text_bytes)) {
            local_script_add(c->n, c->argv[2]);
        }
        submit_subcommand(c, true, 0);
    } else if (slice_ieq(sub, "EXISTS") && c->argc > 2) {
        submit_subcommand(c, false, 0);
    } else if (slice_ieq(sub, "FLUSH") && (c->argc == 2 || mode)) {
        scripts_forget(c->n);
        submit_subcommand(c, true, SCRIPT_INFO_FLUSHES);
    } else if (slice_ieq(sub, "FLUSH") && c->argc == 3) {
        call_error(c, "ERR", "SCRIPT FLUSH only support SYNC|ASYNC option");
    } else if (access_controls_scripts(c->argv[0], sub) && c->argc == (slice_ieq(sub, "DENIED") ? 2 : 3)) {
        script_control_handle(c);
    } else if (slice_ieq(sub, "HELP") && c->argc == 2) {
        command_help(c->reply, "SCRIPT", help, sizeof help / sizeof help[0]);
    } else if (slice_ieq(sub, "KILL") && c->argc == 2) {
        call_error(c, "NOTBUSY", "No scripts in execution right now.");
    } else {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try SCRIPT HELP.",
                   shown_length(sub), (const char *)sub.ptr);
    }
}

static void handle_function(struct call *c)
{
    if (c->argc == 2 && slice_ieq(c->argv[1], "HELP")) {
        command_put_help(c);
        return;
    }
    call_error(c, "ERR", "there are no functions here: send the script with EVAL, or SCRIPT LOAD and EVALSHA");
}

#define SCRIPT_KEYS NAMES(0, 0, 0, {.kind = NAME_KEY, .first = 2, .has_count = true})
#define SCRIPT_ARGS " numkeys [key [key ...]] [arg [arg ...]]"

static const struct command ROWS[] = {
    {"EVAL", -3, KEY_WRITE | CMD_MANY_ARGS, handle_eval, "script", "Runs a Lua script atomically in one Raft group.",
     "script" SCRIPT_ARGS, "0.3.0", FEATURE_ENGINE, SCRIPT_KEYS, eval_command, TRAIT_RUNS_SCRIPT},
    {"EVAL_RO", -3, KEY_READ | CMD_MANY_ARGS, handle_eval, "script", "Runs a Lua script that may not write.",
     "script" SCRIPT_ARGS, "0.4.0", FEATURE_ENGINE, SCRIPT_KEYS, eval_command, TRAIT_RUNS_SCRIPT},
    {"EVALSHA", -3, KEY_WRITE | CMD_MANY_ARGS, handle_eval, "script",
     "Runs a script that the cluster knows by the SHA-1 of its text.", "sha1" SCRIPT_ARGS, "0.3.0", FEATURE_ENGINE,
     SCRIPT_KEYS, evalsha_command, TRAIT_RUNS_SCRIPT},
    {"EVALSHA_RO", -3, KEY_READ | CMD_MANY_ARGS, handle_eval, "script",
     "Runs a script that may not write, by the SHA-1 of its text.", "sha1" SCRIPT_ARGS, "0.4.0", FEATURE_ENGINE,
     SCRIPT_KEYS, evalsha_command, TRAIT_RUNS_SCRIPT},
    {"SCRIPT", -2, CMD_READ | CMD_REPLY_AUDITED | CMD_TXN_OK, handle_script, "script",
     "Stores a script in the cluster, checks whether scripts are stored, or removes all of them. Administrators can "
     "also deny scripts.",
     "<LOAD script | EXISTS sha1 [sha1 ...] | FLUSH [ASYNC | SYNC] | DENY sha1 | ALLOW sha1 | DENIED | KILL | HELP>",
     "0.3.0", FEATURE_ENGINE, NO_NAMES, script_command, TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN},
    {"FUNCTION", -2, CMD_READ, handle_function, "script", "Not supported: always returns an error.",
     "subcommand [arg [arg ...]]", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"FCALL", -3, CMD_WRITE, handle_function, "script", "Not supported: always returns an error.",
     "function" SCRIPT_ARGS, "0.4.0", FEATURE_ENGINE, SCRIPT_KEYS},
    {"FCALL_RO", -3, CMD_READ, handle_function, "script", "Not supported: always returns an error.",
     "function" SCRIPT_ARGS, "0.4.0", FEATURE_ENGINE, SCRIPT_KEYS},
};
const struct command_table script_rows = COMMAND_TABLE(ROWS);
