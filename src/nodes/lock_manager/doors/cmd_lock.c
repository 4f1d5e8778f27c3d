/* LOCK.* commands that change something: options to one operation for the resource's group.
 *
 * A lock without OWNER, SESSION or CONNECTION is owned by its own request: two such acquires of one resource exclude each
 * other, whatever connection they came from (connection pools; docs/internals/locks.md, "The lock table"). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/stats/cross_slot_count.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/doors/stats/slot_span.h"
#include "nodes/lock_manager/doors/lock_door.h"

#include "utils/limits.h"
#include "utils/mutant.h"
#include "utils/number.h"

#include <stdio.h>

/* Everything after the resource and mode of ACQUIRE, ACQUIREALL. */
struct acquire_options {
    slice_t owner, meta, idem, key;
    uint64_t session, ttl_ms, maxhold_ms, wait_ms, permits;
    bool connection, once;
};

bool arg_mode(struct call *c, slice_t s, enum lock_mode *out)
{
    if (slice_ieq(s, "EXCLUSIVE") || slice_ieq(s, "X")) {
        *out = LOCK_EXCLUSIVE;
    } else if (slice_ieq(s, "SHARED") || slice_ieq(s, "S")) {
        *out = LOCK_SHARED;
    } else {
        call_error(c, "ERR", "the mode must be SHARED or EXCLUSIVE");
        return false;
    }
    return true;
}

/* A lock_id as printed, or as HTTP prints it: "id@resource". */
static bool arg_lock_id(struct call *c, slice_t s, uint64_t *out)
{
    const uint8_t *at = s.len ? memchr(s.ptr, '@', s.len) : NULL;
    slice_t digits = at != NULL ? slice_of(s.ptr, (size_t)(at - s.ptr)) : s;
    if (!digits_u64(digits, out)) {
        call_error(c, "ERR", "the lock_id must be the number that LOCK.ACQUIRE gave as lock_id or token");
        return false;
    }
    return true;
}

static bool option_value(struct call *c, uint32_t i, slice_t *v)
{
    if (i + 1 >= c->argc) {
        call_error(c, "ERR", "syntax error: %.*s needs a value", (int)c->argv[i].len, (const char *)c->argv[i].ptr);
        return false;
    }
    *v = c->argv[i + 1];
    return true;
}

bool option_wait(struct call *c, slice_t v, uint64_t *wait_ms)
{
    if (slice_ieq(v, "FOREVER")) {
        *wait_ms = LOCK_WAIT_FOREVER;
        return true;
    }
    return arg_u64(c, v, "WAIT", 0, LIMIT_TTL_MS, wait_ms);
}

static bool option_key(struct call *c, slice_t v, slice_t *key)
{
    *key = v;
    if (v.len < LIMIT_LOCK_KEY_BYTES_MIN || v.len > LIMIT_LOCK_KEY_BYTES) {
        call_error(c, "ERR", "KEY must have %d to %d bytes that nobody can guess, as from: openssl rand -hex 16", LIMIT_LOCK_KEY_BYTES_MIN, LIMIT_LOCK_KEY_BYTES);
        return false;
    }
    return arg_needs_version(c, "KEY", FEATURE_HOLDER_KEYS);
}

static bool acquire_option(struct call *c, uint32_t *i, struct acquire_options *o)
{
    slice_t word = c->argv[*i], v;
    if (slice_ieq(word, "CONNECTION")) {
        o->connection = true;
        *i += 1;
        return true;
    }
    if (slice_ieq(word, "ONCE")) {
        o->once = true;
        *i += 1;
        return true;
    }
    if (!option_value(c, *i, &v)) {
        return false;
    }
    *i += 2;
    if (slice_ieq(word, "OWNER")) {
        o->owner = v;
        return arg_name(c, v, "OWNER", LIMIT_OWNER_BYTES);
    }
    if (slice_ieq(word, "SESSION")) {
        return arg_u64(c, v, "SESSION", 1, UINT64_MAX, &o->session);
    }
    if (slice_ieq(word, "TTL")) {
        return arg_u64(c, v, "TTL", 1, LIMIT_TTL_MS, &o->ttl_ms);
    }
    if (slice_ieq(word, "MAXHOLD")) {
        return arg_u64(c, v, "MAXHOLD", 1, LIMIT_TTL_MS, &o->maxhold_ms);
    }
    if (slice_ieq(word, "WAIT")) {
        return option_wait(c, v, &o->wait_ms);
    }
    /* Below that version, a script must get the same error as on a replica of an older release. */
    if (slice_ieq(word, "PERMITS") && (c->script == NULL || c->script->run->version >= FEATURE_SEMAPHORES)) {
        return arg_u64(c, v, "PERMITS", 1, LIMIT_HOLDERS_PER_RESOURCE, &o->permits);
    }
    if (slice_ieq(word, "META")) {
        o->meta = v;
        return v.len == 0 || arg_name(c, v, "META", LIMIT_META_BYTES);
    }
    if (slice_ieq(word, "IDEM")) {
        o->idem = v;
        return arg_name(c, v, "IDEM", LIMIT_IDEM_BYTES);
    }
    if (slice_ieq(word, "KEY")) {
        return option_key(c, v, &o->key);
    }
    return arg_unknown(c, word);
}

