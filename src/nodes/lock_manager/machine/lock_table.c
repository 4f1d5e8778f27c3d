/* Resources and holders: acquire, release, renew, convert, force.
 *
 * Invariants: K1 a resource has no holder, one EXCLUSIVE or any number of SHARED. K2 its token only grows: it is the log index of
 * the grant, or the next number when one entry grants a resource several times (adjacent readers). K6 nobody is granted while somebody who came earlier waits, but for
 * re-entrance and for upgrades, which go first. K9 release, renew and convert act on the named lock_id or answer -STALE. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp_fields.h"
#include "nodes/lock_manager/machine/lock_switch.h"
#include "utils/alloc.h"
#include "utils/hash.h"

/* Free resources count against no budget, because a client cannot remove them. This bounds their names instead. */
enum { RETAINED_NAME_BYTES_MAX = 16 * 1024 * 1024 };

static bool resource_eq(const struct map_node *n, const void *key)
{
    return slice_eq(item_name(&CONTAINER_OF(n, struct resource, by_name)->all), *(const slice_t *)key);
}

static struct resource *find(struct lock_sm *sm, slice_t name, uint64_t hash)
{
    struct map_node *n = map_find(&sm->resources, hash, &name, resource_eq);
    bool packed = n != NULL && is_packed(&CONTAINER_OF(n, struct resource, by_name)->all);
    return packed ? lock_unpack(sm, CONTAINER_OF(n, struct packed, by_name)) : n != NULL ? CONTAINER_OF(n, struct resource, by_name) : NULL;
}

struct resource *resource_find(struct lock_sm *sm, slice_t name)
{
    return find(sm, name, hash_bytes(sm->opt.hash_key, name));
}

const struct resource *resource_peek_by_name(const struct lock_sm *sm, slice_t name, struct lock_view *v)
{
    struct map_node *n = map_find((struct map *)(uintptr_t)&sm->resources, hash_bytes(sm->opt.hash_key, name), &name, resource_eq);
    return n != NULL ? resource_peek(&CONTAINER_OF(n, struct resource, by_name)->all, v) : NULL;
}

static bool is_free(const struct resource *r)
{
    return r->n_holders == 0 && r->n_places == 0;
}

static void enter_all(struct lock_sm *sm, struct resource *r)
{
    snap_add(&sm->snap_writer, &sm->resources_all, &r->all);
    r->all.order = sm->next_serial++;
    list_push_back(&sm->loose, &r->loose);
    sm->n_loose++;
    charge_resource(sm, r, CHARGE);
}

/* It is none of those that are held or waited for any more. */
static void leave_all(struct lock_sm *sm, struct resource *r)
{
    snap_leave_resource(sm, r);
    list_remove(&r->loose);
    sm->n_loose--;
    charge_resource(sm, r, REFUND);
}

/* A free resource that is asked for again leaves the remembered ones. One that an earlier step of the same transaction freed has not come there yet. */
static void resource_wake(struct lock_sm *sm, struct resource *r)
{
    if (!is_free(r)) {
        return;
    }
    if (r->regrant) {
        leave_all(sm, r);
    } else {
        snap_leave_free(sm, r);
        sm->n_retained--;
        sm->retained_name_bytes -= r->name_len;
    }
    enter_all(sm, r);
}

struct resource *resource_get(struct lock_sm *sm, slice_t name)
{
    uint64_t hash = hash_bytes(sm->opt.hash_key, name);
    struct resource *r = find(sm, name, hash);
    if (r != NULL) {
        resource_wake(sm, r);
        return r;
    }
    r = xmalloc(sizeof *r + name.len);
    *r = (struct resource){.name_len = (uint16_t)name.len, .database = (uint8_t)database_of(name)};
    memcpy(r->name, name.ptr, name.len);
    list_init(&r->holders);
    list_init(&r->places);
    enter_all(sm, r);
    sm->budget.resources[r->database]++;
    map_insert(&sm->resources, &r->by_name, hash);
    return r;
}

static void resource_free(struct lock_sm *sm, struct resource *r)
{
    sm->budget.resources[r->database]--;
    map_remove(&sm->resources, &r->by_name);
    free(r);
}

