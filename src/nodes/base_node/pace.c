/* See pace.h. */
#include "nodes/base_node/pace.h"

#include "utils/assert.h"

enum { QUIET_MS = 10 }; /* without a write: the load is over, or the last wave is stuck */

uint64_t pace_add(struct pace *p, uint64_t client, uint64_t now_ms)
{
    if (p->next.writes++ == 0) {
        p->next.at_ms = now_ms;
    }
    p->next.clients[client / 64 % PACE_WORDS] |= UINT64_C(1) << client % 64;
    return p->left + 1;
}

static uint32_t clients_in(const struct pace_wave *a, const struct pace_wave *b)
{
    uint32_t n = 0;
    for (int i = 0; i < PACE_WORDS; i++) {
        n += (uint32_t)__builtin_popcountll(a->clients[i] | b->clients[i]);
    }
    return n;
}

bool pace_leaves(struct pace *p, const struct bounds *bounds, uint64_t now_ms)
{
    if (p->next.writes == 0) {
        return true;
    }
    bool quiet = p->next.at_ms > p->last.at_ms + QUIET_MS;
    uint32_t here = clients_in(&p->next, &p->next), expected = quiet ? 0 : p->expected;
    uint32_t about = p->last.writes > 0 && !quiet ? clients_in(&p->next, &p->last) : here;
    uint32_t wanted = about > expected ? about : expected;
    if (here < wanted && now_ms < pace_deadline_ms(p) && bound_reached(bounds, BOUND_WAVE, wanted)) {
        return false;
    }
    uint32_t fewer = expected - (expected + 3) / 4;
    *p = (struct pace){.last = p->next, .left = p->left + 1, .expected = about > fewer ? about : fewer};
    p->last.at_ms = now_ms;
    return true;
}

void pace_answered(struct pace *p, uint64_t wave, uint32_t writes)
{
    syn_assert(wave <= p->left);
    if (wave != 0 && wave == p->left) {
        syn_assert(writes <= p->last.writes);
        p->last.writes -= writes;
    }
}

uint64_t pace_deadline_ms(const struct pace *p)
{
    return p->next.writes > 0 ? p->next.at_ms + PACE_WAIT_MS : UINT64_MAX;
}