static bool acquire_options(struct call *c, uint32_t from, enum lock_mode mode, struct acquire_options *o)
{
    *o = (struct acquire_options){0};
    for (uint32_t i = from; i < c->argc;) {
        if (!acquire_option(c, &i, o)) {
            return false;
        }
    }
    if (o->connection && o->session != 0) {
        call_error(c, "ERR", "syntax error: SESSION and CONNECTION exclude each other");
        return false;
    }
    if (o->key.len > 0 && (o->connection || o->session != 0)) {
        call_error(c, "ERR", "syntax error: KEY goes with neither SESSION nor CONNECTION, whose end needs no key");
        return false;
    }
    if (o->permits != 0 && mode != LOCK_SHARED) {
        call_error(c, "ERR", "syntax error: PERMITS needs the mode SHARED");
        return false;
    }
    if (o->permits != 0 && !arg_needs_version(c, "PERMITS", FEATURE_SEMAPHORES)) {
        return false;
    }
    return !o->once || arg_needs_version(c, "ONCE", FEATURE_ONCE);
}

/* CONNECTION: the connection's own session, made at its first use; until it is there the command is not consumed. */
static bool use_connection_session(struct call *c, struct acquire_options *o)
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
    o->session = own->id;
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
static slice_t default_owner(struct call *c, const struct acquire_options *o, uint64_t seq, struct buf *text)
{
    if (o->owner.len > 0) {
        return o->owner;
    }
    buf_clear(text);
    if (o->session != 0 && !o->connection) {
        buf_append_str(text, "session:");
        number_append(text, o->session);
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

bool script_reaches_lock(struct call *c, slice_t resource)
{
    const struct execution *x = c->script->run;
    if (lock_home(x->n, resource) != x->g->id) {
        call_error(c, "CROSSGROUP", "the lock '%.*s' lives in another group than this script. " CROSSGROUP_HINT, shown_length(resource), (const char *)resource.ptr);
        return false;
    }
    return true;
}

/* Applies the operation of a script. `needs_client` is true if it has SESSION, CONNECTION or KEY. */
static void apply_in_script(struct call *c, const struct lock_op *op, bool needs_client)
{
    struct buf encoded = {0};
    if (op->wait_ms > 0) {
        call_error(c, "ERR", "a script does not wait for a lock: leave WAIT out, and try again when it is LOCKED");
    } else if (needs_client || op->idem.len > 0) {
        call_error(c, "ERR", "a script cannot use SESSION, CONNECTION, KEY or IDEM: send the command outside of it");
    } else if (script_reaches_lock(c, op->resources[0])) {
        lock_op_encode(&encoded, op);
        execution_apply_op(c->script->run, SERVICE_LOCKS, buf_slice(&encoded), c->reply);
    }
    buf_fini(&encoded);
}

static void acquire(struct call *c, const slice_t *names, uint32_t count, enum lock_mode mode, uint32_t options_at)
{
    struct acquire_options o;
    if (!acquire_options(c, options_at, mode, &o) || (c->script == NULL && !use_connection_session(c, &o))) {
        return;
    }
    struct lock_op op = {
        .kind = LOCK_OP_ACQUIRE,
        .idem = o.idem,
        .n = count,
        .resources = names,
        .mode = mode,
        .once = o.once,
        .permits = (uint32_t)o.permits,
        .session = o.session,
        .ttl_ms = o.ttl_ms,
        .maxhold_ms = o.maxhold_ms,
        .wait_ms = o.wait_ms,
        .meta = o.meta,
    };
    if (c->script != NULL) {
        char owner[64];
        struct execution *x = c->script->run;
        snprintf(owner, sizeof owner, "script:%llu/%u", (unsigned long long)x->entry->index, ++x->serial);
        op.owner = o.owner.len > 0 ? o.owner : slice_str(owner);
        op.ttl_ms = o.ttl_ms != 0 ? o.ttl_ms : x->current.caller.lock_ttl_ms;
        apply_in_script(c, &op, o.session != 0 || o.connection || o.key.len > 0);
        return;
    }
    uint32_t group = lock_home(c->n, names[0]);
    op.ttl_ms = o.ttl_ms != 0 || o.session != 0 || MUTANT("K12") ? o.ttl_ms : c->n->opt.lock_ttl_ms; /* replicas may have other settings */
    if (o.key.len == 0 && batcher_accepts(c, group, &op)) {
        /* The operation has no request of its own, but uses up a request number, which makes its default owner unique. */
        op.owner = default_owner(c, &o, c->n->next_seq++, &locks_of_node(c->n)->owner);
        op.user = op.idem.len > 0 ? access_id_user(c) : 0;
        batcher_add(c, group, &op);
        return;
    }
    struct request *r = own_request(c, group, o.wait_ms > 0);
    /* A group that does not know the session yet refuses the request, which is then sent again. */
    conn_slot(c->conn, c->slot)->may_retry = session_may_need_adoption(c->n, o.session, r->group);
    op.owner = default_owner(c, &o, r->seq, &locks_of_node(c->n)->owner);
    submit(c, r, &op, o.key);
}

static void handle_lock_acquire(struct call *c)
{
    enum lock_mode mode;
    if (arg_name(c, c->argv[1], "the resource", LIMIT_KEY_BYTES) && arg_mode(c, c->argv[2], &mode)) {
        acquire(c, &c->argv[1], 1, mode, 3);
    }
}

static void handle_lock_acquireall(struct call *c)
{
    enum lock_mode mode;
    uint64_t count;
    if (!arg_mode(c, c->argv[1], &mode) || !arg_u64(c, c->argv[2], "numresources", 1, LIMIT_ACQUIREALL_NAMES, &count)) {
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
    acquire(c, &c->argv[3], (uint32_t)count, mode, 3 + (uint32_t)count);
    if (c->script == NULL && c->transaction == NULL && !c->again) {
        struct slot_span span = {0};
        slot_span_add_command(&span, c->cmd, c->argv, c->argc, c->conn->db);
        cross_slot_count(c->n, CROSS_SLOT_COMMAND, span.several);
    }
}

/* The options that RELEASE, RENEW, CONVERT and FORCE share. */
static bool held_option(struct call *c, slice_t word, slice_t v, struct lock_op *op, slice_t *key)
{
    if (slice_ieq(word, "IDEM")) {
        op->idem = v;
        return arg_name(c, v, "IDEM", LIMIT_IDEM_BYTES);
    }
    if (slice_ieq(word, "TTL") && op->kind == LOCK_OP_RENEW) {
        return arg_u64(c, v, "TTL", 1, LIMIT_TTL_MS, &op->ttl_ms);
    }
    if (slice_ieq(word, "WAIT") && op->kind == LOCK_OP_CONVERT) {
        return option_wait(c, v, &op->wait_ms);
    }
    if (slice_ieq(word, "KEY") && op->kind != LOCK_OP_FORCE) {
        return option_key(c, v, key);
    }
    if (slice_ieq(word, "REASON") && op->kind == LOCK_OP_FORCE) {
        op->reason = v;
        return arg_name(c, v, "REASON", LIMIT_REASON_BYTES);
    }
    return arg_unknown(c, word);
}

static void change_held(struct call *c, enum lock_op_kind kind, uint32_t options_at)
{
    struct lock_op op = {.kind = kind, .n = 1, .resources = &c->argv[1]};
    slice_t key = SLICE_NONE;
    if (!arg_name(c, c->argv[1], "the resource", LIMIT_KEY_BYTES)) {
        return;
    }
    if (kind != LOCK_OP_FORCE && !arg_lock_id(c, c->argv[2], &op.lock_id)) {
        return;
    }
    if (kind == LOCK_OP_CONVERT && !arg_mode(c, c->argv[3], &op.mode)) {
        return;
    }
    for (uint32_t i = options_at; i < c->argc; i += 2) {
        slice_t v;
        if (!option_value(c, i, &v) || !held_option(c, c->argv[i], v, &op, &key)) {
            return;
        }
    }
    if (kind == LOCK_OP_FORCE && op.reason.len == 0) {
        call_error(c, "ERR", "LOCK.FORCE needs REASON: it is kept in the log");
        return;
    }
    if (c->script != NULL) {
        apply_in_script(c, &op, key.len > 0);
        return;
    }
    uint32_t group = lock_home(c->n, c->argv[1]);
    if (key.len == 0 && batcher_accepts(c, group, &op)) {
        op.user = op.idem.len > 0 ? access_id_user(c) : 0;
        batcher_add(c, group, &op);
    } else {
        submit(c, own_request(c, group, op.wait_ms > 0), &op, key);
    }
    if (kind == LOCK_OP_FORCE) {
        node_log(c->n, LOG_WARN, ABOUT(LOCK_FORCED), "LOCK.FORCE %.*s by %s: %.*s",
                 (int)(c->argv[1].len < 128 ? c->argv[1].len : 128), (const char *)c->argv[1].ptr, c->conn->remote,
                 (int)(op.reason.len < 256 ? op.reason.len : 256), (const char *)op.reason.ptr);
    }
}

static void handle_lock_release(struct call *c)
{
    change_held(c, LOCK_OP_RELEASE, 3);
}

static void handle_lock_renew(struct call *c)
{
    change_held(c, LOCK_OP_RENEW, 3);
}

static void handle_lock_convert(struct call *c)
{
    change_held(c, LOCK_OP_CONVERT, 4);
}

static void handle_lock_force(struct call *c)
{
    change_held(c, LOCK_OP_FORCE, 2);
}

static void handle_session_create(struct call *c)
{
    struct lock_op op = {.kind = LOCK_OP_SESSION_CREATE, .ttl_ms = c->n->opt.lock_ttl_ms, .group = c->conn->db};
    for (uint32_t i = 1; i < c->argc; i += 2) {
        slice_t word = c->argv[i], v;
        bool ok = option_value(c, i, &v);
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
     "resource <SHARED | EXCLUSIVE> " OPTIONS_ACQUIRE, "0.1.0", PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource"), EXEC_BY_HANDLER},
    {"LOCK.ACQUIREALL", -4, CMD_WRITE | CMD_MANY_ARGS | CMD_BLOCKING | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(LOCK_ACQUIRE), handle_lock_acquireall, "lock",
     "Acquires several locks atomically: all or none. With KEYSPACE=sharded, the resources must be in one Raft group.",
     "<SHARED | EXCLUSIVE> numresources resource [resource ...] " OPTIONS_ACQUIRE, "0.1.0", NAMES(3, 3, 1, {.kind = NAME_RESOURCE, .first = 2, .has_count = true, .reply_names = "resource"})},
    {"LOCK.RELEASE", -3, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(LOCK_RELEASE), handle_lock_release, "lock", "Releases a lock by its lock_id or token, from any connection.",
     "resource lock_id [IDEM id] [KEY secret]", "0.1.0", PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), EXEC_BY_HANDLER},
    {"LOCK.RENEW", -3, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(LOCK_RENEW), handle_lock_renew, "lock", "Gives a held lock a new time to live.",
     "resource lock_id [TTL milliseconds] [IDEM id] [KEY secret]", "0.1.0", PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1), EXEC_BY_HANDLER},
    {"LOCK.CONVERT", -4, CMD_WRITE | CMD_BLOCKING | CMD_TXN_OK | CMD_METRIC(LOCK_ACQUIRE), handle_lock_convert, "lock",
     "Upgrades a held lock to EXCLUSIVE, or downgrades it to SHARED, without releasing it. An upgrade may have to wait for the other holders.",
     "resource lock_id <SHARED | EXCLUSIVE> [WAIT milliseconds] [IDEM id] [KEY secret]", "0.1.0", PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource"), EXEC_BY_HANDLER},
    {"LOCK.FORCE", -4, CMD_WRITE | CMD_ADMIN | CMD_AUDITED | CMD_METRIC(LOCK_RELEASE), handle_lock_force, "lock", "Releases all locks on a resource, whoever holds them. The reason is logged.",
     "resource REASON reason [IDEM id]", "0.1.0", PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1)},
    {"SESSION.CREATE", -1, CMD_WRITE | CMD_SELF_ORDERED | CMD_METRIC(SESSION), handle_session_create, "session", "Creates a session. Its locks are released when it ends.",
     "[TTL milliseconds] [NAME name] [IDEM id]", "0.1.0", NO_NAMES},
    {"SESSION.KEEPALIVE", 2, CMD_WRITE | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(SESSION), handle_session_keepalive, "session", "Renews a session for its time to live.", "session", "0.1.0", NO_NAMES},
    {"SESSION.END", 2, CMD_WRITE | CMD_SELF_ORDERED | CMD_SKIPS_BLOCKED | CMD_METRIC(SESSION), handle_session_end, "session", "Ends a session and releases all its locks.", "session", "0.1.0", NO_NAMES},
};
const struct command_table cmd_lock_rows = COMMAND_TABLE(ROWS);
