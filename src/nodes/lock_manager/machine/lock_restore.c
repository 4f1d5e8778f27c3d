/* Restoring the lock state machine from a snapshot's records (lock_snapshot_records.h). What is malformed is refused whole and never asserts.
 *
 * Waiters come before the resources that queue them. By rules 1 resources came in any order, and LOCK.LIST walks them by serial: they are sorted then. */
#include "nodes/lock_manager/machine/lock_snapshot_records.h"
#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/alloc.h"
#include "utils/hash.h"

struct lock_restore {
    struct record_reader in;
    struct map waiters;      /* by serial */
    struct resource *resource; /* the holders and the queue that come are of this one */
    uint64_t resources;      /* read so far */
    uint64_t places;         /* of waiters that no queue has named yet */
    uint64_t serial;         /* of the last waiter */
    uint64_t resource_serial;/* of the last resource */
    bool unsorted;
    bool head;               /* was read */
    bool done;
};

/* Fencing tokens are RESP integers. A higher one could wrap around at a later grant. */
static const uint64_t TOKEN_MAX = INT64_MAX;

static bool load_head(struct lock_sm *sm, struct reader *r)
{
    sm->index = reader_u64(r);
    sm->term = reader_u64(r);
    sm->time_ms = reader_u64(r);
    sm->digest = reader_u64(r);
    sm->floor = reader_u64(r);
    sm->next_serial = reader_u64(r);
    uint64_t *const counts[] = {&sm->stats.grants,      &sm->stats.releases, &sm->stats.timeouts, &sm->stats.deadlocks,
                                &sm->stats.expirations, &sm->stats.forced,   &sm->stats.stale};
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        *counts[i] = reader_u64(r);
    }
    sm->lead_ms = reader_left(r) > 0 ? reader_u64(r) : 0; /* rules 1 have none */
    sm->paused_until_ms = sm->cluster_version >= FEATURE_SWITCH && reader_left(r) > 0 ? reader_u64(r) : 0;
    return reader_done(r) && sm->floor <= TOKEN_MAX;
}

static bool load_session(struct lock_sm *sm, struct reader *r)
{
    uint64_t id = reader_u64(r), ttl = reader_u64(r), created = reader_u64(r), ended = reader_u64(r), due = reader_u64(r);
    uint32_t renewals = reader_u32(r);
    bool over = reader_u8(r) != 0;
    slice_t name = reader_bytes(r);
    uint32_t groups = reader_u32(r);
    if (!r->ok || id == 0 || name.len > LIMIT_SESSION_NAME_BYTES || groups > 65536 || session_find(sm, id) != NULL) {
        return false;
    }
    struct session *s = session_new(sm, id, ttl, name);
    s->created_ms = created;
    s->ended_ms = ended;
    s->renewals = renewals;
    for (uint32_t i = 0; i < groups; i++) {
        session_attach(s, reader_u32(r));
    }
    uint8_t database = reader_left(r) > 0 && sm->cluster_version >= FEATURE_TENANTS ? reader_u8(r) : 0;
    if (database >= DATABASES) {
        return false;
    }
    session_set_database(sm, s, database);
    if (over) {
        s->ended = true;
        sm->stats.sessions--;
        list_remove(&s->all.link);
        snap_add(&sm->snap_writer, &sm->sessions_ended, &s->all);
    } else if (due != 0) {
        due_set(sm, &s->due, due);
    }
    return reader_done(r);
}

/* The rest of a record: the key of its owner, or nothing. */
static bool load_key(struct reader *r, slice_t *key)
{
    *key = reader_take(r, reader_left(r));
    return r->ok && (key->len == 0 || key->len == LOCK_KEY_BYTES);
}

