/* Lines do what MESI_TABLE says: events come from ops, from writes that end, and from the home.
 *
 * Invariants: a line that is not stable has a flight, and a flight's line is never freed (S59). Reads are answered from S, E, M, MS, MF under a live lease only.
 * A value that came after a snoop it does not know of is used once, for those that asked before the snoop (S57). Ops on a line are done in their order: behind
 * one that waits, all wait, so that a client reads what it wrote before in its pipeline, and nothing of what it writes after. */
#include "nodes/cache_node/coherence/cacher_internal.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>

struct cacher *cacher_new(const struct cacher_options *o, const struct cacher_io *io)
{
    struct cacher *c = xcalloc(1, sizeof *c);
    syn_assert(o->groups > 0 && o->groups <= UINT16_MAX + 1u);
    c->o = *o;
    c->io = *io;
    c->groups = xcalloc(o->groups, sizeof *c->groups);
    for (uint32_t i = 0; i < o->groups; i++) {
        list_init(&c->groups[i].dirty);
        list_init(&c->groups[i].flushes);
    }
    c->next_retry_ms = UINT64_MAX;
    c->next_txn = o->first_txn;
    c->listen_seq = o->first_txn << 1;
    lines_init(&c->lines, &(struct lines_options){o->hash_key, o->entries_max, o->bytes_max, o->policy});
    list_init(&c->flights);
    map_init(&c->waiters);
    return c;
}

static void waiters_free(struct flight *f)
{
    list_each_safe(it, &f->waiters) {
        list_remove(it);
        free(CONTAINER_OF(it, struct waiter, link));
    }
}

void cacher_free(struct cacher *c)
{
    for (struct line *l; (l = lines_next(&c->lines, NULL)) != NULL;) {
        if (line_flight(l) != NULL) {
            waiters_free(line_flight(l));
            line_flight(l)->writes = 0;
            flight_end(c, l);
        }
        line_free(c, l);
    }
    lines_fini(&c->lines);
    map_fini(&c->waiters);
    buf_fini(&c->reply);
    buf_fini(&c->change.value);
    free(c->groups);
    free(c);
}

void cacher_clock(struct cacher *c, uint64_t now_ms, uint64_t wall_ms)
{
    syn_assert(now_ms >= c->now_ms);
    c->now_ms = now_ms;
    c->now_s = (uint32_t)(now_ms / 1000) & LINE_CLOCK;
    c->wall_ms = wall_ms;
}

static bool is_readable(uint8_t state)
{
    return state == MESI_S || state == MESI_E || state == MESI_M || state == MESI_MS || state == MESI_MF;
}

/* Returns true for a clean line whose key may have expired at its home. Such a line answers no read. */
static bool is_over(const struct cacher *c, const struct line *l)
{
    if (!(l->bits & LINE_DUE) || (l->state != MESI_S && l->state != MESI_E) || line_flight(l) != NULL) {
        return false;
    }
    return copy_needs_refresh(l, c->now_ms);
}

static bool has_waiters(const struct line *l)
{
    return line_flight(l) != NULL && !list_empty(&line_flight(l)->waiters);
}

static const struct line *busy_line(const struct cacher *c, struct cache_place at, slice_t key)
{
    const struct line *l = list_empty(&c->flights) ? NULL : lines_find(&c->lines, at.group, key);
    return l != NULL && line_flight(l) != NULL ? l : NULL;
}

bool cacher_has_waiters(const struct cacher *c, struct cache_place at, slice_t key)
{
    const struct line *l = busy_line(c, at, key);
    return l != NULL && (has_waiters(l) || MESI_TABLE[l->state][MESI_PRWR].actions & ACT_STALL);
}

bool cacher_is_writing(const struct cacher *c, struct cache_place at, slice_t key)
{
    const struct line *l = busy_line(c, at, key);
    return l != NULL && line_flight(l)->writes > 0;
}

bool cacher_has_copy(const struct cacher *c, struct cache_place at, slice_t key)
{
    const struct line *l = lines_find_hashed(&c->lines, at.hash, at.group, key);
    return l != NULL && l->life == c->groups[at.group].life && !has_waiters(l) &&
           (l->state == MESI_S || l->state == MESI_E || l->state == MESI_SM || l->state == MESI_EM);
}

