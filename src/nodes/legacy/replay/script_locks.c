/* Implements the lock commands that scripts can call. Every replica executes the call while it applies the script's
 * entry, in the same way as a step of a transaction (machine/lock_txn.c).
 *
 * This code must not depend on anything that differs between replicas, such as this node's clients, clock, settings or
 * release. */
#include "nodes/lock_manager/doors/lock_door.h"
#include "nodes/lock_manager/group_locks.h"

#include "nodes/legacy/replay/script_commands.h"
#include "nodes/legacy/replay/script_host_call.h"
#include "utils/limits.h"

#include <stdio.h>

#define NO_LOCK_ID "the lock_id must be a number, as LOCK.ACQUIRE gave it"

static bool bad(struct buf *reply, const char *text)
{
    resp_error(reply, "ERR", "%s", text);
    return false;
}

/* argv[1]; *name as it is stored. */
static bool resource(const struct script_site *site, const struct script_host_call *c, slice_t *name, struct buf *reply)
{
    *name = c->argv[1];
    if (!c->resolve_key(c->arg, name, reply)) {
        return false;
    }
    if (name->len == 0) {
        return bad(reply, "the resource must not be empty");
    }
    if (lock_home(site->n, *name) != site->g->id) {
        /* A script can store this text, so it must be the same in every release and cannot use CROSSGROUP_HINT. */
        resp_error(reply, "CROSSGROUP",
                   "the lock '%.*s' lives in another group than the keys of this script. "
                   "Give them one {tag}, as in {user}:1 {user}:2, or use a database from 1 to 15 (SELECT 1, "
                   "redis://host/1), where all names live together",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
        return false;
    }
    return true;
}

static void run(const struct script_site *site, const struct script_host_call *c, bool query, slice_t op,
                struct buf *reply)
{
    struct buf all = {0}, answers = {0};
    const struct door_slot slot = {.db = (uint8_t)c->database, .reply_names = "resource"};
    lock_txn_add(&all, query, op);
    lock_sm_apply_steps(lock_machine(site->g), site->e->index, site->e->term, site->e->time_ms, buf_slice(&all),
                        locks_out(site->n), &answers);
    lock_sm_end_txn(lock_machine(site->g));
    struct reader r = reader_of(buf_slice(&answers));
    slice_t said = reader_bytes(&r);
    buf_append_slice(reply, c->database != 0 ? reply_strip_db_prefix(site->n, &slot, said) : said);
    buf_fini(&all);
    buf_fini(&answers);
}

static void run_op(const struct script_site *site, const struct script_host_call *c, const struct lock_op *op,
                   struct buf *reply)
{
    struct buf b = {0};
    lock_op_encode(&b, op);
    run(site, c, false, buf_slice(&b), reply);
    buf_fini(&b);
}

static void run_query(const struct script_site *site, const struct script_host_call *c, const struct lock_query *q,
                      struct buf *reply)
{
    struct buf b = {0};
    lock_query_encode(&b, q);
    run(site, c, true, buf_slice(&b), reply);
    buf_fini(&b);
}

static void call_check(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct lock_query q = {.kind = LOCK_Q_CHECK};
    if (!digits_u64(c->argv[2], &q.token)) {
        bad(reply, "the token must be a number");
    } else if (resource(site, c, &q.resource, reply)) {
        run_query(site, c, &q, reply);
    }
}

static void call_info(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct lock_query q = {.kind = LOCK_Q_INFO};
    if (resource(site, c, &q.resource, reply)) {
        run_query(site, c, &q, reply);
    }
}

static bool option_ms(slice_t v, uint64_t *ms, struct buf *reply)
{
    return (digits_u64(v, ms) && *ms > 0 && *ms <= LIMIT_TTL_MS) || bad(reply, "TTL and MAXHOLD are milliseconds");
}

static bool acquire_option(const struct script_host_call *c, uint32_t *i, struct lock_op *op, struct buf *reply)
{
    slice_t word = c->argv[*i], v = *i + 1 < c->argc ? c->argv[*i + 1] : SLICE_NONE;
    bool value = *i + 1 < c->argc;
    *i += 2;
    if (slice_ieq(word, "ONCE")) {
        *i -= 1;
        op->once = true;
        return true;
    }
    if (slice_ieq(word, "WAIT")) {
        return bad(reply, "a script does not wait for a lock: leave WAIT out, and try again when it is LOCKED");
    }
    if (slice_ieq(word, "SESSION") || slice_ieq(word, "CONNECTION") || slice_ieq(word, "KEY") ||
        slice_ieq(word, "IDEM")) {
        return bad(reply, "a lock that a script takes has OWNER, ONCE, TTL, MAXHOLD and META: take one with a session, "
                          "a KEY or an IDEM outside of it");
    }
    if (!value) {
        return bad(reply, "syntax error");
    }
    if (slice_ieq(word, "OWNER") && v.len > 0 && v.len <= LIMIT_OWNER_BYTES) {
        op->owner = v;
        return true;
    }
    if (slice_ieq(word, "META") && v.len <= LIMIT_META_BYTES) {
        op->meta = v;
        return true;
    }
    return slice_ieq(word, "TTL")       ? option_ms(v, &op->ttl_ms, reply)
           : slice_ieq(word, "MAXHOLD") ? option_ms(v, &op->maxhold_ms, reply)
                                        : bad(reply, "syntax error");
}

static bool mode_of(slice_t word, enum lock_mode *mode, struct buf *reply)
{
    *mode = slice_ieq(word, "SHARED") ? LOCK_SHARED : LOCK_EXCLUSIVE;
    return *mode == LOCK_SHARED || slice_ieq(word, "EXCLUSIVE") || bad(reply, "the mode must be SHARED or EXCLUSIVE");
}

static void call_acquire(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    char owner[64];
    slice_t name;
    struct lock_op op = {.kind = LOCK_OP_ACQUIRE, .n = 1, .resources = &name};
    bool ok = mode_of(c->argv[2], &op.mode, reply);
    op.owner = slice_of((const uint8_t *)owner, (size_t)snprintf(owner, sizeof owner, "script:%llu/%u",
                                                                 (unsigned long long)site->e->index, c->number));
    for (uint32_t i = 3; i < c->argc && ok;) {
        ok = acquire_option(c, &i, &op, reply);
    }
    if (ok && resource(site, c, &name, reply)) {
        run_op(site, c, &op, reply);
    }
}

/* RELEASE and RENEW: the lock_id, then TTL perhaps. */
static void change_held(const struct script_site *site, const struct script_host_call *c, enum lock_op_kind kind,
                        struct buf *reply)
{
    slice_t name;
    struct lock_op op = {.kind = kind, .n = 1, .resources = &name};
    bool ok = digits_u64(c->argv[2], &op.lock_id) || bad(reply, NO_LOCK_ID);
    if (ok && c->argc > 3) {
        ok = kind == LOCK_OP_RENEW && c->argc == 5 && slice_ieq(c->argv[3], "TTL")
                 ? option_ms(c->argv[4], &op.ttl_ms, reply)
                 : bad(reply, "syntax error");
    }
    if (ok && resource(site, c, &name, reply)) {
        run_op(site, c, &op, reply);
    }
}

static void call_release(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    change_held(site, c, LOCK_OP_RELEASE, reply);
}

static void call_renew(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    change_held(site, c, LOCK_OP_RENEW, reply);
}

static void call_convert(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    slice_t name;
    struct lock_op op = {.kind = LOCK_OP_CONVERT, .n = 1, .resources = &name};
    bool ok = digits_u64(c->argv[2], &op.lock_id) || bad(reply, NO_LOCK_ID);
    ok = ok && mode_of(c->argv[3], &op.mode, reply) &&
         (c->argc == 4 ||
          bad(reply, "a script does not wait for a lock: LOCK.CONVERT resource lock_id <SHARED | EXCLUSIVE>"));
    if (ok && resource(site, c, &name, reply)) {
        run_op(site, c, &op, reply);
    }
}

const struct script_command lock_callables[] = {
    {"LOCK.CHECK", 3, true, call_check},
    {"LOCK.INFO", 2, true, call_info},
    {"LOCK.ACQUIRE", 3, false, call_acquire},
    {"LOCK.RELEASE", 3, false, call_release},
    {"LOCK.RENEW", 3, false, call_renew},
    {"LOCK.CONVERT", 4, false, call_convert},
    {NULL, 0, false, NULL},
};