void resource_rest(struct lock_sm *sm, struct resource *r)
{
    if (!is_free(r) || r->regrant) {
        return;
    }
    leave_all(sm, r);
    if (r->token == 0) {
        resource_free(sm, r);
        return;
    }
    snap_add(&sm->snap_writer, &sm->retained, &r->all);
    sm->n_retained++;
    sm->retained_name_bytes += r->name_len;
    while (sm->n_retained > sm->opt.retained_count ||
           (sm->retained_name_bytes > RETAINED_NAME_BYTES_MAX && sm->cluster_version >= FEATURE_TENANTS && sm->restore == NULL)) {
        struct resource *oldest = CONTAINER_OF(sm->retained.next, struct resource, all);
        sm->floor = oldest->token > sm->floor ? oldest->token : sm->floor;
        snap_leave_free(sm, oldest);
        sm->retained_name_bytes -= oldest->name_len;
        resource_free(sm, oldest);
        sm->n_retained--;
    }
}

/* The shorter of the two lists is walked. */
struct holder *holder_of(struct resource *r, struct owner *o)
{
    if (o->n_holds < r->n_holders) {
        list_each(it, &o->holds) {
            struct holder *h = CONTAINER_OF(it, struct holder, in_owner);
            if (h->resource == r) {
                return h;
            }
        }
        return NULL;
    }
    list_each(it, &r->holders) {
        struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        if (h->owner == o) {
            return h;
        }
    }
    return NULL;
}

bool lock_compatible(struct resource *r, uint8_t mode, uint32_t permits, struct owner *o)
{
    if (r->n_holders == 0) {
        return true;
    }
    if (mode == LOCK_SHARED && r->mode == LOCK_SHARED && (permits == 0 || r->n_holders < permits)) {
        return true;
    }
    struct holder *own = holder_of(r, o);
    return own != NULL && (own->mode >= mode || r->n_holders == 1);
}

static void count_mode(struct lock_sm *sm, uint8_t mode, int by)
{
    uint64_t *c = mode == LOCK_SHARED ? &sm->stats.held_shared : &sm->stats.held_exclusive;
    *c += (uint64_t)(int64_t)by;
}

struct holder *holder_new(struct lock_sm *sm, struct resource *r, struct owner *o, struct session *s, uint8_t mode)
{
    struct holder *h = spares_take(&sm->spare_holders, sizeof *h);
    *h = (struct holder){.resource = r, .owner = o, .session = s, .mode = mode, .count = 1, .saved = sm->snap_writer.generation};
    h->due.mark.kind = DUE_HOLDER;
    list_push_back(&r->holders, &h->in_resource);
    list_push_back(&o->holds, &h->in_owner);
    list_init(&h->in_session);
    if (s != NULL) {
        list_push_back(&s->holders, &h->in_session);
        s->n_holders++;
    }
    r->n_holders++;
    r->mode = mode;
    o->n_holds++;
    count_mode(sm, mode, 1);
    return h;
}

/* Its own TTL and MAXHOLD, whichever comes first; a renewal restarts the first, nothing moves the second. */
void holder_arm(struct lock_sm *sm, struct holder *h)
{
    uint64_t at = h->ttl_ms ? sm->time_ms + h->ttl_ms : UINT64_MAX;
    uint64_t max = h->maxhold_ms ? h->granted_ms + h->maxhold_ms : UINT64_MAX;
    at = max < at ? max : at;
    if (at == UINT64_MAX) {
        due_clear(sm, &h->due);
    } else {
        due_set(sm, &h->due, at);
    }
}

void holder_free(struct lock_sm *sm, struct holder *h)
{
    struct resource *r = h->resource;
    snap_leave_holder(sm, h);
    charge_holder(sm, h, REFUND);
    due_clear(sm, &h->due);
    list_remove(&h->in_resource);
    list_remove(&h->in_owner);
    if (h->session != NULL) {
        list_remove(&h->in_session);
        h->session->n_holders--;
    }
    r->n_holders--;
    holder_index_on_release(sm, h);
    h->owner->n_holds--;
    count_mode(sm, h->mode, -1);
    owner_rest(sm, h->owner);
    free(h->meta);
    spares_give(&sm->spare_holders, h);
    regrant_mark(sm, r);
}

static void stale(struct lock_sm *sm, const struct lock_op *op, const struct resource *r)
{
    sm->stats.stale++;
    reply_error(sm, op->req, op_idem(op), "STALE", "%.*s: lock_id %llu is not held; current token %llu", (int)op->resources[0].len,
                (const char *)op->resources[0].ptr, (unsigned long long)op->lock_id, (unsigned long long)(r ? r->token : 0));
}