/* Leaves the reply in c->reply and the change in c->change. */
static void run_op(struct cacher *c, const struct line *l, slice_t op, const struct cache_item *item, struct cache_clock clock)
{
    c->io.run_command(c->io.arg, l->group, op, item, clock, &c->change, &c->reply);
}

bool cacher_hit(struct cacher *c, struct cache_place at, slice_t key, struct cache_item *item)
{
    struct cacher_group *g = &c->groups[at.group];
    if (!lease_lives(c, g)) {
        return false;
    }
    struct line *l = line_find_at(c, at, key);
    if (l == NULL || !is_readable(l->state) || has_waiters(l) || is_over(c, l)) {
        return false;
    }
    lines_touch(&c->lines, l);
    line_use(l, c->now_s);
    *item = line_item(c, l);
    g->wanted_ms = c->now_ms;
    c->stats.hits++;
    return true;
}

bool cacher_peek(const struct cacher *c, struct cache_place at, slice_t key, struct cache_item *item)
{
    const struct cacher_group *g = &c->groups[at.group];
    const struct line *l = lines_find_hashed(&c->lines, at.hash, at.group, key);
    if (l == NULL || !lease_lives(c, g) || l->life != g->life || !is_readable(l->state) || line_flight(l) != NULL || is_over(c, l)) {
        return false;
    }
    *item = lines_item(l);
    return true;
}

/* The op on the line's value: its reply leaves, and what it changes is in the line. */
static void run(struct cacher *c, struct line *l, slice_t op, uint64_t cookie)
{
    struct cache_item it = line_item(c, l);
    buf_clear(&c->reply);
    run_op(c, l, op, &it, (struct cache_clock){c->now_ms, c->wall_ms});
    c->io.reply(c->io.arg, cookie, buf_slice(&c->reply));
}

bool cacher_can_reply(struct cacher *c, const struct line *l, slice_t op, uint64_t cookie, size_t bytes)
{
    return c->io.can_reply == NULL || c->io.can_reply(c->io.arg, cookie, l->group, line_key(l), op, bytes);
}

/* What the op changed, into the line. True: it changed something. */
static bool take_change(struct cacher *c, struct line *l, uint64_t from_ms)
{
    const struct cache_change *ch = &c->change;
    struct cache_item it = line_item(c, l);
    if (ch->guarded) {
        it.guard = ch->guard;
        it.token = ch->token;
    }
    switch (ch->kind) {
    case CACHE_KEEP: break;
    case CACHE_PUT:
        it.exists = true;
        it.value = buf_slice(&ch->value);
        it.large = ch->large;
        it.expire_ms = ch->expire_ms;
        break;
    case CACHE_EXPIRE: it.expire_ms = ch->expire_ms; break;
    case CACHE_DELETE:
        it.exists = false;
        it.value = SLICE_NONE;
        it.expire_ms = 0;
        break;
    }
    if (ch->kind != CACHE_KEEP || ch->guarded) {
        line_put(c, l, &it, from_ms);
    }
    return ch->kind != CACHE_KEEP || ch->guarded;
}

static void waiter_add(struct cacher *c, struct line *l, slice_t op, enum cache_access access, uint64_t cookie)
{
    struct waiter *w = xmalloc(sizeof *w + op.len);
    w->cookie = cookie;
    w->last_txn = c->next_txn;
    w->op_len = (uint32_t)op.len;
    w->access = (uint8_t)access;
    w->old = false;
    memcpy(w->op, op.ptr, op.len);
    list_push_back(&flight_of(c, l)->waiters, &w->link);
    map_insert(&c->waiters, &w->by_cookie, hash_u64(cookie));
}

/* A new transaction of this line: GETS, GETX or UPGR by its state. */
static void ask(struct cacher *c, struct line *l)
{
    struct flight *f = flight_of(c, l);
    f->txn = ++c->next_txn;
    f->asked_ms = 0;
    f->tries = 0;
    lease_want(c, l->group);
    flight_send(c, l);
}

