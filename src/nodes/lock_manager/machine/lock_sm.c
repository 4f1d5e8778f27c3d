/* The lock state machine's front: life, dispatch of applied operations, results and events, digest. See lock_sm.h, docs/internals/locks.md.
 *
 * Invariants: K12 nothing here depends on a clock, an address, a hash key or a table's order; every operation is answered at most
 * once per request (R15); after each apply no waiter is left that could be granted (K7: regrant_all ends every apply). */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <stdarg.h>
#include <stdio.h>

void lock_out_clear(struct lock_out *o)
{
    buf_clear(&o->replies);
    buf_clear(&o->names);
    o->n_results = 0;
    o->n_events = 0;
    o->n_queued = 0;
    o->added_bytes = 0;
}

void lock_out_fini(struct lock_out *o)
{
    buf_fini(&o->replies);
    buf_fini(&o->names);
    free(o->results);
    free(o->events);
    free(o->queued);
    *o = (struct lock_out){0};
}

struct lock_sm *lock_sm_new(const struct lock_sm_options *o)
{
    struct lock_sm *sm = xcalloc(1, sizeof *sm);
    syn_assert(o->default_ttl_ms > 0);
    sm->opt = *o;
    sm->opt.bounds = bounds_or_default(o->bounds);
    sm->cluster_version = CLUSTER_VERSION_FIRST;
    struct map *maps[] = {&sm->resources, &sm->owners, &sm->sessions, &sm->waiters, &sm->waiting_idems, &sm->holder_indexes};
    for (size_t i = 0; i < sizeof maps / sizeof maps[0]; i++) {
        map_init(maps[i]);
    }
    struct list *lists[] = {&sm->resources_all, &sm->loose, &sm->retained, &sm->sessions_all, &sm->sessions_ended, &sm->waiters_all};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_init(lists[i]);
    }
    dedup_init(&sm->dedup, o->hash_key, o->dedup_ms, o->dedup_count);
    sm->dedup.usage = o->usage;
    sm->dedup.bounds = sm->opt.bounds;
    lock_snapshot_init(sm);
    sm->next_serial = 1;
    sm->origin_timeout_ms = UINT64_MAX;
    return sm;
}

static void free_waiter(struct waiter *w)
{
    free(w->meta);
    free(w->idem);
    free(w);
}

/* A holder of it, or, when it has none, the resource. */
static void free_of_resource(struct snap_item *x)
{
    struct resource *r = CONTAINER_OF(x, struct resource, all);
    if (is_packed(x) || list_empty(&r->holders)) {
        list_remove(&x->link);
        free(r); /* a struct packed begins as a resource does */
        return;
    }
    struct holder *h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
    list_remove(&h->in_resource);
    free(h->meta);
    free(h);
}

/* False: nothing is left of what there may be millions of. */
static bool free_one(struct lock_sm *sm, size_t *at)
{
    struct list *resources = list_empty(&sm->resources_all) ? &sm->retained : &sm->resources_all;
    if (sm->waiters.count > 0) {
        free_waiter(CONTAINER_OF(map_take(&sm->waiters, at), struct waiter, by_request));
    } else if (!list_empty(resources)) {
        free_of_resource(CONTAINER_OF(resources->next, struct snap_item, link));
    } else if (sm->owners.count > 0) {
        struct owner *o = CONTAINER_OF(map_take(&sm->owners, at), struct owner, by_name);
        free(o->waits);
        free(o);
    } else if (sm->sessions.count > 0) {
        struct session *s = CONTAINER_OF(map_take(&sm->sessions, at), struct session, by_id);
        free(s->groups);
        free(s);
    } else {
        return false;
    }
    return true;
}

