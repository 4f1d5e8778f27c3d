/* Who may have lines of this group, and until when.
 *
 * A lease is granted from the time at which it is certain that nobody else led: the begin of a confirmed ReadIndex round. So a home of a later epoch, which waits for
 * each holder's replicated lease limit before it takes writes, cannot be overtaken by a lease of an earlier one (MC11). A cacher that does not answer a snoop is taken to have answered
 * when its lease is over: it has ended earlier there (MC6). Should its clock have stood still, the number of the next lease tells it. */
#include "nodes/cache_node/coherence/home_internal.h"

#include "utils/mutant.h"

enum { VOUCH_RETRY_MS = 100, TELL_EVERY_MS = 50, FORGET_RETRY_MS = 500, MISSED_MAX = 4096 };

uint8_t home_holder(const struct home *h, node_id_t node)
{
    for (uint32_t i = 0; i < h->n_holders; i++) {
        if (h->holders[i].node == node) {
            return (uint8_t)i;
        }
    }
    return NO_SLOT;
}

bool home_holder_lives(const struct home *h, uint8_t slot)
{
    return h->holders[slot].until_ms > h->now_ms;
}

/* Proposes a new limit for the holder's leases. A lower limit binds this home at once, a higher one only when it is applied. */
static void propose_limit(struct home *h, struct holder *o, uint64_t lease_ms)
{
    if (!o->hold_asked && h->io.hold(h->io.arg, o->node, lease_ms < h->o.lease_ms ? (uint32_t)lease_ms : 0)) {
        o->hold_asked = true;
        o->limit_ms = lease_ms < o->limit_ms ? lease_ms : o->limit_ms;
    }
}

/* The next grant makes the holder drop all its lines, so the snoops that it missed no longer matter. */
static void renumber_lease(struct home *h, struct holder *o)
{
    o->lease_no = ++h->seq;
    buf_clear(&o->missed);
}

static void miss_snoop(struct home *h, struct holder *o, uint64_t seq)
{
    if (o->missed.len == MISSED_MAX * sizeof seq) {
        renumber_lease(h, o);
    } else if (!MUTANT("LEASE_MISSED")) {
        buf_put_u64(&o->missed, seq);
    }
}

void holder_on_late_ack(struct holder *o, uint64_t seq)
{
    for (size_t at = 0; at < o->missed.len; at += sizeof seq) {
        if (le64_get(o->missed.ptr + at) == seq) {
            o->missed.len -= sizeof seq;
            memmove(o->missed.ptr + at, o->missed.ptr + o->missed.len, sizeof seq);
            return;
        }
    }
}

/* An expired lease keeps its number if the holder acknowledges the snoops that it missed. The lease is extended first,
 * so that it misses no further ones, and the grant waits for those acknowledgements. That wait begins once for each
 * grant, because a lease that dates from a slow round may expire again before the wait ends. */
static void grant_lease(struct home *h, struct holder *o, uint64_t lease_ms)
{
    uint64_t until = h->vouched_ms + lease_ms;
    if (o->until_ms <= h->now_ms) {
        o->resume_by_ms = o->resume_by_ms != 0 ? o->resume_by_ms : h->now_ms + lease_ms / 4;
        if (o->until_ms == 0 || o->asked_lease_ms == 0 || (o->listen_seq & 1) != 0) {
            renumber_lease(h, o);
        }
    }
    o->until_ms = until > o->until_ms ? until : o->until_ms;
    if (o->missed.len > 0 && h->now_ms < o->resume_by_ms) {
        return;
    }
    if (o->missed.len > 0) {
        renumber_lease(h, o);
    }
    o->waits = false;
    o->resume_by_ms = 0;
    h->stats.leases++;
    struct cache_msg m = {.kind = CACHE_MSG_GRANT, .group = h->o.group, .epoch = h->o.epoch, .txn = o->asked_txn, .seq = o->listen_seq,
                          .version = until > h->now_ms ? until - h->now_ms : 0, .dirty = true, .low = o->lease_no};
    h->io.send(h->io.arg, o->node, &m);
    if (lease_ms < o->limit_ms && (o->until_ms <= h->now_ms + lease_ms || MUTANT("LEASE_LIMIT"))) {
        propose_limit(h, o, lease_ms);
    }
}