static void flush(struct cacher *c, struct line *l)
{
    struct flight *f = flight_of(c, l);
    if (f->in_group.next == NULL) { /* one flush of a line at a time, its value does not change meanwhile */
        f->txn = ++c->next_txn;
        f->tries = 0;
        list_push_back(&c->groups[l->group].flushes, &f->in_group);
        c->stats.flushes++;
    }
    flight_send(c, l);
}

static void op_on_line(struct cacher *c, struct line *l, slice_t op, enum cache_access access, uint64_t cookie);

/* Those that waited, once more, in their order. */
static void wake(struct cacher *c, struct line *l)
{
    struct flight *f = line_flight(l);
    struct list todo;
    list_init(&todo);
    while (f != NULL && !list_empty(&f->waiters)) {
        struct list *it = f->waiters.next;
        list_remove(it);
        list_push_back(&todo, it);
    }
    bool stable = is_readable(l->state) || l->state == MESI_I;
    if (f != NULL && stable && f->writes == 0 && l->state != MESI_MS && l->state != MESI_MF) {
        flight_end(c, l);
    }
    while (!list_empty(&todo)) {
        struct waiter *w = CONTAINER_OF(todo.next, struct waiter, link);
        list_remove(&w->link);
        if (has_waiters(l)) {
            list_push_back(&line_flight(l)->waiters, &w->link);
            continue;
        }
        map_remove(&c->waiters, &w->by_cookie);
        op_on_line(c, l, slice_of(w->op, w->op_len), (enum cache_access)w->access, w->cookie);
        free(w);
    }
}

/* Reads that asked before the snoop, answered from what came; none that stands behind a write, whose value it must see. */
static void serve_once(struct cacher *c, struct line *l, const struct cache_msg *m)
{
    struct flight *f = line_flight(l);
    struct cache_item it = m->item;
    bool expired = it.expire_ms != 0 && f->asked_ms + it.expire_ms <= c->now_ms;
    it.exists = it.exists && !expired;
    it.expire_ms = it.expire_ms != 0 ? f->asked_ms + it.expire_ms : 0;
    list_each_safe(link, &f->waiters) {
        struct waiter *w = CONTAINER_OF(link, struct waiter, link);
        if (w->access != CACHE_READS) {
            return;
        }
        if (w->old || f->snoop_epoch == 0) {
            slice_t op = slice_of(w->op, w->op_len);
            list_remove(&w->link);
            map_remove(&c->waiters, &w->by_cookie);
            if (cacher_can_reply(c, l, op, w->cookie, it.value.len)) {
                buf_clear(&c->reply);
                run_op(c, l, op, &it, (struct cache_clock){c->now_ms, c->wall_ms});
                c->io.reply(c->io.arg, w->cookie, buf_slice(&c->reply));
            }
            free(w);
        }
    }
}

static void install(struct cacher *c, struct line *l, const struct cache_msg *m)
{
    syn_assert(!is_readable(l->state));
    l->life = c->groups[l->group].life;
    if (m == NULL) {
        return; /* a write of ours: its value is in the line already */
    }
    struct cache_item it = m->item;
    it.expire_ms = it.expire_ms != 0 ? line_flight(l)->asked_ms + it.expire_ms : 0;
    line_put(c, l, &it, line_flight(l)->asked_ms);
    l->version = m->version;
}

static void ack(struct cacher *c, struct line *l, const struct cache_msg *snoop, bool dirty)
{
    struct cache_msg a = {.kind = CACHE_MSG_ACK, .group = l->group, .epoch = snoop->epoch, .seq = snoop->seq, .key = line_key(l)};
    if (dirty && !MUTANT("S61")) {
        struct flight *f = line_flight(l);
        if (f == NULL || f->in_group.next == NULL) {
            f = flight_of(c, l);
            f->txn = ++c->next_txn;
            f->tries = 0;
            flight_retry_at(c, f, c->now_ms + RETRY_MS_MIN);
            list_push_back(&c->groups[l->group].flushes, &f->in_group);
            c->stats.flushes++;
        }
        a.dirty = true;
        a.txn = f->txn;
        a.low = CONTAINER_OF(c->groups[l->group].flushes.next, struct flight, in_group)->txn;
        a.version = l->version;
        a.item = line_item(c, l);
        a.item.expire_ms = a.item.expire_ms != 0 ? a.item.expire_ms - c->now_ms : 0;
    }
    c->io.send(c->io.arg, &a);
}