/* Another one's lock first: that is what stands in the way. */
static const struct holder *first_holder(const struct resource *r, const struct owner *o)
{
    const struct holder *h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
    return h->owner == o && r->n_holders > 1 ? CONTAINER_OF(h->in_resource.next, struct holder, in_resource) : h;
}

void describe_blocked(const struct lock_sm *sm, struct resource *r, struct owner *o, const struct session *s, struct buf *out)
{
    if (sm->paused_until_ms != 0) {
        buf_printf(out, "%.*s may still be in use: this cluster was %spromoted after a disaster, and grants no lock for another %llu ms", (int)r->name_len,
                   (const char *)r->name, sm->cluster_version >= FEATURE_RESTORED_HOLDERS ? "restored, or " : "", (unsigned long long)(sm->paused_until_ms > sm->time_ms ? sm->paused_until_ms - sm->time_ms : 1));
        return;
    }
    if (r->n_holders == 0) {
        buf_printf(out, "%.*s is free, but %u that came earlier wait for it", (int)r->name_len, (const char *)r->name, r->n_places);
        return;
    }
    const struct holder *h = first_holder(r, o);
    buf_printf(out, "%.*s held by %.*s %s token %llu (+ %u more), %u waiting", (int)r->name_len, (const char *)r->name,
               (int)h->owner->name_len, (const char *)h->owner->name, mode_name(h->mode), (unsigned long long)h->token,
               r->n_holders - 1, r->n_places);
    if (holder_bars_reentry(sm, holder_of(r, o), s)) {
        buf_append_str(out, "; this OWNER holds it through another SESSION or CONNECTION, which must release it or end first");
    }
}

static void refuse_locked(struct lock_sm *sm, const struct lock_op *op, struct resource *r, struct owner *o, const struct session *s)
{
    struct buf text = {0};
    describe_blocked(sm, r, o, s, &text);
    reply_error(sm, op->req, op_idem(op), "LOCKED", "%.*s; retry or use WAIT", (int)text.len, (const char *)text.ptr);
    buf_fini(&text);
}

/* Grants now what the operation names: everything was found compatible. */
static void grant_now(struct lock_sm *sm, const struct lock_op *op, struct resource **rs, struct owner *o, struct session *s)
{
    struct holder *granted[LIMIT_ACQUIREALL_NAMES];
    if (lock_budget_refuses(sm, op, rs, o)) {
        return;
    }
    for (uint32_t i = 0; i < op->n; i++) {
        struct lock_grant g = {.resource = rs[i], .owner = o, .session = s, .mode = (uint8_t)op->mode, .ttl_ms = op->ttl_ms,
                               .maxhold_ms = op->maxhold_ms, .meta = op->meta};
        granted[i] = lock_grant(sm, &g);
    }
    reply_grants(sm, op->req, op_idem(op), granted, op->n, 0);
}

/* K2: above everything this resource ever had, even after it was forgotten (floor). */
static uint64_t next_token(const struct lock_sm *sm, const struct resource *r)
{
    uint64_t least = r->token != 0 ? r->token : sm->floor, index = index_token(sm);
    if (MUTANT("S45")) {
        return r->n_holders + r->n_places + 1;
    }
    return index > least ? index : least + 1;
}

struct holder *lock_grant(struct lock_sm *sm, const struct lock_grant *g)
{
    struct resource *r = g->resource;
    struct holder *h = holder_of(r, g->owner);
    sm->stats.grants++;
    if (h != NULL) {
        holder_lengthen(sm, h, reentry_ttl_ms(sm, h, g->ttl_ms, g->session));
    }
    if (h != NULL && h->mode >= g->mode) {
        snap_holder(sm, h);
        h->count++;
        h->renewals++;
        holder_arm(sm, h);
        return h;
    }
    if (h != NULL) {
        lock_upgrade(sm, h);
        return h;
    }
    uint64_t token = next_token(sm, r);
    snap_resource(sm, r);
    h = holder_new(sm, r, g->owner, g->session, g->mode);
    h->lock_id = h->token = r->token = token;
    holder_index_on_grant(sm, h);
    h->granted_ms = sm->time_ms;
    h->maxhold_ms = (uint32_t)g->maxhold_ms;
    h->ttl_ms = (uint32_t)(g->ttl_ms ? g->ttl_ms : g->session ? 0 : sm->cluster_version > CLUSTER_VERSION_FIRST ? LOCK_TTL_MS_DEFAULT : sm->opt.default_ttl_ms);
    h->meta = lock_bytes_new(g->meta);
    charge_holder(sm, h, CHARGE);
    holder_arm(sm, h);
    lock_event(sm, LOCK_EV_GRANTED, r, g->owner, h->lock_id, h->token);
    recheck_mark(sm, g->owner);
    if (r->n_places > 0) {
        waits_changed(sm);
    }
    return h;
}

