/* Snapshots of the lock state machine without stopping it: what is written, in which order, and what must be copied before it changes
 * (docs/internals/snapshots.md, state_machine/snapshot_writer.h). lock_restore.c reads them.
 *
 * An object's own record is complete once it was written or copied; the holders of a resource are objects of their own, so that one that thousands
 * share is written in steps, too. By rules 1 they are part of the resource's record, and so is its queue. */
#include "nodes/lock_manager/machine/lock_snapshot_records.h"
#include "nodes/state_machine/snapshot_records.h"

enum { LOOKS_PER_STEP = 4096 };
enum { OF_RESOURCE, OF_HOLDER, OF_QUEUE }; /* records of one resource, in this order */

static void save_session(const struct snap_item *x, struct buf *out)
{
    const struct session *s = CONTAINER_OF(x, struct session, all);
    buf_put_u64(out, s->id);
    buf_put_u64(out, s->ttl_ms);
    buf_put_u64(out, s->created_ms);
    buf_put_u64(out, s->ended_ms);
    buf_put_u64(out, s->due.mark.heap_pos != 0 ? s->due.at_ms : 0);
    buf_put_u32(out, s->renewals);
    buf_put_u8(out, s->ended);
    buf_put_bytes(out, slice_of(s->name, s->name_len));
    buf_put_u32(out, s->n_groups);
    for (uint32_t i = 0; i < s->n_groups; i++) {
        buf_put_u32(out, s->groups[i]);
    }
    if (s->database != 0) {
        buf_put_u8(out, s->database);
    }
}

static void put_bytes(struct buf *out, const struct lock_bytes *b)
{
    buf_put_bytes(out, b ? slice_of(b->bytes, b->len) : SLICE_NONE);
}

static void save_waiter(const struct snap_item *x, struct buf *out)
{
    const struct waiter *w = CONTAINER_OF(x, struct waiter, all);
    buf_put_u64(out, w->serial);
    request_id_put(out, w->req);
    buf_put_bytes(out, owner_name(w->owner));
    buf_put_u64(out, w->session ? w->session->id : 0);
    buf_put_u64(out, w->converts ? w->converts->lock_id : 0);
    buf_put_u64(out, w->began_ms);
    buf_put_u64(out, w->until_ms);
    buf_put_u32(out, w->ttl_ms);
    buf_put_u32(out, w->maxhold_ms);
    buf_put_u8(out, (uint8_t)(w->mode | (w->permits != 0 ? WAITER_HAS_PERMITS : 0)));
    if (w->permits != 0) {
        buf_put_u32(out, w->permits);
    }
    put_bytes(out, w->meta);
    put_bytes(out, w->idem);
    buf_put_u32(out, w->n);
    idem_scope_put(out, w->scope);
    buf_append_slice(out, owner_key(w->owner));
}

static void lock_save_holder(const struct holder *h, struct buf *out)
{
    buf_put_bytes(out, owner_name(h->owner));
    buf_put_u64(out, h->session ? h->session->id : 0);
    buf_put_u64(out, h->lock_id);
    buf_put_u64(out, h->token);
    buf_put_u64(out, h->granted_ms);
    buf_put_u64(out, h->due.mark.heap_pos != 0 ? h->due.at_ms : 0);
    buf_put_u32(out, h->ttl_ms);
    buf_put_u32(out, h->maxhold_ms);
    buf_put_u32(out, h->renewals);
    buf_put_u32(out, h->count);
    buf_put_u8(out, h->mode);
    put_bytes(out, h->meta);
    buf_append_slice(out, owner_key(h->owner)); /* older rules, whose records go on here, have none */
}

static void lock_save_queue(const struct resource *r, struct buf *out)
{
    buf_put_u32(out, r->n_places);
    list_each(it, &r->places) {
        const struct waiter *w = CONTAINER_OF(it, struct place, in_resource)->waiter;
        uint32_t which = 0;
        while (&w->places[which].in_resource != it) {
            which++;
        }
        buf_put_u64(out, w->serial);
        buf_put_u32(out, which);
        buf_put_u8(out, w->places[which].ahead);
    }
}

static void save_free(const struct snap_item *x, struct buf *out)
{
    const struct resource *r = CONTAINER_OF(x, struct resource, all);
    buf_put_bytes(out, resource_name(r));
    buf_put_u64(out, r->token);
}

static void save_resource(const struct snap_item *x, struct buf *out)
{
    save_free(x, out);
    buf_put_u64(out, x->order);
}