static bool load_waiter(struct lock_sm *sm, struct reader *r)
{
    uint64_t serial = reader_u64(r);
    struct request_id req = request_id_read(r);
    slice_t owner = reader_bytes(r);
    uint64_t session = reader_u64(r), converts = reader_u64(r), began = reader_u64(r), until = reader_u64(r);
    uint32_t ttl = reader_u32(r), maxhold = reader_u32(r);
    uint8_t mode = reader_u8(r);
    uint32_t permits = mode == (LOCK_SHARED | WAITER_HAS_PERMITS) ? reader_u32(r) : 0;
    mode = permits != 0 ? LOCK_SHARED : mode;
    slice_t meta = reader_bytes(r), idem = reader_bytes(r), key;
    uint32_t n = reader_u32(r);
    bool scoped = reader_left(r) % LOCK_KEY_BYTES == IDEM_SCOPE_BYTES; /* A scope and a key follow, each optional. */
    struct idem_key id = {.id = idem, .scope = scoped ? idem_scope_get(r) : (struct idem_scope){0}};
    struct session *s = session ? session_find(sm, session) : NULL;
    if (!load_key(r, &key) || owner.len == 0 || owner.len > 4 * LIMIT_OWNER_BYTES || n == 0 || n > LIMIT_ACQUIREALL_NAMES || (session && (s == NULL || s->ended)) ||
        (mode != LOCK_SHARED && mode != LOCK_EXCLUSIVE) || waiter_find(sm, req) != NULL || serial <= sm->restore->serial ||
        meta.len > LIMIT_META_BYTES || idem.len > LOCK_KEYED_IDEM_BYTES || (idem.len > 0 && waiter_find_idem(sm, id) != NULL)) {
        return false;
    }
    struct waiter *w = xcalloc(1, sizeof *w + n * sizeof w->places[0]);
    w->owner = owner_get(sm, owner, key);
    w->session = s;
    w->req = req;
    w->began_ms = began;
    w->until_ms = until;
    w->ttl_ms = ttl;
    w->maxhold_ms = maxhold;
    w->permits = permits;
    w->mode = mode;
    w->meta = lock_bytes_new(meta);
    w->idem = lock_bytes_new(idem);
    w->scope = id.scope;
    w->serial = serial;
    w->converts_id = converts;
    w->n = n;
    w->due.mark.kind = DUE_WAITER;
    for (uint32_t i = 0; i < n; i++) {
        w->places[i].waiter = w;
        list_init(&w->places[i].in_resource);
    }
    waiter_list(sm, w);
    map_insert(&sm->restore->waiters, &w->by_serial, hash_u64(serial));
    sm->restore->serial = serial;
    sm->restore->places += n;
    if (until != UINT64_MAX) {
        due_set(sm, &w->due, until);
    }
    return true;
}

bool lock_load_holder(struct lock_sm *sm, struct resource *res, struct reader *r, bool whole_record)
{
    slice_t owner = reader_bytes(r);
    uint64_t session = reader_u64(r), lock_id = reader_u64(r), token = reader_u64(r), granted = reader_u64(r), due = reader_u64(r);
    uint32_t ttl = reader_u32(r), maxhold = reader_u32(r), renewals = reader_u32(r), count = reader_u32(r);
    uint8_t mode = reader_u8(r);
    slice_t meta = reader_bytes(r), key = SLICE_NONE;
    struct session *s = session ? session_find(sm, session) : NULL;
    bool mode_ok = mode == LOCK_SHARED || mode == LOCK_EXCLUSIVE;
    if (!r->ok || (whole_record && !load_key(r, &key)) || owner.len == 0 || owner.len > 4 * LIMIT_OWNER_BYTES || count == 0 || !mode_ok || token > res->token || meta.len > LIMIT_META_BYTES ||
        (session && (s == NULL || s->ended)) ||
        (res->n_holders > 0 && (mode == LOCK_EXCLUSIVE || res->mode == LOCK_EXCLUSIVE))) {
        return false;
    }
    if (res->n_holders > 0 && CONTAINER_OF(res->holders.prev, struct holder, in_resource)->token >= token) {
        return false; /* they are in the order of granting */
    }
    struct owner *o = owner_get(sm, owner, key);
    if (holder_of(res, o) != NULL) {
        return false;
    }
    struct holder *h = holder_new(sm, res, o, s, mode);
    h->lock_id = lock_id;
    h->token = token;
    h->granted_ms = granted;
    h->ttl_ms = ttl;
    h->maxhold_ms = maxhold;
    h->renewals = renewals;
    h->count = count;
    h->meta = lock_bytes_new(meta);
    charge_holder(sm, h, CHARGE);
    if (due != 0) {
        due_set(sm, &h->due, due);
    }
    return true;
}

static bool serial_eq(const struct map_node *n, const void *key)
{
    return CONTAINER_OF(n, struct waiter, by_serial)->serial == *(const uint64_t *)key;
}

static bool load_place(struct lock_sm *sm, struct resource *res, struct reader *r)
{
    uint64_t serial = reader_u64(r);
    uint32_t which = reader_u32(r);
    bool ahead = reader_u8(r) != 0;
    struct map_node *m = map_find(&sm->restore->waiters, hash_u64(serial), &serial, serial_eq);
    struct waiter *w = m != NULL ? CONTAINER_OF(m, struct waiter, by_serial) : NULL;
    if (!r->ok || w == NULL || which >= w->n || w->places[which].resource != NULL) {
        return false;
    }
    if (ahead && res->n_places > 0 && !CONTAINER_OF(res->places.prev, struct place, in_resource)->ahead) {
        return false; /* Waiters whose owners already hold the resource come first. */
    }
    w->places[which].resource = res;
    w->places[which].ahead = ahead;
    if (which == 0) {
        w->database = res->database;
        charge_waiter(sm, w, CHARGE);
    }
    list_push_back(&res->places, &w->places[which].in_resource);
    res->n_places++;
    sm->restore->places--;
    if (w->converts_id != 0) {
        w->converts = holder_find(sm, res, w->converts_id);
        return w->converts != NULL && w->converts->owner == w->owner && w->n == 1;
    }
    return true;
}

static bool by_serial(const struct list *a, const struct list *b)
{
    return CONTAINER_OF(a, struct snap_item, link)->order < CONTAINER_OF(b, struct snap_item, link)->order;
}

