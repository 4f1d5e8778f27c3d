/* One random run: faults and liars for a while, then a network that works, in which every request must be executed
 * (L1). Aborts when something does not hold. */
#ifndef TESTS_CONSENSUS_PBFT_SEED_H
#define TESTS_CONSENSUS_PBFT_SEED_H

#include <stdint.h>

struct pbft_totals {
    uint64_t virtual_ms, ops, views, crashes, transfers, refused, lost, proofs;
};

/* lies: what liars do, as bits of enum lie; UINT32_MAX: whatever the seed says. */
void pbft_seed(uint64_t seed, uint32_t lies, struct pbft_totals *t);

#endif