/* Returns true if the last confirmed round is recent, or if no round could be more recent because it began after the
 * request. The grant then tells the cacher how slow the rounds are. */
static bool is_vouched(const struct home *h, const struct holder *o, uint64_t lease_ms)
{
    uint64_t recent_ms = lease_ms < h->o.lease_ms ? lease_ms / 4 : lease_ms / 2;
    return h->vouched_ms != 0 && (h->now_ms < h->vouched_ms + recent_ms || (lease_ms < h->o.lease_ms && h->vouched_ms >= o->asked_ms));
}

static void vouch(struct home *h)
{
    if (!h->vouching || h->now_ms >= h->vouch_ms + VOUCH_RETRY_MS) {
        h->vouching = true;
        h->vouch_ms = h->now_ms;
        h->io.vouch(h->io.arg);
    }
}

static void try_grant(struct home *h, struct holder *o)
{
    if (!o->waits || !h->active || h->suspended || !o->reported || o->leaves) {
        return;
    }
    /* A holder that renews but does not acknowledge would block writers for ever. Under write-back it keeps its lease,
     * whose end could lose its writes. */
    if (!h->o.back && holder_is_behind(h, (uint8_t)(o - h->holders))) {
        return;
    }
    uint64_t lease_ms = o->asked_lease_ms != 0 && o->asked_lease_ms < h->o.lease_ms ? o->asked_lease_ms : h->o.lease_ms;
    if (!o->held || lease_ms > o->limit_ms) {
        propose_limit(h, o, o->held ? lease_ms : h->o.lease_ms);
    } else if (is_vouched(h, o, lease_ms)) {
        grant_lease(h, o, lease_ms);
    } else {
        vouch(h);
    }
}

void holder_on_lease(struct home *h, node_id_t from, const struct cache_msg *m)
{
    uint8_t slot = home_holder(h, from);
    if (slot == NO_SLOT) {
        if (h->n_holders == HOME_HOLDERS_MAX) {
            return;
        }
        slot = (uint8_t)h->n_holders++;
        h->holders[slot] = (struct holder){.node = from};
    }
    struct holder *o = &h->holders[slot];
    if (m->epoch != h->o.epoch || !o->reported) { /* first it gives up what it may have of an older epoch */
        struct cache_msg e = {.kind = CACHE_MSG_EPOCH, .group = h->o.group, .epoch = h->o.epoch};
        h->io.send(h->io.arg, from, &e);
    }
    holder_listens(h, o, m->seq);
    o->asked_ms = o->waits ? o->asked_ms : h->now_ms;
    o->asked_lease_ms = m->version;
    o->waits = true;
    o->asked_txn = m->txn;
    try_grant(h, o);
}

/* When every lease of an earlier home is over, of the holders that have not reported. */
static uint64_t active_at(const struct home *h)
{
    uint64_t longest_ms = 0;
    for (uint32_t i = 0; i < h->n_holders; i++) {
        const struct holder *o = &h->holders[i];
        longest_ms = o->held && !o->reported && o->limit_ms > longest_ms ? o->limit_ms : longest_ms;
    }
    return h->began_ms + longest_ms + longest_ms / 16;
}

static void try_begin(struct home *h)
{
    bool all = true;
    for (uint32_t i = 0; i < h->n_holders; i++) {
        all = all && (h->holders[i].reported || !h->holders[i].held);
    }
    bool may_leave_out = !(h->o.back && h->o.unholds);
    if (!h->active && (all || (may_leave_out && h->now_ms >= active_at(h)))) {
        h->active = true;
        for (uint32_t i = 0; i < h->n_holders; i++) {
            try_grant(h, &h->holders[i]);
        }
    }
}

