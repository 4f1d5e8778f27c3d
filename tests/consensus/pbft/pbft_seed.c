/* Runs a randomised PBFT scenario (pbft_seed.h): chooses the faults from the seed, injects them, and then checks that
 * the cluster recovers. */
#include "pbft_seed.h"

#include <stdio.h>

#include "pbft_net.h"

enum { ROUNDS = 60, RECOVERY_MS = 60000 };

struct plan {
    uint32_t liars, lost;
    bool crashes, cuts;
    uint32_t requests_ppm;
};

static void choose(struct net *k, uint32_t lies, struct plan *p)
{
    struct prng *g = &k->prng;
    k->loss_ppm = prng_chance(g, 500000) ? (uint32_t)prng_below(g, 200000) : 0;
    k->dup_ppm = prng_chance(g, 500000) ? (uint32_t)prng_below(g, 200000) : 0;
    k->delay_ms_max = (uint32_t)prng_range(g, 1, prng_chance(g, 300000) ? 150 : 20);
    k->disk_ms_max = (uint32_t)prng_range(g, 0, prng_chance(g, 300000) ? 80 : 5);
    *p = (struct plan){.crashes = prng_chance(g, 500000),
                       .cuts = prng_chance(g, 500000),
                       .requests_ppm = (uint32_t)prng_range(g, 50000, 900000)};
    uint32_t f = (k->n - 1) / 3;
    p->liars = (uint32_t)prng_below(g, f + 1);
    p->liars = lies != UINT32_MAX ? f - (f > 1 && prng_chance(g, 300000)) : p->liars;
    p->lost = p->crashes && p->liars < f && prng_chance(g, 500000);
    for (uint32_t i = 0; i < p->liars; i++) {
        uint32_t at = (uint32_t)prng_below(g, k->n), what = lies != UINT32_MAX ? lies
                                                                               : 1u << prng_below(g, LIE_KINDS) |
                                                                                     1u << prng_below(g, LIE_KINDS) |
                                                                                     1u << prng_below(g, LIE_KINDS);
        k->nodes[at].lies = what & ~(lies == UINT32_MAX && prng_chance(g, 800000) ? (uint32_t)LIE_SILENT : 0);
        k->nodes[at].lies |= k->nodes[at].lies == 0 ? LIE_TWO_FACED : 0;
    }
    for (uint32_t i = 0; i < k->n; i++) {
        k->nodes[i].clock_off_ms = (int64_t)prng_below(g, SLACK_MS / 4);
    }
}

static void disturb(struct net *k, struct plan *p)
{
    struct prng *g = &k->prng;
    uint32_t a = (uint32_t)prng_below(g, k->n), b = (uint32_t)prng_below(g, k->n);
    if (p->cuts && prng_chance(g, 300000)) {
        k->cut[a][b] = prng_chance(g, 500000);
        k->cut[b][a] = prng_chance(g, 500000);
    }
    if (p->crashes && prng_chance(g, 150000) && k->nodes[a].r != NULL) {
        net_crash(k, a, prng_below(g, 4));
    } else if (k->nodes[a].r == NULL && prng_chance(g, 500000)) {
        bool lost = p->lost > 0 && k->nodes[a].lies == 0 && k->nodes[a].r == NULL;
        p->lost -= lost;
        net_start(k, a, lost);
    }
    for (uint32_t i = 0; i < k->n; i++) {
        uint64_t number;
        if (k->nodes[i].r != NULL && prng_chance(g, p->requests_ppm) && net_propose(k, i, &number)) {
            net_pump(k, i);
        }
    }
}

static void heal(struct net *k)
{
    memset(k->cut, 0, sizeof k->cut);
    k->loss_ppm = k->dup_ppm = 0;
    k->delay_ms_max = 10;
    k->disk_ms_max = 2;
    for (uint32_t i = 0; i < k->n; i++) {
        if (k->nodes[i].r == NULL) {
            net_start(k, i, false);
        }
    }
}

/* Returns true if request wanted[i] of each correct replica i has been executed, and every correct replica has caught
 * up. */
static bool settled(const struct net *k, const uint64_t *wanted)
{
    for (uint32_t i = 0; i < k->n; i++) {
        if (k->nodes[i].lies == 0 && (k->last_done[i] < wanted[i] || k->nodes[i].r->exec.index < k->n_ops ||
                                      k->nodes[i].r->needs_state_transfer)) {
            return false;
        }
    }
    return true;
}

static void print_state(const struct net *k)
{
    for (uint32_t i = 0; i < k->n; i++) {
        const struct pbft *r = k->nodes[i].r;
        fprintf(stderr,
                "  %u lies %x view %llu %s h %llu executed %llu/%llu target %llu next %llu max %llu lost %d until %llu "
                "bar %llu/%llu wrong %d done %llu of %llu attempts %u\n",
                i, k->nodes[i].lies, (unsigned long long)r->view, r->active ? "active" : "waits",
                (unsigned long long)r->low_watermark, (unsigned long long)r->exec.seq,
                (unsigned long long)r->exec.index, (unsigned long long)(r->target.signers ? r->target.seq : 0),
                (unsigned long long)r->next_seq, (unsigned long long)r->max_s, r->lost,
                (unsigned long long)r->lost_until, (unsigned long long)r->no_vote_view,
                (unsigned long long)r->no_vote_seq, r->needs_state_transfer, (unsigned long long)k->last_done[i],
                (unsigned long long)k->counter[i], r->attempts);
    }
}