static void count_snoop(struct cacher *c, enum mesi_event ev, uint8_t from)
{
    bool had = is_readable(from) || from == MESI_SM || from == MESI_EM;
    c->stats.invalidated += ev == MESI_INV && had;
    c->stats.downgraded += ev == MESI_DOWN && had;
}

static void tell_gone(struct cacher *c, const struct line *l)
{
    if (c->io.gone != NULL) {
        c->io.gone(c->io.arg, l->group, line_key(l));
    }
}

void cacher_step(struct cacher *c, struct line *l, enum mesi_event ev, const struct cache_msg *m)
{
    const struct mesi_cell *cell = &MESI_TABLE[l->state][ev];
    uint8_t from = l->state;
    uint32_t act = cell->actions;
    syn_assert(cell->next < CELL_UNREAD);
    if (act & ACT_INSTALL) {
        install(c, l, m);
    }
    if (act & ACT_ONCE) {
        serve_once(c, l, m);
    }
    if (act & (ACT_ACK | ACT_ACKD)) {
        count_snoop(c, ev, from);
        ack(c, l, m, (act & ACT_ACKD) != 0);
    }
    line_set_state(c, l, cell->next);
    if (c->tracing) {
        line_trace_step(c, l, from, ev, m);
    }
    if (is_readable(from) && !is_readable(cell->next)) {
        tell_gone(c, l);
    }
    if (act & ACT_DROP) {
        line_drop(c, l);
    }
    if (act & ACT_BASE) {
        l->version = m->version;
    }
    if (act & ACT_COUNT) {
        c->stats.lost++;
    }
    bool is_dirty = l->state == MESI_M || l->state == MESI_MI || l->state == MESI_MS || l->state == MESI_MF;
    line_set_dirty(c, l, is_dirty);
    if (act & ACT_FLUSH) {
        flush(c, l);
    }
    if (act & ACT_AGAIN && line_flight(l)->writes == 0) {
        ask(c, l);
    }
    if (from == MESI_MS || from == MESI_MF || from == MESI_MI) {
        if (!is_dirty && line_flight(l) != NULL && line_flight(l)->in_group.next != NULL) {
            list_remove(&line_flight(l)->in_group);
            line_flight(l)->in_group.next = line_flight(l)->in_group.prev = NULL;
        }
    }
    if (act & ACT_WAKE) {
        c->fresh = ev == MESI_DATA_M ? l : NULL;
        wake(c, l);
        c->fresh = NULL;
    }
    bool idle = line_flight(l) == NULL || (list_empty(&line_flight(l)->waiters) && line_flight(l)->writes == 0);
    if (l->state == MESI_I && idle) {
        if (line_flight(l) != NULL) {
            flight_end(c, l);
        }
        line_free(c, l);
    } else if (act & ACT_INSTALL) {
        lines_trim(c, l);
    }
}

/* The line is where the op finds it; it may be gone afterwards. */
static void op_on_line(struct cacher *c, struct line *l, slice_t op, enum cache_access access, uint64_t cookie)
{
    enum mesi_event ev = access == CACHE_READS ? MESI_PRRD : c->o.back ? MESI_PRWB : MESI_PRWR;
    bool stale = ev == MESI_PRWB && l->state == MESI_E && !line_item(c, l).exists && l != c->fresh; /* memory may forget when what is absent went */
    const struct mesi_cell *cell = &MESI_TABLE[stale ? MESI_S : l->state][ev];
    uint32_t act = cell->actions;
    bool stalls = (act & ACT_STALL) && cell->next == l->state;
    if (has_waiters(l) && !stalls) { /* behind those, whatever the line would do now */
        waiter_add(c, l, op, access, cookie);
        return;
    }
    syn_assert(cell->next < CELL_UNREAD);
    if (act & ACT_HIT) {
        if (cacher_can_reply(c, l, op, cookie, line_item(c, l).value.len)) {
            run(c, l, op, cookie);
        }
        return;
    }
    if (act & ACT_DO) {
        if (!cacher_can_reply(c, l, op, cookie, 0)) {
            return;
        }
        run(c, l, op, cookie);
        if (take_change(c, l, c->now_ms)) {
            if (l->state != cell->next) { /* else it is dirty already */
                if (c->tracing) {
                    line_trace_write(c, l, cell->next);
                }
                line_set_state(c, l, cell->next);
                line_set_dirty(c, l, true);
            }
            tell_gone(c, l);
        }
        return;
    }
    if (is_readable(l->state) && !is_readable(cell->next)) {
        tell_gone(c, l);
    }
    if (c->tracing) {
        line_trace_write(c, l, cell->next);
    }
    line_set_state(c, l, cell->next);
    if (act & ACT_STALL) {
        waiter_add(c, l, op, access, cookie);
    }
    if (act & ACT_WRITE) {
        struct flight *f = flight_of(c, l);
        f->asked_ms = f->writes == 0 ? c->now_ms : f->asked_ms;
        f->writes++;
        c->stats.writes++;
        c->io.write(c->io.arg, l->group, line_key(l), op, cookie);
    }
    if (act & (ACT_GETS | ACT_GETX | ACT_UPGR)) {
        ask(c, l);
    }
}

