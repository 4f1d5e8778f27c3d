/* EVAL and its like: a script becomes one entry of the group that has its keys, where every replica runs it (cache_sm_script.c). Its text travels with it, so that
 * no replica has to remember any. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/legacy/replay/script_calls.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "lua/scripts.h"
#include "nodes/replicated/engine/scripting.h"
#include "nodes/access/accounts.h"
#include "utils/database.h"

#include <stdlib.h>

enum { SHORT_TEXT_BYTES = 4096 };

/* Returns true if the connection's user has more than one selector (set of permissions), so that the commands it may
 * run depend on the key, topic or resource. */
static bool access_depends_on_names(const struct conn *c)
{
    return c->authenticated && c->account->rights.n > 1;
}

static bool may_with_all(const struct call *c, const char *command, const struct script_args *w)
{
    bool may = true;
    for (uint32_t i = 0; i < w->n_keys && may; i++) {
        slice_t name = database_name(w->keys[i]);
        may = access_may(c->n, c->conn, command, &name);
    }
    return may;
}

/* The commands that this client may not send, or not with one of the keys: a script must not do them for it. */
static void put_denied_of(const struct call *c, const struct script_args *w, const char *(*at)(uint32_t i), struct buf *out)
{
    const char *name;
    for (uint32_t i = 0; (name = at(i)) != NULL; i++) {
        if (!access_may(c->n, c->conn, name, NULL) || (access_depends_on_names(c->conn) && !may_with_all(c, name, w))) {
            buf_append_str(out, name);
            buf_put_u8(out, ' ');
        }
    }
}

static void put_denied(const struct call *c, const struct script_args *w, struct buf *out)
{
    if (!access_is_unrestricted(c->conn)) {
        put_denied_of(c, w, cache_script_command, out);
        put_denied_of(c, w, cache_callable_name, out);
    }
}

static bool one_group(struct call *c, const struct script_args *w)
{
    for (uint32_t i = 1; i < w->n_keys; i++) {
        if (cache_group(c->n, w->keys[i]) != cache_group(c->n, w->keys[0])) {
            call_error(c, "CROSSGROUP", "the keys of this script live in different groups. " CROSSGROUP_HINT);
            return false;
        }
    }
    return true;
}

static bool may_run(struct call *c)
{
    if (c->n->cluster_version < FEATURE_SCRIPTS) {
        call_error(c, "LOADING", "scripts need version %u of the cluster, which has %u: retry if it was started just now, else upgrade every node and send CLUSTER.UPGRADE. "
                                 "Those of known lock libraries run before", FEATURE_SCRIPTS, c->n->cluster_version);
        return false;
    }
    return true;
}

static void run(struct call *c, slice_t text, const struct script_args *w, slice_t denied, bool reads_only)
{
    uint8_t bytes[DATABASE_PREFIX_MAX];
    slice_t prefix = slice_of(bytes, database_prefix(c->conn->db, bytes));
    struct cache_script script = {.prefix = prefix, .text = text, .keys = w->keys, .n_keys = w->n_keys, .args = w->args, .n_args = w->n_args, .denied = denied, .reads_only = reads_only};
    script.user = access_id_user(c);
    if (!may_run(c) || !one_group(c, w)) {
        return;
    }
    uint32_t group = cache_group(c->n, w->n_keys > 0 ? w->keys[0] : prefix);
    for (uint32_t i = 0; i < w->n_keys && cache_conn(c->conn)->track_bcast; i++) {
        track_unsent_read(c->n, c->conn, c->slot, &w->keys[i]);
    }
    if (c->transaction == NULL) {
        script_pipeline(c, group, &script);
        return;
    }
    cache_conn(c->conn)->tracks_txn = track_wants(c->conn);
    struct request *r = cache_atomic_begin(c, group, CACHE_MULTI_SCRIPT);
    cache_put_script(&r->payload, &script);
    c->any_group = w->n_keys == 0;
    call_submit(c, r);
}

static void eval(struct call *c, const struct known_script *known, slice_t text)
{
    bool reads_only = c->cmd->flags & CMD_READ;
    struct script_args w;
    struct buf denied = {0};
    if (!script_args_parse(c, &w)) {
        return;
    }
    put_denied(c, &w, &denied);
    if (known != NULL && c->conn->batching && !call_alone(c)) { /* it may be an operation of another kind */
        buf_fini(&denied);
        return;
    }
    bool native = known != NULL && denied.len == 0 && !reads_only && known_script_run(c, known, &w);
    if (!native && text.ptr == NULL) { /* only its hash is known here */
        call_error(c, "NOSCRIPT", "No matching script. Please use EVAL.");
    } else if (!native) {
        run(c, text, &w, buf_slice(&denied), reads_only);
    }
    buf_fini(&denied);
}

/* Compiling counts against what the doors may do in one turn, like copying a large value. */
static bool compile_here(struct call *c, slice_t text, struct buf *error)
{
    enum { WORK_PER_BYTE = 16 };
    struct scripts *engine = cache_scripts(c->n);
    uint64_t before = scripts_work_done(engine);
    bool ok = scripts_compile(engine, text, error);
    c->n->doors->turn_bytes += (scripts_work_done(engine) - before) / WORK_PER_BYTE;
    return ok;
}

