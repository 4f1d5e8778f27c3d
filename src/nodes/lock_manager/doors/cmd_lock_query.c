/* LOCK.* and SESSION.* commands that read: one query, answered by the group's leader after a confirmed read round. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "nodes/replicated/commands/service_commands.h"
#include "utils/limits.h"

static void ask(struct call *c, uint32_t group, const struct lock_query *q)
{
    struct request *r = call_request(c, group, REQUEST_READ, false);
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_query_encode(&r->payload, q);
    call_submit(c, r);
}

void ask_about_resource(struct call *c, const struct lock_query *q)
{
    ask(c, lock_home(c->n, q->resource), q);
}

static void handle_lock_check(struct call *c)
{
    struct parser p = call_parser(c);
    struct lock_query q;
    if (lock_parse_query(&p, LOCK_Q_CHECK, &q)) {
        ask_about_resource(c, &q);
    }
}

static void handle_lock_verify(struct call *c)
{
    struct lock_query q = {.kind = LOCK_Q_VERIFY, .resource = c->argv[1], .owner = c->argv[4]};
    struct parser p = call_parser(c);
    bool has_meta = c->argc == 7 && slice_ieq(c->argv[5], "META");
    if (c->argc != 5 && !has_meta) {
        call_error(c, "ERR", "syntax error: LOCK.VERIFY resource token <SHARED | EXCLUSIVE> owner [META bytes]");
        return;
    }
    q.meta = has_meta ? c->argv[6] : SLICE_NONE;
    if (arg_name(c, q.resource, "the resource", LIMIT_KEY_BYTES) &&
        arg_u64(c, c->argv[2], "the token", 0, UINT64_MAX, &q.token) && lock_parse_mode(&p, c->argv[3], &q.mode) &&
        arg_name(c, q.owner, "the owner", 4 * LIMIT_OWNER_BYTES) &&
        (!has_meta || arg_name(c, q.meta, "META", LIMIT_META_BYTES))) {
        ask_about_resource(c, &q);
    }
}

static void handle_lock_info(struct call *c)
{
    struct parser p = call_parser(c);
    struct lock_query q;
    if (lock_parse_query(&p, LOCK_Q_INFO, &q)) {
        ask_about_resource(c, &q);
    }
}

static void handle_lock_list(struct call *c)
{
    struct lock_query q = {.kind = LOCK_Q_LIST, .count = 100};
    uint64_t group = 0;
    int64_t only = -1;
    for (uint32_t i = 1; i < c->argc; i += 2) {
        if (i + 1 >= c->argc) {
            call_error(c, "ERR", "syntax error: LOCK.LIST [MATCH pattern] [OWNER pattern] [GROUP group] [CURSOR cursor] [COUNT count]");
            return;
        }
        slice_t word = c->argv[i], arg = c->argv[i + 1];
        bool ok = true;
        if (slice_ieq(word, "MATCH")) {
            q.match = arg;
            ok = arg_name(c, arg, "MATCH", LIMIT_KEY_BYTES);
        } else if (slice_ieq(word, "OWNER")) {
            q.owner = arg;
            ok = arg_name(c, arg, "OWNER", LIMIT_KEY_BYTES) && arg_needs_version(c, "OWNER", FEATURE_LOCK_INSPECTION);
        } else if (slice_ieq(word, "CURSOR")) {
            ok = arg_u64(c, arg, "CURSOR", 0, UINT64_MAX, &q.cursor);
        } else if (slice_ieq(word, "GROUP")) {
            ok = arg_u64(c, arg, "GROUP", 0, c->n->opt.groups - 1, &group);
            only = (int64_t)group;
        } else if (slice_ieq(word, "COUNT")) {
            ok = arg_u32(c, arg, "COUNT", 1, 10000, &q.count);
        } else {
            call_error(c, "ERR", "syntax error: LOCK.LIST [MATCH pattern] [OWNER pattern] [GROUP group] [CURSOR cursor] [COUNT count]");
            ok = false;
        }
        if (!ok) {
            return;
        }
    }
    call_walk(c, &q, only);
}

static void handle_lock_waitgraph(struct call *c)
{
    struct lock_query q = {.kind = LOCK_Q_WAITGRAPH};
    uint64_t group = 0;
    int64_t only = -1;
    for (uint32_t i = 1; i < c->argc; i++) {
        if (slice_ieq(c->argv[i], "DOT")) {
            q.kind = LOCK_Q_DOT;
        } else if (slice_ieq(c->argv[i], "GROUP") && i + 1 < c->argc) {
            if (!arg_u64(c, c->argv[++i], "GROUP", 0, c->n->opt.groups - 1, &group)) {
                return;
            }
            only = (int64_t)group;
        } else {
            call_error(c, "ERR", "syntax error: LOCK.WAITGRAPH [DOT] [GROUP group]");
            return;
        }
    }
    call_walk(c, &q, only);
}

static void handle_session_list(struct call *c)
{
    struct lock_query q = {.kind = LOCK_Q_SESSIONS, .count = LIMIT_LISTED_SESSIONS};
    if (c->argc == 1) {
        ask(c, 0, &q);
    } else if (c->argc != 3 || !slice_ieq(c->argv[1], "AFTER")) {
        call_error(c, "ERR", "syntax error: SESSION.LIST [AFTER session]");
    } else if (arg_u64(c, c->argv[2], "AFTER", 0, UINT64_MAX - 1, &q.cursor) && arg_needs_version(c, "AFTER", FEATURE_WHOLE_LISTINGS)) {
        q.cursor++;
        ask(c, 0, &q);
    }
}

static void handle_lock_watch(struct call *c)
{
    if (!arg_name(c, c->argv[1], "the resource", LIMIT_KEY_BYTES)) {
        return;
    }
    uint32_t group = lock_home(c->n, c->argv[1]);
    if (c->conn->proto != 3) {
        call_error(c, "ERR", "LOCK.WATCH pushes need RESP3: send HELLO 3 first");
    } else if (!c->n->groups[group].hosted) {
        call_error(c, "ERR", "this node has no replica of the lock's group %u: send LOCK.WATCH to one that has (CLUSTER.GROUPS names them)", group);
    } else {
        watch_add(c->n, c->conn, c->argv[1]);
        resp_simple(c->reply, "OK");
    }
}

static void handle_lock_unwatch(struct call *c)
{
    resp_int(c->reply, watch_remove(c->n, c->conn, c->argv[1]));
}

static const struct command ROWS[] = {
    {"LOCK.CHECK", 3, CMD_READ | CMD_TXN_OK | CMD_METRIC(LOCK_READ), handle_lock_check, "lock", "Returns 1 if this token holds the lock, or is its newest one although the lock has expired. Otherwise returns 0 and the newest token.", "resource token",
     "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), lock_check_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_query},
    {"FENCE.CHECK", 3, CMD_READ | CMD_TXN_OK | CMD_METRIC(LOCK_READ), handle_lock_check, "lock", "The same as LOCK.CHECK.", "resource token", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), lock_check_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_query},
    {"LOCK.VERIFY", -5, CMD_READ | CMD_METRIC(LOCK_READ), handle_lock_verify, "lock",
     "Returns the milliseconds for which this owner still holds the lock with this token, or 0 if it does not. The lock must have this mode or a stronger one, and this META if one is given. Under PBFT, trust the result only if f+1 nodes confirm it.",
     "resource token <SHARED | EXCLUSIVE> owner [META bytes]", "0.6.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1)},
    {"LOCK.INFO", 2, CMD_READ | CMD_TXN_OK | CMD_METRIC(LOCK_READ), handle_lock_info, "lock", "Shows holders, waiters and the newest token of a resource.", "resource", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource"), lock_info_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_query},
    {"LOCK.LIST", -1, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(LOCK_READ), handle_lock_list, "lock", "Lists the locks that have a holder or a waiter, page by page. OWNER selects those with a matching holder or waiter.",
     "[MATCH pattern] [OWNER pattern] [GROUP group] [CURSOR cursor] [COUNT count]", "0.1.0", FEATURE_ENGINE, NAMES(0, 0, 0, {.reply_names = "resource"})},
    {"LOCK.WAITGRAPH", -1, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(LOCK_READ), handle_lock_waitgraph, "lock", "Shows who waits for whom, as edges or as Graphviz text.",
     "[DOT] [GROUP group]", "0.1.0", FEATURE_ENGINE, NAMES(0, 0, 0, {.reply_names = "resource"})},
    {"LOCK.WATCH", 2, CMD_READ | CMD_METRIC(LOCK_READ), handle_lock_watch, "lock",
     "Subscribes to the events of a resource, as RESP3 pushes: granted, released, expired, forced, contended and converted. After the event moved, some may be missing: watch again, at another node if this one refuses, and then read LOCK.INFO.", "resource", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1)},
    {"LOCK.UNWATCH", 2, CMD_READ | CMD_METRIC(LOCK_READ), handle_lock_unwatch, "lock", "Cancels LOCK.WATCH.", "resource", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1)},
    {"SESSION.LIST", -1, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(SESSION), handle_session_list, "session", "Lists all sessions, or with AFTER the next page of those with a higher ID.", "[AFTER session]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_lock_query_rows = COMMAND_TABLE(ROWS);