void holder_on_report(struct home *h, node_id_t from)
{
    struct holder *o = &h->holders[home_holder(h, from)];
    o->reported = true;
    try_begin(h);
    try_grant(h, o);
}

void home_held(struct home *h, node_id_t node, uint32_t lease_ms)
{
    uint8_t slot = home_holder(h, node);
    if (slot != NO_SLOT) {
        h->holders[slot].held = true;
        h->holders[slot].hold_asked = false;
        h->holders[slot].limit_ms = lease_ms != 0 ? lease_ms : h->o.lease_ms;
        try_grant(h, &h->holders[slot]);
    }
}

void home_limit_idle_holders(struct home *h, uint64_t lease_ms)
{
    for (uint32_t i = 0; i < h->n_holders; i++) {
        struct holder *o = &h->holders[i];
        bool is_idle = o->held && o->reported && !o->leaves && !o->waits && o->until_ms <= h->now_ms;
        if (is_idle && lease_ms < o->limit_ms) {
            propose_limit(h, o, lease_ms);
        }
    }
}

void home_holder_restarted(struct home *h, node_id_t node)
{
    uint8_t slot = home_holder(h, node);
    if (slot != NO_SLOT) {
        h->holders[slot].refused_txn = 0;
        h->holders[slot].listen_seq &= 1; /* A listener remains one until its next LEASE says otherwise. */
    }
}

void home_left(struct home *h, node_id_t node)
{
    uint8_t slot = home_holder(h, node);
    if (slot != NO_SLOT && h->holders[slot].held) {
        h->holders[slot].leaves = true;
    }
}

/* Under write-back the node may still have dirty lines, and the next home gives it a last chance to flush them. */
void home_unreachable(struct home *h, node_id_t node)
{
    uint8_t slot = home_holder(h, node);
    if (slot != NO_SLOT && !h->o.back && !h->suspended && h->holders[slot].reported && !home_holder_lives(h, slot)) {
        home_left(h, node);
    }
}

/* A home that begins without it waits for no lease of it: there must be none, of this home or an earlier one. */
static uint64_t forget_at(const struct home *h, const struct holder *o)
{
    /* While leases are suspended nobody reads, so a silent holder's writes can still be waited for. */
    bool late = h->o.unholds && !o->reported && !h->suspended;
    if (!o->held || !(late || o->leaves)) {
        return UINT64_MAX;
    }
    uint64_t over = o->reported || o->until_ms > active_at(h) ? o->until_ms : active_at(h);
    return over > o->forget_ms ? over : o->forget_ms;
}

node_id_t home_to_forget(struct home *h)
{
    for (uint32_t i = 0; i < h->n_holders; i++) {
        struct holder *o = &h->holders[i];
        if (h->now_ms >= forget_at(h, o)) {
            o->forget_ms = h->now_ms + FORGET_RETRY_MS;
            o->leaves = true; /* it may report before memory has forgotten it */
            return o->node;
        }
    }
    return 0;
}

void home_unheld(struct home *h, node_id_t node)
{
    uint8_t slot = home_holder(h, node);
    if (slot != NO_SLOT) {
        /* hold_asked stays, because a HOLD may already follow a repeated UNHOLD, and two in flight would confuse the limit. */
        h->holders[slot].held = h->holders[slot].leaves = false;
        try_begin(h);
        try_grant(h, &h->holders[slot]);
    }
}

void home_vouched(struct home *h, uint64_t begun_ms)
{
    h->vouching = false;
    h->vouched_ms = begun_ms > h->vouched_ms ? begun_ms : h->vouched_ms;
    for (uint32_t i = 0; i < h->n_holders; i++) {
        try_grant(h, &h->holders[i]);
    }
}

