/* Charges the records of the lock table to their databases, and refuses new ones to a full database (lock_budget.h). */
#include "nodes/lock_manager/machine/lock_budget.h"

#include "communication/resp.h"
#include "nodes/lock_manager/machine/lock_internal.h"

/* A record's average share of a hash table's buckets, and of the deadline heap. */
enum { BUCKET_BYTES = 12, DEADLINE_BYTES = 20 };

/* A full database may still have this many sessions, because a session can serve the locks of another database. */
enum { EXEMPT_SESSIONS = 4096 };

/* Levels change only between entries, and a short script or transaction can store a META many times. */
enum { ENTRY_META_BYTES_MAX = 32 * 1024 * 1024 };

struct lock_budget *lock_sm_budget(struct lock_sm *sm)
{
    return &sm->budget;
}

/* Rounds a size up as jemalloc does, which has four size classes for each power of two. */
static size_t allocated(size_t bytes)
{
    size_t step = bytes <= 128 ? 16 : (size_t)1 << (61 - __builtin_clzll(bytes - 1));
    return (bytes + step - 1) & ~(step - 1);
}

static size_t optional_bytes(const struct lock_bytes *b)
{
    return b != NULL ? allocated(sizeof *b + b->len) : 0;
}

static size_t holder_bytes(const struct lock_bytes *meta)
{
    return allocated(sizeof(struct holder)) + DEADLINE_BYTES + optional_bytes(meta);
}

static void charge(struct lock_sm *sm, uint32_t database, size_t bytes, enum charge sign)
{
    sm->budget.bytes[database] += bytes * (uint64_t)sign;
    sm->budget.total_bytes += bytes * (uint64_t)sign;
    if (sign == CHARGE && sm->out != NULL) {
        sm->out->added_bytes += bytes;
    }
}

void charge_resource(struct lock_sm *sm, const struct resource *r, enum charge sign)
{
    charge(sm, r->database, allocated(sizeof *r + r->name_len) + BUCKET_BYTES, sign);
}

void charge_owner(struct lock_sm *sm, struct owner *o, uint8_t database, enum charge sign)
{
    if ((o->database == NO_DATABASE) == (sign == CHARGE)) {
        size_t len = o->name_len + owner_key(o).len;
        o->database = database;
        charge(sm, database, allocated(sizeof *o + (len > SHORT_OWNER_BYTES ? len : SHORT_OWNER_BYTES)) + BUCKET_BYTES,
               sign);
    }
}

void charge_holder(struct lock_sm *sm, const struct holder *h, enum charge sign)
{
    charge_owner(sm, h->owner, h->resource->database, CHARGE);
    charge(sm, h->resource->database, holder_bytes(h->meta), sign);
}

void charge_packing(struct lock_sm *sm, const struct holder *h, size_t packed_bytes, enum charge sign)
{
    charge(sm, h->resource->database, allocated(packed_bytes) + BUCKET_BYTES + DEADLINE_BYTES, sign);
    charge_resource(sm, h->resource, -sign);
    charge_holder(sm, h, -sign);
}

/* A waiter pays in advance for the holders that it will become, because its grant is never refused. */
void charge_waiter(struct lock_sm *sm, const struct waiter *w, enum charge sign)
{
    size_t bytes = allocated(sizeof *w + w->n * sizeof w->places[0]) + BUCKET_BYTES + optional_bytes(w->idem);
    charge_owner(sm, w->owner, w->database, CHARGE);
    charge(sm, w->database, bytes + w->n * holder_bytes(w->meta), sign);
}

/* Other groups do not know a session's database, so their copies are not charged. */
void charge_session(struct lock_sm *sm, const struct session *s, enum charge sign)
{
    if (sm->opt.group == 0) {
        sm->budget.sessions[s->database] += (uint64_t)sign;
        charge(sm, s->database, allocated(sizeof *s + s->name_len) + BUCKET_BYTES + DEADLINE_BYTES, sign);
    }
}

void session_set_database(struct lock_sm *sm, struct session *s, uint8_t database)
{
    charge_session(sm, s, REFUND);
    s->database = database;
    charge_session(sm, s, CHARGE);
}

/* The refusal is not remembered under the IDEM id, which would take memory and make a later retry fail. */
static bool refuse_if_full(struct lock_sm *sm, const struct lock_op *op, uint8_t database)
{
    if (sm->budget.levels[database] < LEVEL_FULL) {
        return false;
    }
    struct buf *reply = reply_begin(sm);
    resp_error(reply, "OOM",
               "the locks have filled LOCK_MEMORY or their quota: nothing was done, release some or raise it");
    tenant_put_refusal(reply, database, RESOURCE_LOCKS);
    reply_end(sm, op->req, IDEM_NONE, LOCK_ERROR);
    sm->budget.refusals[database]++;
    return true;
}

static bool refuse_excess_meta(struct lock_sm *sm, const struct lock_op *op, uint8_t database)
{
    struct lock_budget *b = &sm->budget;
    if (op->meta.len == 0 || sm->cluster_version < FEATURE_TENANTS) {
        return false;
    }
    if (b->meta_index != sm->index) {
        b->meta_index = sm->index;
        memset(b->meta_bytes, 0, sizeof b->meta_bytes);
    }
    b->meta_bytes[database] += op->meta.len;
    if (b->meta_bytes[database] <= ENTRY_META_BYTES_MAX) {
        return false;
    }
    reply_error(sm, op->req, IDEM_NONE, "LIMIT",
                "scripts and transactions may store 32 MiB of META at once: acquire the rest separately");
    return true;
}

bool lock_budget_refuses(struct lock_sm *sm, const struct lock_op *op, struct resource **rs, struct owner *grantee)
{
    /* A request that returns after its node was cut off is not a new waiter. */
    for (uint32_t i = 0; i < op->n && sm->waited_ms == 0; i++) {
        if ((grantee == NULL || holder_of(rs[i], grantee) == NULL) &&
            (refuse_if_full(sm, op, rs[i]->database) || refuse_excess_meta(sm, op, rs[i]->database))) {
            return true;
        }
    }
    return false;
}

bool lock_budget_refuses_session(struct lock_sm *sm, const struct lock_op *op)
{
    return sm->budget.sessions[op_database(op)] >= EXEMPT_SESSIONS && refuse_if_full(sm, op, op_database(op));
}

bool lock_count_reserve_admits(const struct lock_sm *sm, const struct lock_op *op)
{
    struct tenant_budget budget = tenant_memory_budget(bound_of(sm->opt.bounds, BOUND_LOCKS), sm->budget.resources);
    bool admits = sm->cluster_version >= FEATURE_TENANTS;
    for (uint32_t i = 0; i < op->n && admits; i++) {
        uint64_t count = sm->budget.resources[database_of(op->resources[i])];
        admits = count + op->n <= tenant_limit(budget, count, 0);
    }
    return admits;
}
