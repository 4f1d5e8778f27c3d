/* Implements lock_arguments.h. */
#include "nodes/replicated/commands/locks/lock_arguments.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/limits.h"

#include <string.h>

bool lock_parse_mode(const struct parser *p, slice_t s, enum lock_mode *out)
{
    bool is_exclusive = slice_ieq(s, "EXCLUSIVE") || slice_ieq(s, "X");
    *out = is_exclusive ? LOCK_EXCLUSIVE : LOCK_SHARED;
    return is_exclusive || slice_ieq(s, "SHARED") || slice_ieq(s, "S") ||
           parser_error(p, "ERR", "the mode must be SHARED or EXCLUSIVE");
}

bool lock_parse_wait(const struct parser *p, slice_t value, uint64_t *wait_ms)
{
    *wait_ms = LOCK_WAIT_FOREVER;
    return slice_ieq(value, "FOREVER") || parser_u64(p, value, "WAIT", 0, LIMIT_TTL_MS, wait_ms);
}

bool lock_parse_value(const struct parser *p, uint32_t i, slice_t *value)
{
    *value = i + 1 < p->argc ? p->argv[i + 1] : SLICE_NONE;
    return i + 1 < p->argc || parser_error(p, "ERR", "syntax error: %.*s needs a value", (int)p->argv[i].len,
                                           (const char *)p->argv[i].ptr);
}

/* HTTP prints the ID of a lock as "id@resource", which is accepted too. */
static bool parse_lock_id(const struct parser *p, slice_t s, uint64_t *out)
{
    const uint8_t *at = s.len > 0 ? memchr(s.ptr, '@', s.len) : NULL;
    return digits_u64(at != NULL ? slice_of(s.ptr, (size_t)(at - s.ptr)) : s, out) ||
           parser_error(p, "ERR", "the lock_id must be the number that LOCK.ACQUIRE gave as lock_id or token");
}

/* Parses an option that has a value. Each is valid only for some kinds of operations. */
static bool parse_option(const struct parser *p, slice_t word, slice_t value, struct lock_arguments *a)
{
    struct lock_op *op = &a->op;
    bool acquires = op->kind == LOCK_OP_ACQUIRE;
    if (slice_ieq(word, "OWNER") && acquires) {
        op->owner = value;
        return parser_name(p, value, "OWNER", LIMIT_OWNER_BYTES);
    }
    if (slice_ieq(word, "SESSION") && acquires) {
        return parser_u64(p, value, "SESSION", 1, UINT64_MAX, &op->session);
    }
    if (slice_ieq(word, "TTL") && (acquires || op->kind == LOCK_OP_RENEW)) {
        return parser_u64(p, value, "TTL", 1, LIMIT_TTL_MS, &op->ttl_ms);
    }
    if (slice_ieq(word, "MAXHOLD") && acquires) {
        return parser_u64(p, value, "MAXHOLD", 1, LIMIT_TTL_MS, &op->maxhold_ms);
    }
    if (slice_ieq(word, "WAIT") && (acquires || op->kind == LOCK_OP_CONVERT)) {
        return lock_parse_wait(p, value, &op->wait_ms);
    }
    if (slice_ieq(word, "PERMITS") && acquires && !parser_is_too_old(p, FEATURE_SEMAPHORES)) {
        uint64_t permits = 0;
        bool valid = parser_u64(p, value, "PERMITS", 1, LIMIT_HOLDERS_PER_RESOURCE, &permits);
        op->permits = (uint32_t)permits;
        return valid;
    }
    if (slice_ieq(word, "META") && acquires) {
        op->meta = value;
        return value.len == 0 || parser_name(p, value, "META", LIMIT_META_BYTES);
    }
    if (slice_ieq(word, "IDEM")) {
        op->idem = value;
        return parser_name(p, value, "IDEM", LIMIT_IDEM_BYTES);
    }
    if (slice_ieq(word, "KEY") && op->kind != LOCK_OP_FORCE) {
        a->key = value;
        return value.len >= LIMIT_LOCK_KEY_BYTES_MIN && value.len <= LIMIT_LOCK_KEY_BYTES
                   ? parser_needs_version(p, "KEY", FEATURE_HOLDER_KEYS)
                   : parser_error(p, "ERR",
                                  "KEY must have %d to %d bytes that nobody can guess, as from: openssl rand -hex 16",
                                  LIMIT_LOCK_KEY_BYTES_MIN, LIMIT_LOCK_KEY_BYTES);
    }
    if (slice_ieq(word, "REASON") && op->kind == LOCK_OP_FORCE) {
        op->reason = value;
        return parser_name(p, value, "REASON", LIMIT_REASON_BYTES);
    }
    if (slice_ieq(word, "TOKEN") && op->kind == LOCK_OP_FORCE) {
        return parser_u64(p, value, "TOKEN", 1, UINT64_MAX, &op->lock_id) &&
               parser_needs_version(p, "TOKEN", FEATURE_LOCK_INSPECTION);
    }
    return parser_refuse_option(p, word);
}

