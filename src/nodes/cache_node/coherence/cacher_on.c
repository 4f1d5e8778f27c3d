/* What homes send to a caching agent: values, snoops, answers to flushes. What they do to a line stands in MESI_TABLE, and cacher_step does it. */
#include "nodes/cache_node/coherence/cacher_internal.h"

#include "utils/mutant.h"

/* Is what the home sent older than a snoop that was seen here since this was asked for? */
static bool is_old(const struct flight *f, const struct cache_msg *m)
{
    return f->snoop_epoch == m->epoch && f->snoop_seq > m->seq;
}

/* Returns true if the key may have expired since the request was sent. */
static bool is_late(const struct cacher *c, const struct flight *f, const struct cache_msg *m)
{
    return m->item.exists && m->item.expire_ms != 0 && copy_refresh_ms(f->asked_ms, f->asked_ms + m->item.expire_ms) <= c->now_ms;
}

static bool is_reading(const struct line *l)
{
    return l->state == MESI_IS || l->state == MESI_ISI;
}

/* Of a transaction that is a question, and was sent. */
static bool asks(const struct line *l, const struct flight *f)
{
    bool owning = l->state == MESI_IM || l->state == MESI_SM;
    return (is_reading(l) || (owning && f->writes == 0)) && f->asked_ms != 0;
}

/* A home answers BusRd with S or E, BusRdX and BusUpgr with M. */
static bool is_what_was_asked(const struct line *l, uint8_t grant)
{
    return is_reading(l) ? grant != CACHE_GRANT_M : grant == CACHE_GRANT_M;
}

static bool on_data(struct cacher *c, const struct cache_msg *m)
{
    struct cacher_group *g = &c->groups[m->group];
    struct line *l = line_find(c, m->group, m->key);
    struct flight *f = l != NULL ? line_flight(l) : NULL;
    if (f == NULL || f->txn != m->txn || !asks(l, f)) {
        return true; /* a copy, or an answer to what was given up */
    }
    if (!is_what_was_asked(l, m->grant) || (c->o.borrows ? m->grant == CACHE_GRANT_E : m->grant > CACHE_GRANT_M)) {
        return false;
    }
    if (c->o.borrows && (m->grant == CACHE_GRANT_NONE || !lease_lives(c, g))) {
        borrow_hand_back(c, l);
        return true;
    }
    /* Within the same millisecond, asking again would bring the same answer, so it serves the reads that preceded it. */
    if (!lease_lives(c, g) || (is_late(c, f, m) && f->asked_ms < c->now_ms)) {
        cacher_step(c, l, MESI_LOST, m); /* who sent it may lead no more: asked again, under a lease */
        return true;
    }
    if (m->grant == CACHE_GRANT_ONCE || (is_reading(l) && is_late(c, f, m))) {
        borrow_serve_once(c, l, m);
        return true;
    }
    enum mesi_event ev = m->grant == CACHE_GRANT_S ? MESI_DATA_S : m->grant == CACHE_GRANT_E ? MESI_DATA_E : MESI_DATA_M;
    cacher_step(c, l, is_old(f, m) && !MUTANT("S57") ? MESI_DATA_OLD : ev, m);
    return true;
}

static void on_snoop(struct cacher *c, const struct cache_msg *m)
{
    enum mesi_event ev = m->kind == CACHE_MSG_INV ? MESI_INV : MESI_DOWN;
    struct line *l = line_find(c, m->group, m->key);
    if (l == NULL || (l->state == MESI_IS && MUTANT("S59"))) {
        const struct mesi_cell *cell = &MESI_TABLE[MESI_I][ev];
        syn_assert(cell->next < CELL_UNREAD && cell->actions == ACT_ACK);
        struct cache_msg a = {.kind = CACHE_MSG_ACK, .group = m->group, .epoch = m->epoch, .seq = m->seq, .key = m->key};
        c->io.send(c->io.arg, &a);
        return;
    }
    struct flight *f = line_flight(l);
    if (f != NULL) {
        bool newer = m->epoch > f->snoop_epoch || (m->epoch == f->snoop_epoch && m->seq > f->snoop_seq);
        f->snoop_seq = newer ? m->seq : f->snoop_seq;
        f->snoop_epoch = newer ? m->epoch : f->snoop_epoch;
        list_each(it, &f->waiters) {
            struct waiter *w = CONTAINER_OF(it, struct waiter, link);
            w->old |= ev == MESI_INV && newer && l->state == MESI_IS;
        }
    }
    cacher_step(c, l, ev, m);
}

static void on_flushed(struct cacher *c, const struct cache_msg *m)
{
    struct line *l = line_find(c, m->group, m->key);
    if (l != NULL && line_flight(l) != NULL && line_flight(l)->txn == m->txn && line_flight(l)->in_group.next != NULL) {
        cacher_step(c, l, m->version != 0 ? MESI_FLUSHED : MESI_REFUSED, m);
        lease_try_report(c, m->group);
    }
}

bool cacher_on(struct cacher *c, const struct cache_msg *m)
{
    syn_assert(m->group < c->o.groups);
    struct cacher_group *g = &c->groups[m->group];
    if (m->epoch < g->epoch) {
        struct cache_msg newer = {.kind = CACHE_MSG_EPOCH, .group = m->group, .epoch = g->epoch};
        c->io.send(c->io.arg, &newer);
        return true;
    }
    if (m->epoch > g->epoch) {
        lease_end(c, m->group);
        g->epoch = m->epoch;
        g->lease_no = 0;
        memset(g->noted, 0, sizeof g->noted);
    }
    switch (m->kind) {
    case CACHE_MSG_DATA: return on_data(c, m);
    case CACHE_MSG_INV:
    case CACHE_MSG_DOWN: on_snoop(c, m); break;
    case CACHE_MSG_FLUSHED: on_flushed(c, m); break;
    case CACHE_MSG_GRANT: lease_on_grant(c, m); break;
    case CACHE_MSG_EPOCH: lease_on_epoch(c, m); break;
    case CACHE_MSG_NOTE: listen_on_note(c, m); break;
    default: return false;
    }
    return true;
}
