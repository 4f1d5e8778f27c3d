/* Runs the randomised PBFT scenario (pbft_seed.h) for a range of seeds. A failure prints its seed and aborts.
 *
 * Usage: test_pbft_random [FIRST_SEED [COUNT [LIES]]]
 * LIES fixes the behaviour of the Byzantine replicas in all runs, as bits of enum lie. */
#include <stdio.h>
#include <stdlib.h>

#include "pbft_seed.h"

int main(int argc, char **argv)
{
    unsigned long long first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    unsigned long long count = argc > 2 ? strtoull(argv[2], NULL, 10) : 100;
    uint32_t lies = argc > 3 ? (uint32_t)strtoul(argv[3], NULL, 0) : UINT32_MAX;
    struct pbft_totals t = {0};
    for (unsigned long long i = 0; i < count; i++) {
        pbft_seed(first + i, lies, &t);
    }
    printf("%llu seeds, %.1f virtual minutes, %llu operations, %llu views entered, %llu crashes, %llu lost disks, %llu "
           "states transferred, %llu messages refused, "
           "liars proven in %llu seeds\n",
           count, (double)t.virtual_ms / 60000.0, (unsigned long long)t.ops, (unsigned long long)t.views,
           (unsigned long long)t.crashes, (unsigned long long)t.lost, (unsigned long long)t.transfers,
           (unsigned long long)t.refused, (unsigned long long)t.proofs);
    return 0;
}