void cacher_op_at(struct cacher *c, struct cache_place at, slice_t key, slice_t op, enum cache_access access, uint64_t cookie)
{
    struct cacher_group *g = &c->groups[at.group];
    lease_check(c, at.group);
    g->wanted_ms = c->now_ms;
    if (c->o.borrows && !lease_lives(c, g)) {
        c->io.reply(c->io.arg, cookie, op);
        return;
    }
    uint32_t used_s = op.ptr[1] & CACHER_COMMAND_PEEKS ? c->now_s - cacher_idle_s(c, at.group, key) : c->now_s;
    struct line *l = line_find_at(c, at, key);
    if (l != NULL && (is_over(c, l) || (g->keep_until_ms != 0 && is_readable(l->state)))) {
        cacher_step(c, l, MESI_EVICT, NULL);
        l = NULL;
    }
    bool hit = l != NULL && is_readable(l->state);
    c->stats.hits += access == CACHE_READS && hit;
    c->stats.misses += access == CACHE_READS && !hit;
    if (l == NULL) {
        l = line_make(c, at.group, key);
    } else {
        lines_touch(&c->lines, l);
    }
    line_use(l, used_s);
    op_on_line(c, l, op, access, cookie);
    lines_trim(c, NULL);
}

uint32_t cacher_idle_s(const struct cacher *c, uint32_t group, slice_t key)
{
    const struct line *l = lines_find(&c->lines, group, key);
    return l != NULL ? (c->now_s - line_used_s(l)) & LINE_CLOCK : 0;
}

static bool waiter_has_cookie(const struct map_node *m, const void *cookie)
{
    return CONTAINER_OF(m, struct waiter, by_cookie)->cookie == *(const uint64_t *)cookie;
}

bool cacher_cancel(struct cacher *c, uint64_t cookie)
{
    struct map_node *m = map_find(&c->waiters, hash_u64(cookie), &cookie, waiter_has_cookie);
    if (m == NULL) {
        return false;
    }
    struct waiter *w = CONTAINER_OF(m, struct waiter, by_cookie);
    map_remove(&c->waiters, m);
    list_remove(&w->link);
    free(w);
    return true; /* the transaction goes on: its end is the line's */
}

/* The value that our own copy has once this write of ours is in memory, if that can be known here. */
static void follow(struct cacher *c, struct line *l, slice_t op, uint64_t before, uint64_t version)
{
    struct cache_item was = lines_item(l);
    bool over = copy_needs_refresh(l, c->now_ms); /* The key may or may not have expired before the write. */
    bool has_copy = !over && !was.other /* the other key came or went without a version */ && (l->state == MESI_SM || l->state == MESI_EM || (l->bits & LINE_HELD));
    bool overwrites = op.ptr[1] & CACHER_COMMAND_OVERWRITES;
    if (!overwrites && !(has_copy && l->version == before)) {
        line_drop(c, l);
        l->version = 0;
        return;
    }
    struct cache_item it = line_item(c, l);
    it.token = 0; /* Memory has accepted the write. The line's guard may since have been folded and lowered there. */
    if (overwrites) {
        it = (struct cache_item){.guard = it.guard};
    }
    buf_clear(&c->reply);
    uint64_t sent = line_flight(l)->asked_ms; /* a time to live counts from before the home counts it */
    run_op(c, l, op, &it, (struct cache_clock){sent, c->wall_ms - (c->now_ms - sent)});
    take_change(c, l, sent);
    l->version = version;
}