static const struct snap_table sessions = {AT_SESSIONS, REC_SESSION, save_session}, ended = {AT_ENDED, REC_SESSION, save_session},
                              waiters = {AT_WAITERS, REC_WAITER, save_waiter}, resources = {AT_RESOURCES, REC_RESOURCE, save_resource},
                              free_ones = {AT_FREE, REC_FREE, save_free};

static struct snap_position place_of(const struct resource *r, uint64_t what, uint64_t token)
{
    struct snap_position p = snap_position_of(&resources, &r->all);
    p.at[1] = what;
    p.at[2] = token; /* of a resource's holders it ascends (K2) */
    return p;
}

/* What is written with the resource's own record, though it stands behind its holders. */
static void copy_queue(struct lock_sm *sm, const struct resource *r)
{
    if (r->n_places > 0) {
        struct buf *out = snap_scratch(&sm->snap_writer);
        size_t body = record_begin(out, REC_QUEUE);
        lock_save_queue(r, out);
        record_end(out, body);
        snap_defer_scratch(&sm->snap_writer, place_of(r, OF_QUEUE, 0));
    }
}

void snap_resource(struct lock_sm *sm, struct resource *r)
{
    if (snap_needs_copy(&sm->snap_writer, r->all.generation)) {
        snap_touch(&sm->snap_writer, &resources, &r->all);
        copy_queue(sm, r);
    }
}

void snap_holder(struct lock_sm *sm, struct holder *h)
{
    if (snap_needs_copy(&sm->snap_writer, h->saved)) {
        h->saved = sm->snap_writer.generation;
        struct buf *out = snap_scratch(&sm->snap_writer);
        size_t body = record_begin(out, REC_HOLDER);
        lock_save_holder(h, out);
        record_end(out, body);
        snap_defer_scratch(&sm->snap_writer, place_of(h->resource, OF_HOLDER, h->token));
    }
}

void snap_session(struct lock_sm *sm, struct session *s)
{
    snap_touch(&sm->snap_writer, s->ended ? &ended : &sessions, &s->all);
}

void snap_due(struct lock_sm *sm, struct due *d)
{
    if (d->mark.kind == DUE_HOLDER) {
        snap_holder(sm, CONTAINER_OF(d, struct holder, due));
    } else if (d->mark.kind == DUE_SESSION) {
        snap_session(sm, CONTAINER_OF(d, struct session, due));
    }
}

void snap_leave_session(struct lock_sm *sm, struct session *s)
{
    snap_remove(&sm->snap_writer, s->ended ? &ended : &sessions, &s->all);
}

void snap_leave_waiter(struct lock_sm *sm, struct waiter *w)
{
    snap_remove(&sm->snap_writer, &waiters, &w->all);
}

void snap_leave_free(struct lock_sm *sm, struct resource *r)
{
    snap_remove(&sm->snap_writer, &free_ones, &r->all);
}

void snap_leave_resource(struct lock_sm *sm, struct resource *r)
{
    snap_resource(sm, r);
    sm->snap.resource = sm->snap.resource == r ? NULL : sm->snap.resource;
    snap_remove(&sm->snap_writer, &resources, &r->all);
}

void snap_leave_holder(struct lock_sm *sm, struct holder *h)
{
    snap_holder(sm, h);
    if (sm->snap.holder == &h->in_resource) {
        sm->snap.holder = h->in_resource.next;
    }
}

static void write_head(struct lock_sm *sm)
{
    struct buf *out = &sm->snap_writer.out;
    size_t at = record_begin(out, REC_HEAD);
    buf_put_u64(out, sm->index);
    buf_put_u64(out, sm->term);
    buf_put_u64(out, sm->time_ms);
    buf_put_u64(out, sm->digest);
    buf_put_u64(out, sm->floor);
    buf_put_u64(out, sm->next_serial);
    const uint64_t counts[] = {sm->stats.grants,      sm->stats.releases, sm->stats.timeouts, sm->stats.deadlocks,
                               sm->stats.expirations, sm->stats.forced,   sm->stats.stale};
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        buf_put_u64(out, counts[i]);
    }
    buf_put_u64(out, sm->lead_ms);
    if (sm->paused_until_ms != 0) {
        buf_put_u64(out, sm->paused_until_ms);
    }
    record_end(out, at);
}

