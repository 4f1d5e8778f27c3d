/* Grants the leases of gateways, and keeps their slots (lending.h). Nothing about them is logged: each ends before the
 * lease of the home's own node, for which the next home waits anyway. */
#include "nodes/cache_node/coherence/home_internal.h"

#include "utils/array.h"
#include "utils/compare.h"
#include "utils/mutant.h"

static struct borrower *borrower_find(const struct home *h, node_id_t node)
{
    for (uint32_t i = 0; i < h->lending.n_borrowers; i++) {
        if (h->lending.borrowers[i].node == node) {
            return &h->lending.borrowers[i];
        }
    }
    return NULL;
}

void borrower_renumber(struct home *h, struct borrower *b)
{
    b->lease_no = MUTANT("LENT_MISSED") ? b->lease_no : ++h->seq;
}

static uint64_t idle_since_ms(const struct borrower *b)
{
    return max_u64(b->until_ms, b->barred_ms);
}

/* Gives a gateway a slot, or returns NULL if all are in use. The slot of a recent lease is taken last, because its
 * gateway may still resume that. Loans may still list a reused slot, which only costs needless invalidations. */
static struct borrower *borrower_add(struct home *h, node_id_t node)
{
    struct lending *l = &h->lending;
    struct borrower *b = NULL;
    for (uint32_t i = 0; i < l->n_borrowers; i++) {
        struct borrower *other = &l->borrowers[i];
        b = !borrower_owes(other) && (b == NULL || idle_since_ms(other) < idle_since_ms(b)) ? other : b;
    }
    if (l->n_borrowers < h->o.gateway_slots && (b == NULL || idle_since_ms(b) + h->o.lease_ms > h->now_ms)) {
        b = array_push(l->borrowers, l->n_borrowers, l->cap_borrowers);
    } else if (b == NULL || (b->until_ms > h->now_ms && !MUTANT("LENT_SLOT"))) {
        return NULL;
    }
    *b = (struct borrower){.node = node, .lease_no = ++h->seq};
    return b;
}

static void sample_index(struct home *h)
{
    struct index_sample *samples = h->lending.samples;
    if (samples[0].index == 0 || h->now_ms >= samples[0].at_ms + GATEWAY_QUIET_MS / (INDEX_SAMPLES - 1)) {
        memmove(samples + 1, samples, (INDEX_SAMPLES - 1) * sizeof *samples);
        samples[0] = (struct index_sample){h->entry_applied, h->now_ms};
    }
}

/* A request that cannot be granted is dropped, and the gateway repeats it. */
static void on_lease(struct home *h, node_id_t from, const struct cache_msg *m, const struct lending_terms *terms)
{
    if (terms->databases == 0 || terms->until_ms <= h->now_ms || h->suspended || h->lending.has_ended) {
        return;
    }
    sample_index(h);
    struct borrower *b = borrower_find(h, from);
    b = b != NULL ? b : borrower_add(h, from);
    if (b == NULL || h->now_ms < b->barred_ms) {
        return;
    }
    uint64_t until_ms = min_u64(h->now_ms + GATEWAY_LEASE_MS, MUTANT("LENT_LEASE_END") ? UINT64_MAX : terms->until_ms);
    /* A gateway that renews but does not acknowledge must not keep a write waiting (GC2). */
    if (borrower_owes(b) && !MUTANT("LENT_RENEWAL")) {
        until_ms = b->owed_before > 0 ? 0 : min_u64(until_ms, b->owes_since_ms + GATEWAY_WAIT_MS);
    }
    uint64_t length_ms = minus_or_zero(until_ms, h->now_ms + (MUTANT("LENT_ROUNDING") ? 0 : ROUNDING_MS));
    if (length_ms == 0) {
        return;
    }
    b->until_ms = max_u64(b->until_ms, until_ms);
    b->owed_before += b->owed_after;
    b->owed_after = 0;
    b->granted_seq = h->seq;
    h->io.send(h->io.arg, from,
               &(struct cache_msg){.kind = CACHE_MSG_GRANT,
                                   .dirty = true,
                                   .group = h->o.group,
                                   .epoch = h->o.epoch,
                                   .txn = m->txn,
                                   .low = b->lease_no,
                                   .version = length_ms});
}

bool home_on_gateway(struct home *h, node_id_t from, const struct cache_msg *m, const struct lending_terms *terms)
{
    syn_assert(!h->o.back);
    if (m->kind == CACHE_MSG_LEASE) {
        on_lease(h, from, m, terms);
        return true;
    }
    struct borrower *b = borrower_find(h, from);
    bool is_current = b != NULL && m->epoch == h->o.epoch;
    switch (m->kind) {
    case CACHE_MSG_GETS:
        loan_on_request(h, from, is_current && b->until_ms > h->now_ms ? b : NULL, m, terms);
        return true;
    case CACHE_MSG_ACK:
        if (is_current && !m->dirty) {
            loan_on_ack(h, b, m);
        }
        return !m->dirty;
    case CACHE_MSG_REPORT:
        if (b != NULL && m->version == CACHE_REPORT_LAST) {
            b->until_ms = 0;
            loans_write_off(h);
        }
        return true;
    default:
        return false;
    }
}

void lending_timers(struct home *h)
{
    struct lending *l = &h->lending;
    if (h->now_ms < l->due_ms) {
        return;
    }
    l->due_ms = UINT64_MAX;
    for (uint32_t i = 0; i < l->n_borrowers; i++) {
        struct borrower *b = &l->borrowers[i];
        if (borrower_owes(b) && b->until_ms <= h->now_ms) {
            h->stats.gateway_waits++;
            if (h->io.waited != NULL) {
                h->io.waited(h->io.arg, b->node);
            }
            b->barred_ms = h->now_ms + GATEWAY_BAR_MS;
        } else if (borrower_owes(b)) {
            l->due_ms = min_u64(l->due_ms, b->until_ms);
        }
    }
    loans_write_off(h);
}

uint32_t home_lent_leases(const struct home *h, uint64_t now_ms)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < h->lending.n_borrowers; i++) {
        count += h->lending.borrowers[i].until_ms > now_ms;
    }
    return count;
}

uint64_t home_lent_until_ms(const struct home *h, node_id_t gateway)
{
    const struct borrower *b = borrower_find(h, gateway);
    return b != NULL ? b->until_ms : 0;
}

void home_end_lending(struct home *h, void (*take)(void *arg, node_id_t gateway, uint64_t epoch, uint64_t until_ms),
                      void *arg)
{
    for (uint32_t i = 0; i < h->lending.n_borrowers && !h->lending.has_ended; i++) {
        const struct borrower *b = &h->lending.borrowers[i];
        if (b->until_ms > h->now_ms) {
            take(arg, b->node, h->o.epoch, b->until_ms);
        }
    }
    h->lending.has_ended = true;
}