/* Ends all network and disk faults, and checks that a new request of each correct replica is executed (pbft.md, L1). */
static void check_liveness(struct net *k)
{
    uint64_t wanted[PBFT_MEMBERS_MAX] = {0}, number;
    heal(k);
    net_run(k, 2 * VIEW_MS);
    for (uint32_t i = 0; i < k->n; i++) {
        for (int tries = 0; k->nodes[i].lies == 0 && wanted[i] == 0; tries++) {
            if (net_propose(k, i, &number)) {
                wanted[i] = k->counter[i];
                net_pump(k, i);
            } else if (tries > 100) {
                print_state(k);
                net_fail(k, "L1: %u takes no requests", i);
            } else {
                net_run(k, VIEW_MS);
            }
        }
    }
    for (uint64_t end = k->now_ms + RECOVERY_MS; !settled(k, wanted);) {
        if (k->now_ms > end) {
            print_state(k);
            net_fail(k, "L1: requests of correct replicas are not executed");
        }
        net_run(k, 100);
    }
}

static uint32_t next_correct(const struct net *k, uint32_t id)
{
    do {
        id = (id + 1) % k->n;
    } while (k->nodes[id].lies != 0);
    return id;
}

/* Silences the Byzantine replicas. Then checks that no correct replica keeps waiting for something that they started,
 * and that a replica that lost its disk takes part again. */
static void check_after_liars_fall_silent(struct net *k)
{
    for (uint32_t i = 0; i < k->n; i++) {
        k->nodes[i].lies |= k->nodes[i].lies != 0 ? LIE_SILENT : 0;
    }
    for (uint64_t end = k->now_ms + RECOVERY_MS;; net_run(k, 100)) {
        bool waits = false;
        uint64_t number;
        for (uint32_t i = 0; i < k->n; i++) {
            waits = waits || (k->nodes[i].lies == 0 &&
                              (k->nodes[i].r->lost || pbft_waiting_since_ms(k->nodes[i].r) != UINT64_MAX));
            uint32_t by = next_correct(k, i);
            if (k->nodes[i].r->lost && net_propose(k, by, &number)) {
                /* The primary may be one of the silent replicas, and it is replaced only when a request is waiting. */
                net_pump(k, by);
            }
        }
        if (!waits) {
            return;
        }
        if (k->now_ms > end) {
            print_state(k);
            net_fail(k, "L1: a request waits for ever");
        }
    }
}

static bool in_one_view(const struct net *k)
{
    const struct pbft *first = k->nodes[next_correct(k, 0)].r;
    for (uint32_t i = 0; i < k->n; i++) {
        const struct pbft *r = k->nodes[i].r;
        if (k->nodes[i].lies == 0 && (!r->active || r->view != first->view || pbft_overdue(r))) {
            return false;
        }
    }
    return true;
}

/* Checks that all correct replicas become active in the same view (pbft.md, L3). One of them keeps proposing requests,
 * because a silent primary is replaced only when a request is waiting. */
static void check_common_view(struct net *k)
{
    uint32_t by = next_correct(k, 0);
    for (uint64_t end = k->now_ms + RECOVERY_MS, number; !in_one_view(k); net_run(k, VIEW_MS)) {
        if (k->now_ms > end) {
            print_state(k);
            net_fail(k, "L3: a correct replica stays outside the view of the others");
        }
        if (net_propose(k, by, &number)) {
            net_pump(k, by);
        }
    }
}

/* Enables lazy verification. Three seeds in seven have it from the start, one enables it replica by replica, and three
 * never do. */
static void upgrade(struct net *k, uint32_t round)
{
    uint64_t kind = k->seed % 7;
    for (uint32_t i = 0; i < k->n; i++) {
        if ((kind > 0 && kind < 4) || (kind == 4 && round >= ROUNDS / 3 + 4 * i)) {
            net_enable_lazy_verification(k, i);
        }
    }
}

void pbft_seed(uint64_t seed, uint32_t lies, struct pbft_totals *t)
{
    struct net k;
    struct plan p;
    net_init(&k, seed % 4 == 3 ? 7 : 4, 4, seed);
    k.options.interval_bytes = seed % 5 == 0 ? 200 : 0;
    k.options.linger_bytes = seed % 3 == 0 ? 0 : 300;
    choose(&k, lies, &p);
    uint32_t lost = p.lost;
    for (uint32_t i = 0; i < k.n; i++) {
        net_start(&k, i, false);
    }
    for (uint32_t i = 0; i < ROUNDS; i++) {
        upgrade(&k, i);
        disturb(&k, &p);
        net_run(&k, prng_range(&k.prng, 1, 200));
    }
    check_liveness(&k);
    check_after_liars_fall_silent(&k);
    check_common_view(&k);
    t->virtual_ms += k.now_ms;
    t->ops += k.n_ops;
    t->views += k.views;
    t->crashes += k.crashes;
    t->transfers += k.transfers;
    t->refused += k.refused;
    t->lost += lost - p.lost;
    t->proofs += k.proofs > 0;
    net_fini(&k);
}
