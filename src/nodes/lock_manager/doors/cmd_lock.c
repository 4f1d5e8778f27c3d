/* LOCK.* commands that change something: options to one operation for the resource's group.
 *
 * A lock without OWNER, SESSION or CONNECTION is owned by its own request: two such acquires of one resource exclude each
 * other, whatever connection they came from (connection pools; docs/internals/locks.md, "The lock table"). */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/stats/cross_slot_count.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/doors/stats/slot_span.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/lock_manager/doors/lock_door.h"

#include "utils/limits.h"
#include "utils/mutant.h"
#include "utils/number.h"

/* CONNECTION: the connection's own session, made at its first use; until it is there the command is not consumed. */
static bool use_connection_session(struct call *c, struct lock_arguments *o)
{
    struct conn_session *own = &lock_conn(c->conn)->session;
    if (!o->connection) {
        return true;
    }
    if (own->id == 0 && !own->failed) {
        conn_session_request(c->n, c->conn); /* the answer may come at once */
    }
    if (own->failed) {
        own->failed = false;
        call_error(c, "LOADING", "no session for this connection yet: nothing was done, retry");
        return false;
    }
    if (own->id == 0) {
        c->again = true;
        return false;
    }
    o->op.session = own->id;
    return true;
}

/* Appends 12 hexadecimal digits that distinguish this process from the node's earlier ones, whose locks may still be held. Request and
 * connection numbers begin again at each start, and so does the count of starts after a lost disk or a restore. */
static void append_process_id(const struct node *n, struct buf *text)
{
    enum { DIGITS = 12 };
    uint64_t origin = node_origin(n->opt.node_uuid, n->opt.incarnation);
    uint8_t *digits = buf_reserve(text, DIGITS);
    for (int i = 0; i < DIGITS; i++) {
        digits[i] = (uint8_t)"0123456789abcdef"[origin >> (60 - 4 * i) & 15];
    }
    text->len += DIGITS;
}

/* May lie in `text`. */
static slice_t default_owner(struct call *c, const struct lock_arguments *o, uint64_t seq, struct buf *text)
{
    if (o->op.owner.len > 0) {
        return o->op.owner;
    }
    buf_clear(text);
    if (o->op.session != 0 && !o->connection) {
        buf_append_str(text, "session:");
        number_append(text, o->op.session);
        return buf_slice(text);
    }
    buf_append_str(text, o->connection ? "connection:" : "request:");
    buf_append_str(text, node_name_of(c->n, c->n->opt.self));
    buf_put_u8(text, '/');
    append_process_id(c->n, text);
    buf_put_u8(text, '/');
    number_append(text, o->connection ? c->conn->id : seq);
    return buf_slice(text);
}

/* Returns the request for an operation that is not part of a batch. */
static struct request *own_request(struct call *c, uint32_t group, bool waits)
{
    if (c->transaction == NULL) {
        batcher_flush_group(c->n, group);
    }
    return call_request(c, group, REQUEST_WRITE, waits);
}

/* Numbers the operation and sends it on its way, signed when the lock has a key. */
static void submit(struct call *c, struct request *r, struct lock_op *op, slice_t key)
{
    op->req = request_id_of(c->n, r);
    op->low = request_low(c->n, r->group, r->waits);
    op->user = op->idem.len > 0 ? access_id_user(c) : 0;
    r->wait_ms = op->wait_ms;
    r->items = op->n > 1 ? (uint32_t)((op->n - 1) * op->meta.len / WORK_UNIT_BYTES) : 0; /* Each holder copies the META. */
    r->on_waiting = lock_on_waiting;
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_op_encode_signed(&r->payload, op, key);
    if (r->waits && c->transaction == NULL) {
        lock_wait_begin(c);
    }
    call_submit(c, r);
}

static void acquire(struct call *c, struct lock_arguments *o)
{
    if (!use_connection_session(c, o)) {
        return;
    }
    struct lock_op *op = &o->op;
    uint32_t group = lock_home(c->n, op->resources[0]);
    op->ttl_ms = op->ttl_ms != 0 || op->session != 0 || MUTANT("K12") ? op->ttl_ms : c->n->opt.lock_ttl_ms; /* replicas may have other settings */
    if (o->key.len == 0 && batcher_accepts(c, group, op)) {
        /* The operation has no request of its own, but uses up a request number, which makes its default owner unique. */
        op->owner = default_owner(c, o, c->n->next_seq++, &locks_of_node(c->n)->owner);
        op->user = op->idem.len > 0 ? access_id_user(c) : 0;
        batcher_add(c, group, op);
        return;
    }
    struct request *r = own_request(c, group, op->wait_ms > 0);
    /* A group that does not know the session yet refuses the request, which is then sent again. */
    conn_slot(c->conn, c->slot)->may_retry = session_may_need_adoption(c->n, op->session, r->group);
    if (c->transaction != NULL) {
        c->transaction->uses_session |= op->session != 0 && r->group != 0;
    }
    op->owner = default_owner(c, o, r->seq, &locks_of_node(c->n)->owner);
    submit(c, r, op, o->key);
}