/* The only holder becomes EXCLUSIVE: a new token, the same lock_id. */
void lock_upgrade(struct lock_sm *sm, struct holder *h)
{
    struct resource *r = h->resource;
    syn_assert(r->n_holders == 1 && h->mode == LOCK_SHARED);
    snap_holder(sm, h);
    snap_resource(sm, r);
    count_mode(sm, h->mode, -1);
    count_mode(sm, LOCK_EXCLUSIVE, 1);
    h->mode = r->mode = LOCK_EXCLUSIVE;
    h->token = r->token = next_token(sm, r);
    h->renewals++;
    holder_arm(sm, h);
    lock_event(sm, LOCK_EV_CONVERTED, r, h->owner, h->lock_id, h->token);
    recheck_mark(sm, h->owner);
    if (r->n_places > 0) {
        waits_changed(sm);
    }
}

/* The first resource that cannot be had at once, or NULL. Re-entrance passes the queue (K6). */
static struct resource *first_blocked(const struct lock_sm *sm, struct resource **rs, uint32_t n, uint8_t mode, uint32_t permits, struct owner *o,
                                      const struct session *s)
{
    for (uint32_t i = 0; i < n; i++) {
        struct holder *own = holder_of(rs[i], o);
        bool is_paused = sm->paused_until_ms != 0 && (own == NULL || own->mode < mode || lock_pause_freezes(sm, own));
        if (is_paused || holder_bars_reentry(sm, own, s)) {
            return rs[i];
        }
        bool again = own != NULL && (own->mode >= mode || rs[i]->n_holders == 1);
        bool barging = MUTANT("S46") && mode == LOCK_SHARED;
        if (!again && ((rs[i]->n_places > 0 && !barging && !MUTANT("K6")) || !lock_compatible(rs[i], mode, permits, o))) {
            return rs[i];
        }
    }
    return NULL;
}

static bool duplicate_names(const struct lock_op *op)
{
    for (uint32_t i = 1; i < op->n; i++) {
        for (uint32_t k = 0; k < i; k++) {
            if (slice_eq(op->resources[i], op->resources[k])) {
                return true;
            }
        }
    }
    return false;
}

/* Says which limit would be passed, or NULL. */
static const char *acquire_limit(const struct lock_sm *sm, struct resource **rs, const struct lock_op *op, uint64_t *most)
{
    for (uint32_t i = 0; i < op->n; i++) {
        if (bound_reached(sm->opt.bounds, BOUND_WAITERS, rs[i]->n_places)) {
            *most = bound_of(sm->opt.bounds, BOUND_WAITERS);
            return "wait for";
        }
        if (bound_reached(sm->opt.bounds, BOUND_SHARERS, rs[i]->n_holders)) {
            *most = bound_of(sm->opt.bounds, BOUND_SHARERS);
            return "share";
        }
    }
    return NULL;
}

static void refuse_limit(struct lock_sm *sm, const struct lock_op *op, uint64_t most, const char *what)
{
    reply_error(sm, op->req, op_idem(op), "LIMIT", "%llu already %s the resource, the limit; retry later", (unsigned long long)most, what);
}

/* One more would share a resource than may. By rules 1 only those that had to wait were counted. */
static bool crowded(const struct lock_sm *sm, struct resource **rs, uint32_t n, struct owner *o)
{
    for (uint32_t i = 0; i < n && sm->cluster_version > CLUSTER_VERSION_FIRST; i++) {
        if (holder_of(rs[i], o) == NULL && bound_reached(sm->opt.bounds, BOUND_SHARERS, rs[i]->n_holders)) {
            return true;
        }
    }
    return false;
}

/* A lock that its owner holds SHARED and asks for EXCLUSIVE is converted. */
static void wait_or_refuse(struct lock_sm *sm, const struct lock_op *op, struct resource **rs, struct owner *o, struct session *s)
{
    uint64_t most = 0;
    const char *limit = acquire_limit(sm, rs, op, &most);
    struct holder *own = op->n == 1 ? holder_to_reenter(sm, rs[0], o, s) : NULL;
    if (own != NULL) {
        struct lock_op upgrade = *op;
        upgrade.ttl_ms = reentry_ttl_ms(sm, own, op->ttl_ms, s);
        lock_wait(sm, &upgrade, o, own->session, rs, own);
        return;
    }
    if (limit != NULL) {
        refuse_limit(sm, op, most, limit);
        return;
    }
    lock_wait(sm, op, o, s, rs, NULL);
}