static void resend(struct home *h)
{
    struct list todo;
    list_init(&todo);
    while (!list_empty(&h->snooping)) {
        struct list *it = h->snooping.next;
        list_remove(it);
        list_push_back(&todo, it);
    }
    while (!list_empty(&todo)) {
        struct home_key *k = CONTAINER_OF(todo.next, struct home_key, snooping);
        list_remove(&k->snooping);
        list_push_back(&h->snooping, &k->snooping);
        if (k->state == HOME_L) {
            if (h->now_ms >= k->resend_ms) {
                home_fence_key(h, k);
            }
            continue;
        }
        uint64_t over = 0;
        for (uint64_t left = k->waiting; left != 0; left &= left - 1) {
            uint8_t slot = (uint8_t)__builtin_ctzll(left);
            over |= home_holder_lives(h, slot) && !(k->tries > 1 && MUTANT("S62")) ? 0 : 1ull << slot;
        }
        if (over == 0 && h->now_ms >= k->resend_ms) {
            struct cache_msg m = {.kind = k->snoop_kind, .group = h->o.group, .epoch = h->o.epoch, .seq = k->snoop_seq, .key = slice_of(k->key, k->key_len)};
            uint64_t pause = (uint64_t)HOME_RETRY_MS_MIN << (k->tries < 5 ? k->tries : 5);
            k->resend_ms = h->now_ms + (pause < HOME_RETRY_MS_MAX ? pause : HOME_RETRY_MS_MAX);
            k->tries++;
            for (uint64_t left = k->waiting; left != 0; left &= left - 1) {
                h->io.send(h->io.arg, h->holders[__builtin_ctzll(left)].node, &m);
            }
        }
        while (over != 0) {
            uint8_t slot = (uint8_t)__builtin_ctzll(over);
            over &= over - 1;
            h->stats.overdue++;
            miss_snoop(h, &h->holders[slot], k->snoop_seq);
            bool last = over == 0; /* the key may be gone afterwards */
            home_acked(h, k, slot, NULL, true);
            if (last) {
                break;
            }
        }
    }
}

void home_timers(struct home *h)
{
    try_begin(h);
    for (uint32_t i = 0; i < h->n_holders; i++) {
        struct holder *o = &h->holders[i];
        if (!h->active && o->held && !o->reported && h->now_ms >= o->tell_ms) {
            struct cache_msg e = {.kind = CACHE_MSG_EPOCH, .group = h->o.group, .epoch = h->o.epoch};
            o->tell_ms = h->now_ms + TELL_EVERY_MS;
            h->io.send(h->io.arg, o->node, &e);
        }
        if (o->waits && (o->hold_asked || o->held)) {
            try_grant(h, o);
        }
    }
    resend(h);
    lending_timers(h);
    recall_timers(h);
    reservations_timers(h);
    notices_timers(h);
}

uint64_t home_deadline(const struct home *h)
{
    uint64_t at = notices_deadline(h), reserved = reservations_deadline(h);
    at = reserved < at ? reserved : at;
    at = h->lending.n_owed > 0 && h->lending.due_ms < at ? h->lending.due_ms : at;
    at = h->recalling != 0 && h->recall_ms < at ? h->recall_ms : at;
    if (!h->active) { /* instants that stay where they are, however often somebody asks meanwhile */
        at = h->now_ms < active_at(h) ? active_at(h) : at;
        for (uint32_t i = 0; i < h->n_holders; i++) {
            const struct holder *o = &h->holders[i];
            at = o->held && !o->reported && o->tell_ms < at ? o->tell_ms : at;
        }
    }
    for (uint32_t i = 0; i < h->n_holders; i++) {
        uint64_t due = forget_at(h, &h->holders[i]);
        at = due < at ? due : at;
    }
    if (h->vouching) {
        at = h->vouch_ms + VOUCH_RETRY_MS < at ? h->vouch_ms + VOUCH_RETRY_MS : at;
    }
    list_each(it, (struct list *)&h->snooping) {
        const struct home_key *k = CONTAINER_OF(it, struct home_key, snooping);
        uint64_t due = k->resend_ms;
        for (uint64_t left = k->waiting; left != 0; left &= left - 1) {
            uint64_t until = h->holders[__builtin_ctzll(left)].until_ms;
            due = until < due ? until : due;
        }
        at = due < at ? due : at;
    }
    return at;
}