void lock_sm_free(struct lock_sm *sm)
{
    size_t at = 0;
    lock_sm_snapshot_abort(sm);
    while (free_one(sm, &at)) {
    }
    dedup_fini(&sm->dedup);
    holder_indexes_fini(sm);
    map_fini(&sm->resources);
    map_fini(&sm->owners);
    map_fini(&sm->sessions);
    map_fini(&sm->waiters);
    map_fini(&sm->waiting_idems);
    free(sm->deadlines[DEADLINE_FIXED].items);
    free(sm->deadlines[DEADLINE_RENEWABLE].items);
    buf_fini(&sm->batch_replies);
    spares_fini(&sm->spare_holders);
    spares_fini(&sm->spare_owners);
    lock_restore_drop(sm);
    free(sm);
}

struct lock_bytes *lock_bytes_new(slice_t s)
{
    if (s.len == 0) {
        return NULL;
    }
    struct lock_bytes *b = xmalloc(sizeof *b + s.len);
    b->len = (uint32_t)s.len;
    memcpy(b->bytes, s.ptr, s.len);
    return b;
}

struct buf *reply_begin(struct lock_sm *sm)
{
    struct lock_result *r = array_push(sm->out->results, sm->out->n_results, sm->out->cap_results);
    r->reply_off = sm->out->replies.len;
    return &sm->out->replies;
}

void reply_end(struct lock_sm *sm, struct request_id req, struct idem_key idem, enum lock_code code)
{
    struct lock_out *o = sm->out;
    struct lock_result *r = &o->results[o->n_results - 1];
    r->req = req;
    r->code = code;
    r->reply_len = o->replies.len - r->reply_off;
    slice_t reply = lock_out_reply(o, r);
    /* The reply to an operation of a batch is hashed and remembered as part of the batch's result, unless it has an IDEM id. */
    if (req.origin != 0 || idem.id.len > 0 || sm->answers != &sm->batch_replies) {
        sm->digest = hash_u64(sm->digest ^ hash_bytes((uint64_t)code, reply));
        if (code != LOCK_NEED_ATTACH) {
            lock_remember(sm, req, idem, code, reply);
        }
    }
    if (req.origin == 0) {
        if (sm->answers != NULL) {
            buf_append_slice(sm->answers, reply);
        }
        o->replies.len = r->reply_off;
        o->n_results--;
    }
}

void reply_ok(struct lock_sm *sm, const struct lock_op *op)
{
    resp_simple(reply_begin(sm), "OK");
    reply_end(sm, op->req, op_idem(op), LOCK_DONE);
}

void reply_error(struct lock_sm *sm, struct request_id req, struct idem_key idem, const char *word, const char *fmt, ...)
{
    char text[1536];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    resp_error(reply_begin(sm), word, "%s", text);
    reply_end(sm, req, idem, LOCK_ERROR);
}

void lock_event(struct lock_sm *sm, enum lock_event_kind kind, const struct resource *r, const struct owner *o, uint64_t lock_id,
                uint64_t token)
{
    struct lock_out *out = sm->out;
    if (!out->want_events) {
        return;
    }
    struct lock_event *e = array_push(out->events, out->n_events, out->cap_events);
    *e = (struct lock_event){.kind = kind, .lock_id = lock_id, .token = token};
    e->resource_off = out->names.len;
    e->resource_len = r->name_len;
    buf_append_slice(&out->names, resource_name(r));
    e->owner_off = out->names.len;
    e->owner_len = o ? o->name_len : 0;
    if (o != NULL) {
        buf_append_slice(&out->names, owner_name(o));
    }
}

uint32_t lock_op_first_version(const struct lock_op *op)
{
    /* The newest feature comes first. */
    return op->permits != 0                   ? FEATURE_SEMAPHORES
           : op->late                         ? FEATURE_LATE_REQUESTS
           : op->kind == LOCK_OP_BATCH        ? FEATURE_ENGINE
           : op->user != 0                    ? FEATURE_SCOPED_IDS
           : op->key.len > 0                  ? FEATURE_HOLDER_KEYS
           : op->kind == LOCK_OP_HEARTBEAT    ? FEATURE_BFT
           : op->kind == LOCK_OP_RESTART_TTLS ? CLUSTER_VERSION_FIRST + 1
                                              : CLUSTER_VERSION_FIRST;
}