/* The session an operation names; false when it was answered instead (unknown, ended). */
static bool acquire_session(struct lock_sm *sm, const struct lock_op *op, struct session **s)
{
    *s = NULL;
    if (op->session == 0) {
        return true;
    }
    *s = session_find(sm, op->session);
    if (*s != NULL && (!(*s)->ended || MUTANT("K4"))) {
        return true;
    }
    if (*s == NULL && sm->opt.group != 0) {
        reply_begin(sm);
        reply_end(sm, op->req, IDEM_NONE, LOCK_NEED_ATTACH);
        return false;
    }
    reply_error(sm, op->req, op_idem(op), "NOSESSION", "session %llu has ended or never was: create one with SESSION.CREATE",
                (unsigned long long)op->session);
    return false;
}

void lock_op_acquire(struct lock_sm *sm, const struct lock_op *op)
{
    struct session *s;
    if (!acquire_session(sm, op, &s)) {
        return;
    }
    if (duplicate_names(op)) {
        reply_error(sm, op->req, op_idem(op), "ERR", "a resource is named twice: name each once");
        return;
    }
    if (bound_reached(sm->opt.bounds, BOUND_LOCKS, sm->resources.count + op->n - 1) && !lock_count_reserve_admits(sm, op)) {
        reply_error(sm, op->req, op_idem(op), "LIMIT", "the group has %llu locks, the limit: release some, or use names with another {tag}", (unsigned long long)sm->resources.count);
        return;
    }
    struct resource *rs[LIMIT_ACQUIREALL_NAMES];
    struct owner *o = owner_get(sm, op->owner, op->key);
    for (uint32_t i = 0; i < op->n; i++) {
        rs[i] = resource_get(sm, op->resources[i]);
    }
    o->n_holds++; /* keeps it while the operation runs */
    struct resource *blocked = first_blocked(sm, rs, op->n, (uint8_t)op->mode, op->permits, o, s);
    const struct resource *has = op->once ? owner_has(o, rs, op->n) : NULL;
    if (has != NULL) {
        reply_error(sm, op->req, op_idem(op), "LOCKED", "%.*s: %.*s has it already, or waits for it, and asked for it ONCE", (int)has->name_len, (const char *)has->name,
                    (int)o->name_len, (const char *)o->name);
    } else if (blocked == NULL && crowded(sm, rs, op->n, o)) {
        refuse_limit(sm, op, bound_of(sm->opt.bounds, BOUND_SHARERS), "share");
    } else if (blocked == NULL) {
        grant_now(sm, op, rs, o, s);
    } else if (op->wait_ms == 0 || lock_pause_freezes(sm, holder_of(blocked, o))) { /* A re-entry cannot wait. */
        refuse_locked(sm, op, blocked, o, s);
    } else {
        wait_or_refuse(sm, op, rs, o, s);
    }
    o->n_holds--;
    owner_rest(sm, o);
    for (uint32_t i = 0; i < op->n; i++) {
        resource_rest(sm, rs[i]);
    }
}

/* The lock an operation names, or NULL after -STALE, or after -NOPERM when it has a key that the operation lacks. */
static struct holder *named_holder(struct lock_sm *sm, const struct lock_op *op)
{
    struct resource *r = resource_find(sm, op->resources[0]);
    struct holder *h = r != NULL ? holder_find(sm, r, op->lock_id) : NULL;
    if (h == NULL && r != NULL && r->n_holders > 0 && MUTANT("K9")) {
        h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
    }
    if (h == NULL) {
        stale(sm, op, r);
    } else if (h->owner->has_key && !slice_eq(op->key, owner_key(h->owner))) {
        reply_error(sm, op->req, op_idem(op), "NOPERM", "%.*s was locked with a KEY, and this request came without it, or with another one", (int)op->resources[0].len,
                    (const char *)op->resources[0].ptr);
        h = NULL;
    }
    return h;
}

