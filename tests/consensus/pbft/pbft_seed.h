/* Runs one randomised PBFT scenario. A phase with faults and Byzantine replicas is followed by a phase with a healthy
 * network, in which every request of a correct replica must be executed (pbft.md, L1). */
#ifndef TESTS_CONSENSUS_PBFT_SEED_H
#define TESTS_CONSENSUS_PBFT_SEED_H

#include <stdint.h>

/* Statistics summed over several runs. `refused` counts rejected messages, `lost` counts lost disks, and `proofs`
 * counts the runs in which a replica obtained proof of equivocation. */
struct pbft_totals {
    uint64_t virtual_ms, ops, views, crashes, transfers, refused, lost, proofs;
};

/* Runs the scenario that `seed` determines and adds its statistics to *t. `lies` gives the behaviour of the Byzantine
 * replicas as bits of enum lie, or is UINT32_MAX to let the seed choose. Aborts if an invariant is violated. */
void pbft_seed(uint64_t seed, uint32_t lies, struct pbft_totals *t);

#endif