void lock_dispatch(struct lock_sm *sm, const struct lock_op *op)
{
    switch (op->kind) {
    case LOCK_OP_ACQUIRE: lock_op_acquire(sm, op); break;
    case LOCK_OP_RELEASE: lock_op_release(sm, op); break;
    case LOCK_OP_RENEW: lock_op_renew(sm, op); break;
    case LOCK_OP_CONVERT: lock_op_convert(sm, op); break;
    case LOCK_OP_FORCE: lock_op_force(sm, op); break;
    case LOCK_OP_CANCEL: lock_op_cancel(sm, op); break;
    case LOCK_OP_ORIGIN_GONE: lock_op_origin_gone(sm, op); break;
    case LOCK_OP_DUE: lock_end_due(sm, op->items); break;
    case LOCK_OP_RESTART_TTLS: lock_sm_lead(sm, sm->time_ms); break;
    case LOCK_OP_HEARTBEAT: reply_ok(sm, op); break;
    case LOCK_OP_BATCH: lock_op_batch(sm, op); break;
    case LOCK_OP_VICTIM: lock_op_victim(sm, op); break;
    case LOCK_OP_SESSION_CREATE:
    case LOCK_OP_SESSION_KEEPALIVE:
    case LOCK_OP_SESSION_END:
    case LOCK_OP_SESSION_ATTACH:
    case LOCK_OP_SESSION_ADOPT:
    case LOCK_OP_SESSION_DROP:
    case LOCK_OP_SESSION_DETACHED: lock_op_session(sm, op); break;
    case LOCK_OP_MAX: SYN_UNREACHABLE();
    }
}

void lock_apply_begin(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t bytes, struct lock_out *out)
{
    syn_assert(index >= sm->index && time_ms >= sm->time_ms); /* the same one: scripts in one entry may call several */
    sm->index = index;
    sm->term = term;
    sm->time_ms = time_ms;
    sm->out = out;
    sm->waited_ms = 0;
    sm->digest = hash_u64(sm->digest ^ hash_bytes(index, bytes));
    if (MUTANT("S21")) {
        sm->digest ^= (uint64_t)(uintptr_t)sm;
    }
}

void lock_apply_end(struct lock_sm *sm)
{
    regrant_all(sm);
    sessions_forget(sm);
    lock_pack_some(sm);
    sm->out = NULL;
}

void lock_sm_apply(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t bytes, struct lock_out *out)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    uint8_t idem[LOCK_KEYED_IDEM_BYTES];
    struct lock_op op;
    lock_apply_begin(sm, index, term, time_ms, bytes, out);
    if (!lock_op_decode(bytes, &op, names, LIMIT_ACQUIREALL_NAMES) || sm->cluster_version < lock_op_first_version(&op) || (op.key.len > 0 && !lock_op_verify(&op))) {
        sm->stats.refused_malformed++;
        sm->out = NULL;
        return;
    }
    op.idem = lock_op_idem(&op, idem);
    dedup_advance(&sm->dedup, op.req, op.low, sm->time_ms);
    if (op.req.origin == 0 || !lock_known(sm, &op)) {
        lock_dispatch(sm, &op);
    }
    lock_apply_end(sm);
    if (op.wait_ms != 0 && waiter_find(sm, op.req) != NULL) {
        *array_push(out->queued, out->n_queued, out->cap_queued) = op.req;
    }
}