/* Returns true if the command has to compile in a later turn. Its connection is resumed then. */
static bool waits_for_turn(struct call *c)
{
    const struct doors *d = c->n->doors;
    return d->turn_bytes >= d->turn_max && c->transaction == NULL && c->deferred == NULL && !call_admit_big_reply(c);
}

/* NULL: the text cannot be run, and takes no other's place. */
static const struct stored_script *learn(struct call *c, slice_t text)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    struct buf error = {0};
    script_sha(text, sha);
    const struct stored_script *s = local_script_find(c->n, slice_str(sha));
    /* A transaction cannot wait for its turn. A long text then goes unchecked, and fails when it runs if it is wrong. */
    const struct doors *d = c->n->doors;
    bool unchecked = c->transaction != NULL && text.len > SHORT_TEXT_BYTES && text.len <= SCRIPT_TEXT_BYTES && d->turn_bytes >= d->turn_max;
    if (s == NULL && !waits_for_turn(c) && (unchecked || compile_here(c, text, &error))) {
        s = local_script_add(c->n, text);
    }
    buf_fini(&error);
    return s;
}

static void handle_eval(struct call *c)
{
    const struct stored_script *s = learn(c, c->argv[1]);
    if (!c->again) {
        eval(c, s != NULL ? known_script_of(s->text) : NULL, c->argv[1]);
    }
}

static void handle_evalsha(struct call *c)
{
    const struct stored_script *s = local_script_find(c->n, c->argv[1]);
    const struct known_script *known = s != NULL ? known_script_of(s->text) : known_script_by_sha(c->argv[1]);
    if (s == NULL && known == NULL) {
        call_error(c, "NOSCRIPT", "No matching script. Please use EVAL.");
    } else {
        eval(c, known, s != NULL ? s->text : SLICE_NONE);
    }
}

static void script_exists(struct call *c)
{
    resp_array(c->reply, c->argc - 2);
    for (uint32_t i = 2; i < c->argc; i++) {
        resp_int(c->reply, local_script_find(c->n, c->argv[i]) != NULL || known_script_by_sha(c->argv[i]) != NULL);
    }
}

static void script_load(struct call *c)
{
    if (!waits_for_turn(c) && compile_here(c, c->argv[2], c->reply)) {
        resp_bulk_str(c->reply, local_script_add(c->n, c->argv[2])->sha);
    }
}

/* As in Redis, but for what is not here. */
static void script_help(struct call *c)
{
    static const char *const lines[] = {
        "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.",
        "FLUSH [ASYNC|SYNC]",
        "    Flush the Lua scripts cache of this node.",
        "KILL",
        "    Kill the currently executing Lua script. None is: each ends by itself after a",
        "    bounded amount of work.",
        "LOAD <script>",
        "    Load a script into the scripts cache of this node without executing it.",
    };
    command_help(c->reply, "SCRIPT", lines, sizeof lines / sizeof lines[0]);
}

static void handle_script(struct call *c)
{
    slice_t sub = c->argv[1];
    bool mode = c->argc == 3 && (slice_ieq(c->argv[2], "ASYNC") || slice_ieq(c->argv[2], "SYNC"));
    if (slice_ieq(sub, "LOAD") && c->argc == 3) {
        script_load(c);
    } else if (slice_ieq(sub, "EXISTS") && c->argc > 2) {
        script_exists(c);
    } else if (slice_ieq(sub, "FLUSH") && (c->argc == 2 || mode)) {
        script_table_clear(&cache_doors(c->n)->scripts);
        resp_simple(c->reply, "OK");
    } else if (slice_ieq(sub, "FLUSH") && c->argc == 3) {
        call_error(c, "ERR", "SCRIPT FLUSH only support SYNC|ASYNC option");
    } else if (slice_ieq(sub, "HELP") && c->argc == 2) {
        script_help(c);
    } else if (slice_ieq(sub, "KILL") && c->argc == 2) { /* it would be over before this command is read */
        call_error(c, "NOTBUSY", "No scripts in execution right now.");
    } else {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try SCRIPT HELP.", shown_length(sub), (const char *)sub.ptr);
    }
}

const struct legacy_row cmd_script_rows[] = {
    {"EVAL", -3, CMD_WRITE | CMD_MANY_ARGS | CMD_TXN_OK | CMD_BATCHABLE | CMD_METRIC(CACHE_WRITE), handle_eval},
    {"EVAL_RO", -3, CMD_READ | CMD_MANY_ARGS | CMD_TXN_OK | CMD_BATCHABLE | CMD_METRIC(CACHE_READ), handle_eval},
    {"EVALSHA", -3, CMD_WRITE | CMD_MANY_ARGS | CMD_TXN_OK | CMD_BATCHABLE | CMD_METRIC(CACHE_WRITE), handle_evalsha},
    {"EVALSHA_RO", -3, CMD_READ | CMD_MANY_ARGS | CMD_TXN_OK | CMD_BATCHABLE | CMD_METRIC(CACHE_READ), handle_evalsha},
    {"SCRIPT", -2, CMD_READ | CMD_TXN_OK, handle_script},
    {0},
};
