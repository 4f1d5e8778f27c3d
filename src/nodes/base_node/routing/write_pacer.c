/* Batches client writes by estimating how many clients are writing, and waiting briefly for them. */
#include "nodes/base_node/routing/write_pacer.h"

#include "utils/assert.h"

/* If no write arrives for this long after a batch was sent, the load has ended or that batch is stuck, so the estimate
 * of the number of writing clients is reset. */
enum { QUIET_MS = 10 };

uint64_t pacer_add(struct write_pacer *p, uint64_t client, uint64_t now_ms)
{
    if (p->next.pending_writes++ == 0) {
        p->next.at_ms = now_ms;
    }
    p->next.clients[client / 64 % PACER_BITMAP_WORDS] |= UINT64_C(1) << client % 64;
    return p->n_flushed + 1;
}

static uint32_t clients_in(const struct pacer_batch *a, const struct pacer_batch *b)
{
    uint32_t n = 0;
    for (int i = 0; i < PACER_BITMAP_WORDS; i++) {
        n += (uint32_t)__builtin_popcountll(a->clients[i] | b->clients[i]);
    }
    return n;
}

bool pacer_try_flush(struct write_pacer *p, const struct bounds *bounds, uint64_t now_ms)
{
    if (p->next.pending_writes == 0) {
        return true;
    }
    bool quiet = p->next.at_ms > p->last.at_ms + QUIET_MS;
    uint32_t waiting = clients_in(&p->next, &p->next), expected = quiet ? 0 : p->expected_clients;
    uint32_t active = p->last.pending_writes > 0 && !quiet ? clients_in(&p->next, &p->last) : waiting;
    uint32_t wanted = active > expected ? active : expected;
    if (waiting < wanted && now_ms < pacer_deadline_ms(p) && bound_reached(bounds, BOUND_WAVE, wanted)) {
        return false;
    }
    uint32_t decayed = expected - (expected + 3) / 4;
    *p = (struct write_pacer){
        .last = p->next, .n_flushed = p->n_flushed + 1, .expected_clients = active > decayed ? active : decayed};
    p->last.at_ms = now_ms;
    return true;
}

void pacer_on_done(struct write_pacer *p, uint64_t batch, uint32_t writes)
{
    syn_assert(batch <= p->n_flushed);
    if (batch != 0 && batch == p->n_flushed) {
        syn_assert(writes <= p->last.pending_writes);
        p->last.pending_writes -= writes;
    }
}

uint64_t pacer_deadline_ms(const struct write_pacer *p)
{
    return p->next.pending_writes > 0 ? p->next.at_ms + PACER_WAIT_MS : UINT64_MAX;
}