void lock_sm_stats(const struct lock_sm *sm, struct lock_sm_stats *out)
{
    *out = sm->stats;
    out->resources = sm->resources.count - sm->n_retained;
    out->waiters = sm->waiters.count;
    if (sm->cluster_version >= FEATURE_TENANTS) {
        out->bytes = sm->budget.total_bytes + sm->n_retained * sizeof(struct resource) + sm->retained_name_bytes + sm->dedup.reply_bytes +
                     sm->dedup.n_records * sizeof(struct record) + sm->dedup.n_idems * sizeof(struct idem) + sm->dedup.idem_reply_bytes;
        return;
    }
    uint64_t held = sm->stats.held_shared + sm->stats.held_exclusive;
    out->bytes = sm->packed_bytes + (held - sm->n_packed) * sizeof(struct holder) + (sm->resources.count - sm->n_packed) * (sizeof(struct resource) + 16) +
                 sm->owners.count * (sizeof(struct owner) + 16) + sm->waiters.count * (sizeof(struct waiter) + sizeof(struct place)) +
                 sm->sessions.count * sizeof(struct session) + sm->dedup.n_records * (sizeof(struct record) + 128);
}

void lock_sm_reset_digest(struct lock_sm *sm)
{
    sm->digest = 0;
}

uint64_t lock_sm_digest(const struct lock_sm *sm)
{
    return sm->digest;
}

static uint64_t hash_bytes_or_none(uint64_t h, const struct lock_bytes *b)
{
    return b != NULL ? hash_u64(h ^ hash_bytes(5, slice_of(b->bytes, b->len))) : h;
}

static uint64_t hash_holder(uint64_t h, const struct holder *x)
{
    h = hash_u64(h ^ owner_hash(1, x->owner));
    h = hash_u64(h ^ x->lock_id);
    h = hash_u64(h ^ x->token);
    h = hash_u64(h ^ ((uint64_t)x->ttl_ms << 32 | x->maxhold_ms));
    h = hash_u64(h ^ ((uint64_t)x->count << 8 | x->mode));
    h = hash_u64(h ^ ((uint64_t)x->renewals << 40 | x->granted_ms));
    h = hash_bytes_or_none(h, x->meta);
    return hash_u64(h ^ (x->session ? x->session->id : 0));
}

static uint64_t hash_resource(const struct resource *r)
{
    uint64_t h = hash_u64(hash_bytes(2, resource_name(r)) ^ r->token);
    list_each(it, &r->holders) {
        h = hash_holder(h, CONTAINER_OF(it, struct holder, in_resource));
    }
    list_each(it, &r->places) {
        const struct place *p = CONTAINER_OF(it, struct place, in_resource);
        const struct waiter *w = p->waiter;
        h = hash_u64(h ^ owner_hash(w->mode, w->owner));
        h = hash_u64(h ^ w->req.origin ^ hash_u64(w->req.seq) ^ w->until_ms);
        h = hash_u64(h ^ (w->session ? w->session->id : 0) ^ (w->converts ? hash_u64(w->converts->lock_id) : 0));
        h = hash_u64(h ^ ((uint64_t)w->ttl_ms << 32 | w->maxhold_ms) ^ ((uint64_t)p->ahead << 63) ^ hash_u64(w->began_ms));
        h = hash_bytes_or_none(hash_bytes_or_none(h, w->meta), w->idem);
        h = idem_scope_hash(h, w->scope);
        h = w->permits != 0 ? hash_u64(h ^ w->permits) : h;
    }
    return h;
}

static uint64_t hash_session(const struct session *s)
{
    uint64_t h = hash_u64(s->id ^ hash_u64(s->ttl_ms + s->ended + ((uint64_t)s->n_groups << 8)));
    for (uint32_t i = 0; i < s->n_groups; i++) {
        h = hash_u64(h ^ s->groups[i]);
    }
    h = hash_u64(h ^ ((uint64_t)s->renewals << 40 | s->ended_ms));
    return hash_u64(h ^ hash_bytes(6, slice_of(s->name, s->name_len))) + s->database;
}