/* The one that was read before this record has somebody who holds it or waits for it. */
static bool resource_complete(struct lock_restore *re)
{
    const struct resource *r = re->resource;
    re->resource = NULL;
    return r == NULL || r->n_holders > 0 || r->n_places > 0;
}

/* NULL: malformed. */
struct resource *lock_load_name(struct lock_sm *sm, struct reader *r)
{
    slice_t name = reader_bytes(r);
    uint64_t token = reader_u64(r);
    if (!r->ok || name.len == 0 || name.len > LIMIT_KEY_BYTES || token > TOKEN_MAX || resource_find(sm, name) != NULL) {
        return NULL;
    }
    struct resource *res = resource_get(sm, name);
    res->token = token;
    sm->restore->resources++;
    return res;
}

bool lock_load_serial(struct lock_sm *sm, struct resource *res, struct reader *r)
{
    struct lock_restore *re = sm->restore;
    uint64_t serial = reader_u64(r);
    res->all.order = serial;
    re->unsorted = re->unsorted || serial <= re->resource_serial;
    re->resource_serial = serial;
    return serial < SNAP_ORDER_END;
}

static bool load_free(struct lock_sm *sm, struct reader *r)
{
    struct resource *res = lock_load_name(sm, r);
    bool ok = res != NULL && reader_done(r) && res->token != 0;
    if (ok) {
        resource_rest(sm, res);
    }
    return ok;
}

static bool load_resource(struct lock_sm *sm, struct reader *r)
{
    struct lock_restore *re = sm->restore;
    if (!resource_complete(re)) {
        return false;
    }
    lock_pack_some(sm);
    struct resource *res = lock_load_name(sm, r);
    if (res == NULL) {
        return false;
    }
    re->resource = res;
    return lock_load_serial(sm, res, r) && reader_done(r) && !re->unsorted;
}

bool lock_load_queue(struct lock_sm *sm, struct resource *res, struct reader *r)
{
    uint32_t places = reader_u32(r);
    for (uint32_t i = 0; i < places; i++) {
        if (!load_place(sm, res, r)) {
            return false;
        }
    }
    return reader_done(r);
}

static bool load_end(struct lock_sm *sm, struct reader *r)
{
    struct lock_restore *re = sm->restore;
    uint64_t count = reader_u64(r);
    if (!resource_complete(re) || !reader_done(r) || count != re->resources || re->places != 0) {
        return false;
    }
    if (re->unsorted) {
        list_sort(&sm->resources_all, by_serial);
    }
    re->done = true;
    return true;
}

static bool load_record(struct lock_sm *sm, uint8_t kind, slice_t body)
{
    struct reader r = reader_of(body);
    struct resource *res = sm->restore->resource;
    switch (kind) {
    case REC_ORIGIN:
    case REC_RECORD:
    case REC_IDEM: return dedup_restore(&sm->dedup, kind - REC_ORIGIN, body, sm->time_ms);
    case REC_SESSION: return load_session(sm, &r);
    case REC_WAITER: return load_waiter(sm, &r);
    case REC_RESOURCE_WHOLE: return lock_v1_load_resource(sm, &r);
    case REC_FREE: return load_free(sm, &r);
    case REC_RESOURCE: return load_resource(sm, &r);
    case REC_HOLDER: return res != NULL && lock_load_holder(sm, res, &r, true);
    case REC_QUEUE: return res != NULL && res->n_places == 0 && lock_load_queue(sm, res, &r);
    case REC_END: return load_end(sm, &r);
    default: return false;
    }
}

/* The head is first, and there is one. */
static bool load_any(void *arg, uint8_t kind, slice_t body)
{
    struct lock_sm *sm = arg;
    if (sm->restore->done || (kind == REC_HEAD) == sm->restore->head) {
        return false;
    }
    if (kind == REC_HEAD) {
        struct reader r = reader_of(body);
        sm->restore->head = true;
        return load_head(sm, &r);
    }
    uint64_t serial = sm->next_serial;
    bool ok = load_record(sm, kind, body);
    sm->next_serial = serial;
    return ok;
}

bool lock_sm_restore_piece(struct lock_sm *sm, slice_t piece)
{
    if (sm->restore == NULL) {
        sm->restore = xcalloc(1, sizeof *sm->restore);
        map_init(&sm->restore->waiters);
    }
    return record_reader_feed(&sm->restore->in, piece, load_any, sm);
}

void lock_restore_drop(struct lock_sm *sm)
{
    if (sm->restore != NULL) {
        record_reader_fini(&sm->restore->in);
        map_fini(&sm->restore->waiters);
        free(sm->restore);
        sm->restore = NULL;
    }
}

bool lock_sm_restore_end(struct lock_sm *sm)
{
    const struct lock_restore *re = sm->restore;
    bool ok = re != NULL && re->done && record_reader_done(&re->in);
    lock_restore_drop(sm);
    return ok;
}

bool lock_sm_is_ahead(const struct lock_sm *sm, uint64_t index, uint64_t log_ms)
{
    return sm->index > index || sm->time_ms > log_ms;
}