void cacher_wrote(struct cacher *c, uint32_t group, slice_t key, slice_t op, enum cacher_outcome outcome, uint64_t epoch, uint64_t before, uint64_t version,
                  uint64_t seq)
{
    struct cacher_group *g = &c->groups[group];
    struct line *l = line_find(c, group, key);
    syn_assert(l != NULL && line_flight(l) != NULL && line_flight(l)->writes > 0);
    struct flight *f = line_flight(l);
    f->writes--;
    f->unsure |= outcome == CACHER_UNSURE;
    f->any_done |= outcome == CACHER_DONE || outcome == CACHER_DONE_OWNED;
    if ((outcome == CACHER_DONE || outcome == CACHER_DONE_OWNED) && version >= f->newest) { /* answers may come in another order; one entry's have one version */
        follow(c, l, op, before, version);
        f->newest = version;
    }
    if (f->writes > 0) {
        return;
    }
    bool snooped = f->snoop_epoch == epoch && f->snoop_seq > seq && !MUTANT("S58");
    bool this_lease = lease_lives(c, g) && (seq > g->lease_no || MUTANT("LEASE_OWNER")); /* A home numbers leases and ownership with one counter. */
    bool ours = outcome == CACHER_DONE_OWNED && epoch == g->epoch && this_lease && !snooped && !f->unsure && l->version == version &&
                version == f->newest;
    bool failed = outcome == CACHER_NOT_DONE && !f->unsure && !f->any_done && l->life == g->life && lease_lives(c, g);
    f->unsure = f->any_done = false;
    f->newest = 0;
    cacher_step(c, l, copy_needs_refresh(l, c->now_ms) ? MESI_DONE : ours ? MESI_DONE_E : failed ? MESI_FAILED : MESI_DONE, NULL);
}

void cacher_drop(struct cacher *c, uint32_t group, slice_t key)
{
    struct line *l = line_find(c, group, key);
    if (l != NULL && line_flight(l) == NULL) {
        cacher_step(c, l, MESI_EVICT, NULL);
    }
}

bool cacher_flush_all(struct cacher *c)
{
    for (uint32_t i = 0; i < c->o.groups; i++) {
        list_each_safe(it, &c->groups[i].dirty) {
            struct line *l = dirty_of(it)->line;
            if (l->state == MESI_M) {
                cacher_step(c, l, MESI_EVICT, NULL);
            }
        }
    }
    return c->stats.dirty == 0;
}

enum mesi_state cacher_state(struct cacher *c, uint32_t group, slice_t key, uint64_t *version)
{
    struct line *l = line_find(c, group, key);
    bool readable = l != NULL && is_readable(l->state);
    *version = l != NULL ? l->version : 0;
    return l == NULL || (readable && !lease_lives(c, &c->groups[group])) ? MESI_I : (enum mesi_state)l->state;
}

bool cacher_quiet(const struct cacher *c)
{
    return list_empty(&c->flights);
}

void cacher_stats(const struct cacher *c, struct cacher_stats *s)
{
    *s = c->stats;
    s->lines = c->lines.n;
    s->bytes = c->lines.bytes;
}

void cacher_check(const struct cacher *c)
{
    uint64_t by_state[MESI_STATES] = {0}, dirty = 0, busy = 0, leaving_bytes = 0;
    lines_check(&c->lines);
    for (const struct line *l = lines_next(&c->lines, NULL); l != NULL; l = lines_next(&c->lines, l)) {
        by_state[line_counted_as(c, l)]++;
        dirty += line_is_dirty(l);
        busy += line_flight(l) != NULL;
        leaving_bytes += l->state == MESI_MI ? lines_cost(l) : 0;
    }
    syn_assert(memcmp(by_state, c->stats.by_state, sizeof by_state) == 0);
    syn_assert(dirty == c->stats.dirty && busy == c->stats.busy && leaving_bytes == c->leaving_bytes);
}
