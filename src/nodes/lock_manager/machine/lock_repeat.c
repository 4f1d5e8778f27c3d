/* Answers a request that repeats the IDEM id of one that has been answered (docs/internals/locks.md, K14).
 *
 * The repeat normally gets the remembered reply. A reply that confirms a lock or a session says something about the
 * present, though, and its client counts the TTL from the moment it sent the repeat. Such a reply is therefore given
 * only if the lock or session still exists, and the TTL starts again. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp_fields.h"
#include "utils/settings/units.h"

static bool read_id(slice_t text, uint64_t *id)
{
    slice_t rest;
    return units_digits(text, id, &rest) && rest.len == 0;
}

/* Returns the holder with this lock ID if it still has at least `mode`, and `op` has its KEY. Otherwise it appends an
 * error to `out`, and returns NULL. */
static struct holder *still_held(struct lock_sm *sm, const struct lock_op *op, slice_t name, uint64_t lock_id,
                                 uint8_t mode, struct buf *out)
{
    struct resource *r = resource_find(sm, name);
    struct holder *h = r != NULL ? holder_find(sm, r, lock_id) : NULL;
    if (h != NULL && h->mode >= mode && (!h->owner->has_key || slice_eq(op->key, owner_key(h->owner)))) {
        return h;
    }
    sm->stats.stale++;
    resp_error(out, "STALE",
               "%.*s: the first request with this IDEM id succeeded, but lock_id %llu is no longer held%s; current "
               "token %llu; acquire the lock again, with a new id",
               (int)name.len, (const char *)name.ptr, (unsigned long long)lock_id,
               h != NULL && h->mode < mode ? " EXCLUSIVE" : "", (unsigned long long)(r != NULL ? r->token : 0));
    return NULL;
}

/* A repeat may arrive after a later renewal with a longer TTL, so it never shortens the TTL. */
static void restart_ttl(struct lock_sm *sm, struct holder *h, uint64_t ttl_ms)
{
    snap_holder(sm, h);
    h->renewals++;
    h->ttl_ms = h->ttl_ms != 0 && ttl_ms > h->ttl_ms ? (uint32_t)ttl_ms : h->ttl_ms;
    holder_arm(sm, h);
}

static bool confirm_renewal(struct lock_sm *sm, const struct lock_op *op, struct buf *out)
{
    struct holder *h = still_held(sm, op, op->resources[0], op->lock_id, LOCK_SHARED, out);
    if (h != NULL) {
        restart_ttl(sm, h, op->ttl_ms);
    }
    return h != NULL;
}

/* `reply` is the map of one grant, or an array of them for LOCK.ACQUIREALL, which is confirmed only as a whole. */
static bool confirm_grants(struct lock_sm *sm, const struct lock_op *op, slice_t reply, struct buf *out)
{
    struct holder *held[LIMIT_ACQUIREALL_NAMES];
    uint64_t ttl_ms[LIMIT_ACQUIREALL_NAMES];
    struct reader r = reader_of(reply);
    struct resp_value v;
    uint32_t n = 0;
    if (reply.len > 0 && reply.ptr[0] == '*') {
        resp_next(&r, &v);
    }
    for (const uint8_t *begin = r.p; n < LIMIT_ACQUIREALL_NAMES && resp_skip(&r); begin = r.p) {
        slice_t grant = slice_of(begin, (size_t)(r.p - begin));
        uint64_t lock_id;
        if (!read_id(resp_field_text(grant, "lock_id"), &lock_id) || !resp_map_get(grant, "ttl_ms", &v)) {
            break; /* Before FEATURE_SCOPED_IDS, another kind of request may have used the id. */
        }
        uint8_t mode = slice_eq(resp_field_text(grant, "mode"), SLICE_LIT("SHARED")) ? LOCK_SHARED : LOCK_EXCLUSIVE;
        held[n] = still_held(sm, op, resp_field_text(grant, "resource"), lock_id, mode, out);
        if (held[n] == NULL) {
            return false;
        }
        ttl_ms[n++] = (uint64_t)v.num;
    }
    for (uint32_t i = 0; i < n; i++) {
        restart_ttl(sm, held[i], ttl_ms[i]);
    }
    return true;
}

static bool confirm_session(struct lock_sm *sm, slice_t reply, struct buf *out)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    uint64_t id;
    if (!resp_next(&r, &v) || v.type != RT_BULK || !read_id(v.str, &id)) {
        return true; /* Before FEATURE_SCOPED_IDS, another kind of request may have used the id. */
    }
    struct session *s = session_find(sm, id);
    if (s == NULL || s->ended) {
        resp_error(out, "NOSESSION",
                   "the first request with this IDEM id created session %llu, which has ended: create another one, "
                   "with a new id",
                   (unsigned long long)id);
        return false;
    }
    snap_session(sm, s);
    s->renewals++;
    session_arm(sm, s);
    return true;
}

/* Returns true if what the successful `reply` confirms is still so. Otherwise it appends an error to `out`. */
static bool confirm(struct lock_sm *sm, const struct lock_op *op, slice_t reply, struct buf *out)
{
    switch (op->kind) {
    case LOCK_OP_RENEW:
        return confirm_renewal(sm, op, out);
    case LOCK_OP_ACQUIRE:
    case LOCK_OP_CONVERT:
        return confirm_grants(sm, op, reply, out);
    case LOCK_OP_SESSION_CREATE:
        return confirm_session(sm, reply, out);
    default:
        return true;
    }
}

enum lock_code lock_repeat(struct lock_sm *sm, const struct lock_op *op, const struct idem *first, struct buf *out)
{
    bool checks = sm->cluster_version >= FEATURE_CHECKED_REPEATS && first->code == LOCK_DONE && !MUTANT("K14");
    if (checks && !confirm(sm, op, idem_reply(first), out)) {
        return LOCK_ERROR;
    }
    buf_append_slice(out, idem_reply(first));
    return (enum lock_code)first->code;
}