static bool parse_options(const struct parser *p, uint32_t from, struct lock_arguments *a)
{
    for (uint32_t i = from; i < p->argc; i++) {
        slice_t word = p->argv[i], value;
        if (a->op.kind == LOCK_OP_ACQUIRE && slice_ieq(word, "CONNECTION")) {
            a->connection = true;
        } else if (a->op.kind == LOCK_OP_ACQUIRE && slice_ieq(word, "ONCE")) {
            a->op.once = true;
        } else if (!lock_parse_value(p, i++, &value) || !parse_option(p, word, value, a)) {
            return false;
        }
    }
    return true;
}

bool lock_parse_acquire_options(const struct parser *p, uint32_t from, struct lock_arguments *a)
{
    const struct lock_op *op = &a->op;
    if (!parse_options(p, from, a)) {
        return false;
    }
    if (a->connection && op->session != 0) {
        return parser_error(p, "ERR", "syntax error: SESSION and CONNECTION exclude each other");
    }
    if (a->key.len > 0 && (a->connection || op->session != 0)) {
        return parser_error(p, "ERR",
                            "syntax error: KEY goes with neither SESSION nor CONNECTION, whose end needs no key");
    }
    if (op->permits != 0 && op->mode != LOCK_SHARED) {
        return parser_error(p, "ERR", "syntax error: PERMITS needs the mode SHARED");
    }
    return (op->permits == 0 || parser_needs_version(p, "PERMITS", FEATURE_SEMAPHORES)) &&
           (!op->once || parser_needs_version(p, "ONCE", FEATURE_ONCE));
}

bool lock_parse_acquire(const struct parser *p, struct lock_arguments *a)
{
    *a = (struct lock_arguments){.op = {.kind = LOCK_OP_ACQUIRE, .n = 1, .resources = &p->argv[1]}};
    return parser_name(p, p->argv[1], "the resource", LIMIT_KEY_BYTES) && lock_parse_mode(p, p->argv[2], &a->op.mode) &&
           lock_parse_acquire_options(p, 3, a);
}

bool lock_parse_change(const struct parser *p, enum lock_op_kind kind, struct lock_arguments *a)
{
    bool forces = kind == LOCK_OP_FORCE, converts = kind == LOCK_OP_CONVERT;
    *a = (struct lock_arguments){.op = {.kind = kind, .n = 1, .resources = &p->argv[1]}};
    return parser_name(p, p->argv[1], "the resource", LIMIT_KEY_BYTES) &&
           (forces || parse_lock_id(p, p->argv[2], &a->op.lock_id)) &&
           (!converts || lock_parse_mode(p, p->argv[3], &a->op.mode)) && parse_options(p, 3 - forces + converts, a) &&
           (!forces || a->op.reason.len > 0 ||
            parser_error(p, "ERR", "LOCK.FORCE needs REASON: it is kept in the log"));
}

bool lock_parse_query(const struct parser *p, enum lock_query_kind kind, struct lock_query *q)
{
    *q = (struct lock_query){.kind = kind, .resource = p->argv[1]};
    return parser_name(p, q->resource, "the resource", LIMIT_KEY_BYTES) &&
           (kind != LOCK_Q_CHECK || parser_u64(p, p->argv[2], "the token", 0, UINT64_MAX, &q->token));
}