void lock_op_release(struct lock_sm *sm, const struct lock_op *op)
{
    struct holder *h = named_holder(sm, op);
    if (h == NULL) {
        return;
    }
    sm->stats.releases++;
    snap_holder(sm, h);
    if (--h->count == 0) {
        waiters_of_holder_gone(sm, h);
        lock_event(sm, LOCK_EV_RELEASED, h->resource, h->owner, h->lock_id, h->token);
        holder_free(sm, h);
    }
    resp_int(reply_begin(sm), 1);
    reply_end(sm, op->req, op_idem(op), LOCK_DONE);
}

void lock_op_renew(struct lock_sm *sm, const struct lock_op *op)
{
    struct resource *r = MUTANT("S49a") ? resource_find(sm, op->resources[0]) : NULL;
    struct holder *h = r != NULL && r->n_holders > 0 ? CONTAINER_OF(r->holders.next, struct holder, in_resource) : named_holder(sm, op);
    if (h == NULL) {
        return;
    }
    snap_holder(sm, h);
    h->renewals++;
    h->ttl_ms = (uint32_t)(op->ttl_ms ? op->ttl_ms : h->ttl_ms);
    holder_arm(sm, h);
    resp_int(reply_begin(sm), 1);
    reply_end(sm, op->req, op_idem(op), LOCK_DONE);
}

static void reply_converted(struct lock_sm *sm, const struct lock_op *op, struct holder *h)
{
    reply_grants(sm, op->req, op_idem(op), &h, 1, 0);
}

static void convert(struct lock_sm *sm, const struct lock_op *op, struct holder *h)
{
    struct resource *r = h->resource;
    if (lock_pause_freezes(sm, h)) {
        refuse_locked(sm, op, r, h->owner, h->session);
    } else if (h->mode == op->mode) {
        reply_converted(sm, op, h);
    } else if (op->mode == LOCK_SHARED) {
        snap_holder(sm, h);
        count_mode(sm, h->mode, -1);
        count_mode(sm, LOCK_SHARED, 1);
        h->mode = r->mode = LOCK_SHARED;
        lock_event(sm, LOCK_EV_CONVERTED, r, h->owner, h->lock_id, h->token);
        reply_converted(sm, op, h);
        regrant_mark(sm, r);
    } else if (r->n_holders == 1 && sm->paused_until_ms == 0) {
        lock_upgrade(sm, h);
        reply_converted(sm, op, h);
    } else if (op->wait_ms == 0) {
        refuse_locked(sm, op, r, h->owner, h->session);
    } else {
        lock_wait(sm, op, h->owner, h->session, &r, h);
    }
}

void lock_op_convert(struct lock_sm *sm, const struct lock_op *op)
{
    struct holder *h = named_holder(sm, op);
    if (h != NULL) {
        convert(sm, op, h);
    }
}

static bool any_has_key(const struct resource *r)
{
    for (const struct list *it = r->holders.next; it != &r->holders; it = it->next) {
        if (CONTAINER_OF(it, struct holder, in_resource)->owner->has_key) {
            return true;
        }
    }
    return false;
}

void lock_op_force(struct lock_sm *sm, const struct lock_op *op)
{
    struct resource *r = resource_find(sm, op->resources[0]);
    uint64_t freed = 0;
    if (r != NULL && any_has_key(r)) {
        reply_error(sm, op->req, op_idem(op), "NOPERM", "%.*s was locked with a KEY: it ends by its time, or is released with that key", (int)r->name_len, (const char *)r->name);
        return;
    }
    if (r != NULL && r->n_holders > 0 && op->lock_id != 0 && op->lock_id != r->token && sm->cluster_version >= FEATURE_LOCK_INSPECTION) {
        reply_error(sm, op->req, op_idem(op), "STALE", "%.*s was granted again, and its newest token is %llu: nothing was released",
                    (int)r->name_len, (const char *)r->name, (unsigned long long)r->token);
        return;
    }
    if (r != NULL && r->n_holders > 0) {
        snap_resource(sm, r);
        r->token = next_token(sm, r);
        while (!list_empty(&r->holders)) {
            struct holder *h = CONTAINER_OF(r->holders.next, struct holder, in_resource);
            waiters_of_holder_gone(sm, h);
            lock_event(sm, LOCK_EV_FORCED, r, h->owner, h->lock_id, h->token);
            holder_free(sm, h);
            freed++;
        }
        sm->stats.forced += freed;
    }
    struct buf *b = reply_begin(sm);
    resp_map(b, 2);
    resp_field_u64(b, "freed", freed);
    resp_field_u64(b, "token", r ? r->token : 0);
    reply_end(sm, op->req, op_idem(op), LOCK_DONE);
}
