/* Carries the gateway's messages as gateway_lending.c and gateway_borrowing.c in src/nodes/cache_node/ do, and records
 * which cases the scenarios reach. A change to their rules must be repeated here. */
#include "mesi_gateway.h"

#include "nodes/cache_node/coherence/cacher_internal.h"
#include "nodes/cache_node/coherence/home_internal.h"
#include "utils/compare.h"

#include <stdio.h>

enum { IDLE_MS = 2000 };

enum lending_case {
    CASE_TICKET,
    CASE_OWING_RENEWAL,
    CASE_WRITE_OFF,
    CASE_WITHHELD,
    CASE_RETURNED,
    CASE_RESTART,
    CASES
};

static const char *const CASE_NAMES[CASES] = {
    [CASE_TICKET] = "a write waits for the gateway alone",
    [CASE_OWING_RENEWAL] = "the gateway renews its lease while it owes an acknowledgement",
    [CASE_WRITE_OFF] = "a recall ends with the gateway's lease",
    [CASE_WITHHELD] = "a former leader withholds its REPORT",
    [CASE_RETURNED] = "the gateway returns its lease to a former leader",
    [CASE_RESTART] = "a restarted node withholds its REPORT",
};

/* This is outside the arena, so it survives when the explorer returns to an earlier state. */
static bool reached[CASES];

static uint8_t gateway_node(const struct world *w)
{
    return (uint8_t)(w->o.nodes - 1);
}

static slice_t key_name(uint8_t key)
{
    return slice_of(&"01"[key], 1);
}

/* --- At the gateway */

void gateway_set_options(struct cacher_options *o)
{
    o->borrows = true;
    o->short_lease_ms = GATEWAY_LEASE_MS;
    o->lease_ms = IDLE_MS;
}

void gateway_borrow(struct world *w, uint8_t key)
{
    uint64_t version;
    world_read(w, gateway_node(w), key);
    world_drain(w);
    world_tick(w, GATEWAY_QUIET_MS);
    world_drain(w);
    world_read(w, gateway_node(w), key);
    world_drain(w);
    syn_assert(cacher_state(w->cachers[gateway_node(w)], 0, key_name(key), &version) == MESI_S);
}

/* The gateway learns of a new leader as late as possible: when the old one has crashed, or knows of it. */
static uint8_t believed_home(const struct world *w, uint64_t epoch)
{
    const struct home *h = epoch != 0 ? w->homes[epoch - 1] : NULL;
    return (uint8_t)(h != NULL && !h->lending.has_ended ? epoch - 1 : w->n_homes - 1);
}

void gateway_send(struct world *w, const struct cache_msg *m)
{
    if (m->kind == CACHE_MSG_REPORT) {
        for (uint8_t home = 0; home < w->n_homes; home++) {
            if (w->lent_until_ms[home] > w->now_ms) {
                bag_add_msg(w, home, gateway_node(w), m);
            }
        }
    } else if (m->kind == CACHE_MSG_ACK) {
        bag_add_msg(w, (uint8_t)(m->epoch - 1), gateway_node(w), m);
    } else if (m->kind != CACHE_MSG_EPOCH) {
        bag_add_msg(w, believed_home(w, m->epoch), gateway_node(w), m);
    }
}

/* --- At a member */

void gateway_receive(struct world *w, uint8_t home, const struct cache_msg *m)
{
    struct home *h = w->homes[home];
    struct cacher *lender = w->cachers[w->home_node[home]];
    struct lending_terms terms = {.databases = 1, .has_room = true};
    cacher_clock(lender, w->now_ms, w->now_ms);
    if (m->kind == CACHE_MSG_REPORT && m->epoch > h->o.epoch && w->lent_until_ms[home] != 0) {
        reached[CASE_RETURNED] = true;
        w->lent_until_ms[home] = 0;
        cacher_repeat_report(lender, 0);
    }
    if (m->kind == CACHE_MSG_LEASE && cacher_use_lease(lender, 0, h->o.epoch)) {
        terms.until_ms = cacher_lease_end_ms(lender, 0, h->o.epoch);
    }
    bool is_accepted = home_on_gateway(h, gateway_node(w) + 1U, m, &terms);
    syn_assert(is_accepted);
}

