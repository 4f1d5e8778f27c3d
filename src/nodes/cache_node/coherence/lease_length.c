/* Implements lease_length.h.
 *
 * If grants keep arriving late, the cacher first doubles its short lease, because a full lease would delay the other
 * nodes if the link is about to fail. It tries a short lease again after 6 s. */
#include "nodes/cache_node/coherence/lease_length.h"

#include "nodes/cache_node/coherence/cacher_internal.h"

enum {
    LATE_GRANTS_MAX = 3, /* After this many late grants in a row, the cacher asks for longer leases. */
    RETRY_LEASES = 3,    /* It tries short leases again after this many times CACHE_LEASE. */
};

/* Grants are told apart by their length, and a full lease is granted for more than half of CACHE_LEASE. A doubled one
 * must therefore not exceed that. */
static bool may_double(const struct cacher *c)
{
    return 2 * c->o.short_lease_ms <= c->o.lease_ms / 2;
}

bool lease_length_is_below_full(const struct cacher *c, uint64_t ms)
{
    return c->o.short_lease_ms != 0 && ms <= c->o.short_lease_ms * (may_double(c) ? 2 : 1);
}

uint64_t lease_length_next_ms(const struct cacher *c, uint32_t group)
{
    const struct cacher_group *g = &c->groups[group];
    const struct lease_length *length = &g->length;
    uint64_t short_ms = c->o.short_lease_ms;
    bool could_be_on_time = length->delay_ms <= short_ms / 2 - short_ms / LEASE_MARGIN;
    if (length->kind == LEASE_SHORT || c->o.borrows ||
        (c->now_ms >= length->retry_ms && could_be_on_time && lease_lives(c, g))) {
        return short_ms;
    }
    /* A stall ends with a burst of grants, of which the last is recent. On a slow link, all of them are delayed. */
    return length->kind == LEASE_DOUBLED && length->delay_ms <= short_ms ? 2 * short_ms : c->o.lease_ms;
}

void lease_length_on_grant(struct cacher *c, const struct cache_msg *grant, uint64_t end_ms)
{
    struct lease_length *length = &c->groups[grant->group].length;
    length->delay_ms = c->now_ms - grant->txn;
    if (!lease_length_is_below_full(c, grant->version) || grant->txn < length->measured_ms) {
        return; /* Grants that were delayed together count once. */
    }
    bool is_late = end_ms < c->now_ms + c->o.short_lease_ms / 2, had_short = length->kind == LEASE_SHORT;
    bool asked_for_short = had_short || (grant->version <= c->o.short_lease_ms && grant->txn >= length->retry_ms);
    length->measured_ms = c->now_ms;
    length->late_grants = is_late ? length->late_grants + 1 : 0;
    if (!is_late) {
        length->kind = asked_for_short ? LEASE_SHORT : length->kind;
    } else if (length->late_grants == LATE_GRANTS_MAX || (had_short ? end_ms <= c->now_ms : asked_for_short)) {
        length->kind = had_short && may_double(c) ? LEASE_DOUBLED : LEASE_FULL;
        length->late_grants = 0;
        length->retry_ms = c->now_ms + RETRY_LEASES * c->o.lease_ms;
    }
}