static void handle_lock_acquire(struct call *c)
{
    struct parser p = call_parser(c);
    struct lock_arguments a;
    if (lock_parse_acquire(&p, &a)) {
        acquire(c, &a);
    }
}

static void handle_lock_acquireall(struct call *c)
{
    struct parser p = call_parser(c);
    enum lock_mode mode;
    uint64_t count;
    if (!lock_parse_mode(&p, c->argv[1], &mode) || !arg_u64(c, c->argv[2], "numresources", 1, LIMIT_ACQUIREALL_NAMES, &count)) {
        return;
    }
    if (c->argc < 3 + count) {
        call_error(c, "ERR", "numresources is %llu but fewer resources follow", (unsigned long long)count);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        slice_t name = c->argv[3 + i];
        if (!arg_name(c, name, "a resource", LIMIT_KEY_BYTES)) {
            return;
        }
        if (lock_home(c->n, name) != lock_home(c->n, c->argv[3])) {
            call_error(c, "CROSSGROUP", "the resources live in different groups: nothing was done. " CROSSGROUP_HINT);
            return;
        }
    }
    struct lock_arguments a = {.op = {.kind = LOCK_OP_ACQUIRE, .n = (uint32_t)count, .resources = &c->argv[3], .mode = mode}};
    if (lock_parse_acquire_options(&p, 3 + (uint32_t)count, &a)) {
        acquire(c, &a);
    }
    if (c->transaction == NULL && !c->again) {
        struct slot_span span = {0};
        slot_span_add_command(&span, c->cmd, c->argv, c->argc, c->conn->db);
        cross_slot_count(c->n, CROSS_SLOT_COMMAND, span.several);
    }
}

static void change_held(struct call *c, enum lock_op_kind kind)
{
    struct parser p = call_parser(c);
    struct lock_arguments a;
    if (!lock_parse_change(&p, kind, &a)) {
        return;
    }
    struct lock_op *op = &a.op;
    uint32_t group = lock_home(c->n, c->argv[1]);
    op->user = op->idem.len > 0 ? access_id_user(c) : 0;
    if (a.key.len == 0 && batcher_accepts(c, group, op)) {
        batcher_add(c, group, op);
    } else {
        submit(c, own_request(c, group, op->wait_ms > 0), op, a.key);
    }
    if (kind == LOCK_OP_FORCE) {
        node_log(c->n, LOG_WARN, ABOUT(LOCK_FORCED), "LOCK.FORCE %.*s by %s: %.*s",
                 (int)(c->argv[1].len < 128 ? c->argv[1].len : 128), (const char *)c->argv[1].ptr, c->conn->remote,
                 (int)(op->reason.len < 256 ? op->reason.len : 256), (const char *)op->reason.ptr);
    }
}

static void handle_lock_release(struct call *c)
{
    change_held(c, LOCK_OP_RELEASE);
}

static void handle_lock_renew(struct call *c)
{
    change_held(c, LOCK_OP_RENEW);
}

static void handle_lock_convert(struct call *c)
{
    change_held(c, LOCK_OP_CONVERT);
}

static void handle_lock_force(struct call *c)
{
    change_held(c, LOCK_OP_FORCE);
}

static void handle_session_create(struct call *c)
{
    struct lock_op op = {.kind = LOCK_OP_SESSION_CREATE, .ttl_ms = c->n->opt.lock_ttl_ms, .group = c->conn->db};
    struct parser p = call_parser(c);
    for (uint32_t i = 1; i < c->argc; i += 2) {
        slice_t word = c->argv[i], v;
        bool ok = lock_parse_value(&p, i, &v);
        if (ok && slice_ieq(word, "TTL")) {
            ok = arg_u64(c, v, "TTL", LIMIT_SESSION_TTL_MS_MIN, LIMIT_TTL_MS, &op.ttl_ms);
        } else if (ok && slice_ieq(word, "NAME")) {
            op.owner = v;
            ok = arg_name(c, v, "NAME", LIMIT_SESSION_NAME_BYTES);
        } else if (ok && slice_ieq(word, "IDEM")) {
            op.idem = v;
            ok = arg_name(c, v, "IDEM", LIMIT_IDEM_BYTES);
        } else if (ok) {
            call_error(c, "ERR", "syntax error: SESSION.CREATE takes TTL, NAME and IDEM");
            ok = false;
        }
        if (!ok) {
            return;
        }
    }
    submit(c, own_request(c, 0, false), &op, SLICE_NONE);
}