/* The holders of snap.resource from snap.holder on. False: the step is full. */
static bool write_holders(struct lock_sm *sm, size_t max, int *looks)
{
    struct lock_snap *s = &sm->snap;
    for (; s->holder != &s->resource->holders; s->holder = s->holder->next) {
        struct holder *h = CONTAINER_OF(s->holder, struct holder, in_resource);
        if (--*looks < 0) {
            return false;
        }
        if (h->saved != sm->snap_writer.generation) {
            if (snap_output_full(&sm->snap_writer, max) || !snap_advance_to(&sm->snap_writer, place_of(s->resource, OF_HOLDER, h->token), max)) {
                return false;
            }
            h->saved = sm->snap_writer.generation;
            size_t body = record_begin(&sm->snap_writer.out, REC_HOLDER);
            lock_save_holder(h, &sm->snap_writer.out);
            record_end(&sm->snap_writer.out, body);
        }
    }
    s->resource = NULL;
    return true;
}

/* Both records of a packed one. */
static bool write_packed(struct snap_writer *c, struct snap_item *x, size_t max)
{
    struct lock_view v;
    if (x->generation != c->generation) {
        const struct resource *r = resource_peek(x, &v);
        if (!snap_advance_to(c, place_of(r, OF_RESOURCE, 0), max)) {
            return false;
        }
        x->generation = c->generation;
        size_t body = record_begin(&c->out, REC_RESOURCE);
        save_resource(&r->all, &c->out);
        record_end(&c->out, body);
        body = record_begin(&c->out, REC_HOLDER);
        lock_save_holder(&v.holder, &c->out);
        record_end(&c->out, body);
    }
    c->next = c->next->next;
    return true;
}

/* The record of the resource whose turn it is; its holders are next. */
static bool write_resource(struct lock_sm *sm, size_t max)
{
    struct snap_writer *c = &sm->snap_writer;
    struct resource *r = CONTAINER_OF(c->next, struct resource, all);
    if (is_packed(&r->all)) {
        return write_packed(c, &r->all, max);
    }
    if (r->all.generation != c->generation) {
        if (!snap_advance_to(c, place_of(r, OF_RESOURCE, 0), max)) {
            return false;
        }
        r->all.generation = c->generation;
        size_t body = record_begin(&c->out, REC_RESOURCE);
        save_resource(&r->all, &c->out);
        record_end(&c->out, body);
        copy_queue(sm, r);
    }
    c->next = c->next->next;
    sm->snap.resource = r;
    sm->snap.holder = r->holders.next;
    return true;
}

static bool write_resources(struct lock_sm *sm, size_t max)
{
    struct snap_writer *c = &sm->snap_writer;
    int looks = LOOKS_PER_STEP;
    c->next = c->next != NULL ? c->next : sm->resources_all.next;
    do {
        if ((sm->snap.resource != NULL && !write_holders(sm, max, &looks)) || snap_output_full(c, max) || --looks < 0) {
            return false;
        }
    } while (c->next != &sm->resources_all && write_resource(sm, max));
    if (c->next != &sm->resources_all || !snap_advance_to(c, (struct snap_position){{(uint64_t)AT_END << 56, 0, 0}}, max)) {
        return false;
    }
    c->next = NULL;
    return true;
}

/* True: the table is complete. */
static bool write_table(struct lock_sm *sm, size_t max)
{
    struct snap_writer *c = &sm->snap_writer;
    switch (sm->snap.table) {
    case AT_SESSIONS: return snap_write(c, &sessions, &sm->sessions_all, max);
    case AT_ENDED: return snap_write(c, &ended, &sm->sessions_ended, max);
    case AT_WAITERS: return snap_write(c, &waiters, &sm->waiters_all, max);
    case AT_FREE: return snap_write(c, &free_ones, &sm->retained, max);
    case AT_RESOURCES: return write_resources(sm, max);
    default: return dedup_write(&sm->dedup, sm->snap.table - AT_ORIGINS, max);
    }
}

void lock_snapshot_init(struct lock_sm *sm)
{
    dedup_join(&sm->dedup, &sm->snap_writer, AT_ORIGINS, REC_ORIGIN);
}

void lock_sm_snapshot_begin(struct lock_sm *sm)
{
    snap_begin(&sm->snap_writer);
    sm->snap = (struct lock_snap){.table = AT_SESSIONS, .count = sm->resources.count};
    write_head(sm);
}

bool lock_sm_snapshot_step(struct lock_sm *sm, size_t max_bytes, struct buf *out)
{
    struct snap_writer *c = &sm->snap_writer;
    while (c->active && write_table(sm, max_bytes)) {
        if (++sm->snap.table == AT_END) {
            size_t body = record_begin(&c->out, REC_END);
            buf_put_u64(&c->out, sm->snap.count);
            record_end(&c->out, body);
            snap_end(c);
        }
    }
    return snap_drain(c, max_bytes, out);
}

void lock_sm_snapshot_abort(struct lock_sm *sm)
{
    snap_abort(&sm->snap_writer);
    sm->snap = (struct lock_snap){0};
}