uint64_t lock_sm_state_hash(const struct lock_sm *sm)
{
    uint64_t sum = sm->floor + sm->paused_until_ms;
    struct lock_view v;
    const struct list *lists[] = {&sm->resources_all, &sm->retained};
    for (int i = 0; i < 2; i++) {
        list_each(it, (struct list *)lists[i]) {
            sum += hash_resource(resource_peek(CONTAINER_OF(it, struct snap_item, link), &v));
        }
    }
    const struct list *sessions[] = {&sm->sessions_all, &sm->sessions_ended};
    for (int i = 0; i < 2; i++) {
        list_each(it, (struct list *)sessions[i]) {
            sum += hash_session(CONTAINER_OF(it, struct session, all));
        }
    }
    for (const struct deadlines *d = sm->deadlines; d < sm->deadlines + DEADLINE_CLASSES; d++) {
        for (uint32_t i = 0; sm->cluster_version > CLUSTER_VERSION_FIRST && i < d->n; i++) {
            sum += hash_u64(d->items[i].at_ms ^ (uint64_t)d->items[i].mark->kind << 56);
        }
    }
    return sum + dedup_hash(&sm->dedup) + (sm->cluster_version > CLUSTER_VERSION_FIRST ? hash_u64(sm->lead_ms) : 0);
}

static void check_resource(const struct resource *r)
{
    uint32_t holders = 0, places = 0;
    list_each(it, &r->holders) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        syn_assert(h->resource == r && h->mode == r->mode && h->count > 0);
        syn_assert(h->token <= r->token);
        holders++;
    }
    bool ahead = true;
    list_each(it, &r->places) {
        const struct place *p = CONTAINER_OF(it, struct place, in_resource);
        syn_assert(p->resource == r && (ahead || !p->ahead));
        ahead = p->ahead;
        places++;
    }
    syn_assert(holders == r->n_holders && places == r->n_places);
    syn_assert(holders <= 1 || r->mode == LOCK_SHARED); /* K1 */
    syn_assert(holders > 0 || places > 0);
}

/* K7 no waiter could be granted; K4 none belongs to an ended session. */
static void check_waiters(const struct lock_sm *sm)
{
    uint64_t before = 0;
    list_each(it, (struct list *)&sm->waiters_all) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        syn_assert(w->serial > before && w->owner->waits->n > 0);
        syn_assert(w->session == NULL || !w->session->ended);
        syn_assert(w->converts == NULL || (w->converts->owner == w->owner && w->n == 1));
        syn_assert(!waiter_grantable(sm, w));
        before = w->serial;
    }
}

void lock_sm_check(const struct lock_sm *sm)
{
    struct lock_view v;
    uint64_t packed = 0, before = 0;
    list_each(it, (struct list *)&sm->resources_all) {
        const struct snap_item *x = CONTAINER_OF(it, struct snap_item, link);
        check_resource(resource_peek(x, &v));
        syn_assert(x->order > before);
        before = x->order;
        packed += is_packed(x);
    }
    syn_assert(packed == sm->n_packed && packed + sm->n_loose + sm->n_retained == sm->resources.count);
    check_waiters(sm);
    syn_assert(sm->regrants == NULL && sm->rechecks == NULL);
    uint64_t retained = 0, loose = 0;
    list_each(it, (struct list *)&sm->retained) {
        const struct resource *r = CONTAINER_OF(it, struct resource, all);
        syn_assert(r->n_holders == 0 && r->n_places == 0);
        retained++;
    }
    list_each(it, (struct list *)&sm->loose) {
        loose++;
    }
    syn_assert(retained == sm->n_retained && loose == sm->n_loose);
    for (uint32_t db = 0; db < DATABASES; db++) {
        syn_assert(sm->budget.bytes[db] <= sm->budget.total_bytes);
    }
    syn_assert(sm->budget.total_bytes == 0 || packed + loose + sm->sessions.count > 0);
    deadlines_check(sm);
}