static void take_lease(void *arg, node_id_t gateway, uint64_t epoch, uint64_t until_ms)
{
    (void)gateway;
    struct world *w = arg;
    w->lent_until_ms[epoch - 1] = until_ms;
}

bool gateway_withholds_report(struct world *w, uint8_t node, const struct cache_msg *report)
{
    bool has_lent = false, has_restarted = w->now_ms < w->silent_until_ms[node];
    for (uint32_t home = 0; w->o.gateway && home + 1 < report->epoch; home++) {
        if (w->home_node[home] == node && w->homes[home] != NULL) {
            home_end_lending(w->homes[home], take_lease, w);
            has_lent |= w->lent_until_ms[home] > w->now_ms;
        }
    }
    if (has_lent) {
        bag_add_msg(w, TO_CACHER, gateway_node(w),
                    &(struct cache_msg){.kind = CACHE_MSG_EPOCH, .epoch = report->epoch});
    }
    reached[CASE_WITHHELD] |= has_lent;
    reached[CASE_RESTART] |= has_restarted;
    return has_lent || has_restarted;
}

void gateway_on_restart(struct world *w, uint8_t node)
{
    if (!w->o.gateway) {
        return;
    }
    w->silent_until_ms[node] = w->now_ms + GATEWAY_LEASE_MS;
    for (uint32_t home = 0; home + 1 < w->n_homes; home++) {
        if (w->home_node[home] == node && w->homes[home] != NULL) {
            home_free(w->homes[home]);
            w->homes[home] = NULL;
            w->lent_until_ms[home] = 0;
        }
    }
}

/* This is the rule of home_send() in group_home.c. Scenarios without a gateway hold even without it. */
bool gateway_holds_value(const struct world *w, const struct world_msg *m)
{
    struct reader r = reader_of(slice_of(m->bytes, m->len));
    struct cache_msg data;
    return w->o.gateway && m->bytes[0] == CACHE_MSG_DATA && cache_msg_get(&r, &data) && data.version > w->settled;
}

/* --- Checks */

bool gateway_ack_counts(struct home *h, const struct cache_msg *ack)
{
    const struct home_key *k = home_key_find(h, ack->key);
    return k != NULL && k->loan != NULL && k->loan->seq == ack->seq;
}

bool gateway_has_loan(struct home *h, slice_t key)
{
    const struct home_key *k = home_key_find(h, key);
    return k != NULL && k->loan != NULL;
}

void gateway_check(struct world *w)
{
    if (!w->o.gateway) {
        return;
    }
    struct home *h = w->homes[w->n_homes - 1];
    w->settled = max_u64(w->settled, min_u64(w->index, home_settled_index(h)));
    const struct cacher_group *g = &w->cachers[gateway_node(w)]->groups[0];
    if (home_is_active(h) && g->epoch < h->o.epoch && g->lease_end_ms > w->now_ms) {
        world_broken(w, "GC1: a home is active while the gateway has the lease of an earlier one");
    }
    const struct home_key *k = home_key_find(h, key_name(0));
    reached[CASE_TICKET] |= k != NULL && k->waiting == 0 && !list_empty(&k->tickets);
    reached[CASE_OWING_RENEWAL] |= h->lending.n_borrowers > 0 && h->lending.borrowers[0].owed_before > 0;
    reached[CASE_WRITE_OFF] |= h->stats.gateway_waits > 0;
}

uint32_t gateway_report_unreached(void)
{
    uint32_t unreached = 0;
    for (uint32_t i = 0; i < CASES; i++) {
        if (!reached[i]) {
            printf("no scenario reaches this case: %s\n", CASE_NAMES[i]);
            unreached++;
        }
    }
    printf("%u of %d cases of lending were reached\n", CASES - unreached, CASES);
    return unreached;
}