static void session_op(struct call *c, enum lock_op_kind kind)
{
    struct lock_op op = {.kind = kind};
    if (arg_u64(c, c->argv[1], "the session", 1, UINT64_MAX, &op.session)) {
        submit(c, own_request(c, 0, false), &op, SLICE_NONE);
    }
}

static void handle_session_keepalive(struct call *c)
{
    session_op(c, LOCK_OP_SESSION_KEEPALIVE);
}

static void handle_session_end(struct call *c)
{
    session_op(c, LOCK_OP_SESSION_END);
}

#define OPTIONS_ACQUIRE \
    "[OWNER owner [ONCE]] [SESSION session | CONNECTION] [TTL milliseconds] [MAXHOLD milliseconds] [WAIT milliseconds] [META bytes] [IDEM id] [KEY secret] [PERMITS count]"

static const struct command ROWS[] = {
    {"LOCK.ACQUIRE", -3, CMD_WRITE | CMD_BLOCKING | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(LOCK_ACQUIRE), handle_lock_acquire, "lock",
     "Acquires a lock, or waits for it in order of arrival. Returns its lock_id and fencing token.",
     "resource <SHARED | EXCLUSIVE> " OPTIONS_ACQUIRE, "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource"), lock_acquire_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_acquire},
    {"LOCK.ACQUIREALL", -4, CMD_WRITE | CMD_MANY_ARGS | CMD_BLOCKING | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(LOCK_ACQUIRE), handle_lock_acquireall, "lock",
     "Acquires several locks atomically: all or none. With KEYSPACE=sharded, the resources must be in one Raft group.",
     "<SHARED | EXCLUSIVE> numresources resource [resource ...] " OPTIONS_ACQUIRE, "0.1.0", FEATURE_ENGINE, NAMES(3, 3, 1, {.kind = NAME_RESOURCE, .first = 2, .has_count = true, .reply_names = "resource"})},
    {"LOCK.RELEASE", -3, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(LOCK_RELEASE), handle_lock_release, "lock", "Releases a lock by its lock_id or token, from any connection.",
     "resource lock_id [IDEM id] [KEY secret]", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), lock_release_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_release},
    {"LOCK.RENEW", -3, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(LOCK_RENEW), handle_lock_renew, "lock", "Gives a held lock a new time to live.",
     "resource lock_id [TTL milliseconds] [IDEM id] [KEY secret]", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), lock_renew_command, TRAIT_SCRIPTS_ONLY, .may_join = lock_may_join_renewal},
    {"LOCK.CONVERT", -4, CMD_WRITE | CMD_BLOCKING | CMD_TXN_OK | CMD_METRIC(LOCK_ACQUIRE), handle_lock_convert, "lock",
     "Upgrades a held lock to EXCLUSIVE, or downgrades it to SHARED, without releasing it. An upgrade may have to wait for the other holders.",
     "resource lock_id <SHARED | EXCLUSIVE> [WAIT milliseconds] [IDEM id] [KEY secret]", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource"), lock_convert_command, TRAIT_SCRIPTS_ONLY},
    {"LOCK.FORCE", -4, CMD_WRITE | CMD_ADMIN | CMD_AUDITED | CMD_METRIC(LOCK_RELEASE), handle_lock_force, "lock", "Releases all locks on a resource, whoever holds them. The reason is logged. With TOKEN, it fails with STALE if the resource is held and its newest token is another.",
     "resource REASON reason [TOKEN token] [IDEM id]", "0.1.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1)},
    {"SESSION.CREATE", -1, CMD_WRITE | CMD_SELF_ORDERED | CMD_METRIC(SESSION), handle_session_create, "session", "Creates a session. Its locks are released when it ends.",
     "[TTL milliseconds] [NAME name] [IDEM id]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"SESSION.KEEPALIVE", 2, CMD_WRITE | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(SESSION), handle_session_keepalive, "session", "Renews a session for its time to live.", "session", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"SESSION.END", 2, CMD_WRITE | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(SESSION), handle_session_end, "session", "Ends a session and releases all its locks.", "session", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_lock_rows = COMMAND_TABLE(ROWS);
