/* Runs complete nodes on PBFT in the simulator, with its checkers for locks, keys and queues.
 *
 * Usage: test_pbft_nodes [FIRST_SEED [COUNT]] */
#include "consensus/protocol.h"

#include "sim.h"

#include <stdio.h>
#include <stdlib.h>

#define BIT(fault) ((uint64_t)1 << FAULT_##fault)

static const uint64_t FAULTS = BIT(NET_LOSS) | BIT(NET_DUP) | BIT(NET_REORDER) | BIT(NET_TAIL) | BIT(DISK_SLOW) |
                               BIT(CLIENT_RETRY) | BIT(CLIENT_PAUSE) | BIT(CLIENT_SPLIT);

/* The runs are short enough that a lagging replica can catch up from the others' batches, without a state transfer.
 * Queue runs are longer because their first messages arrive after two seconds. */
enum { SECONDS = 2, QUEUE_SECONDS = 5 };

static const char *const WORKS[] = {
    [SIM_WORK_LOCKS] = "locks", [SIM_WORK_CACHE] = "keys", [SIM_WORK_QUEUES] = "queues"};

static bool run(uint64_t seed, enum sim_work work, bool verbose, uint64_t *done)
{
    struct sim_options o = {.protocol = &PBFT,
                            .seed = seed,
                            .nodes = 4,
                            .seconds = work == SIM_WORK_QUEUES ? QUEUE_SECONDS : SECONDS,
                            .work = work,
                            .faults_off = ~FAULTS,
                            .acts_given = true,
                            .lite = true,
                            .verbose = verbose};
    struct sim_result r;
    sim_run(&o, &r);
    if (r.failed) {
        fprintf(stderr, "seed %llu, %s: %s\n", (unsigned long long)seed, WORKS[work], r.reason);
    }
    *done += work == SIM_WORK_LOCKS ? r.grants : work == SIM_WORK_QUEUES ? r.deliveries : r.answers_ok;
    buf_fini(&r.trace);
    return !r.failed;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1, count = argc > 2 ? strtoull(argv[2], NULL, 10) : 20,
             grants = 0, answers = 0, deliveries = 0;
    int failed = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        failed += !run(seed, SIM_WORK_LOCKS, argc > 3, &grants);
        failed += !run(seed, SIM_WORK_CACHE, argc > 3, &answers);
        failed += !run(seed, SIM_WORK_QUEUES, argc > 3, &deliveries);
    }
    printf("%llu seeds, %llu locks granted, %llu commands on keys done, %llu messages delivered, %d failed\n",
           (unsigned long long)count, (unsigned long long)grants, (unsigned long long)answers,
           (unsigned long long)deliveries, failed);
    return failed > 0 || grants == 0 || answers == 0 || deliveries == 0;
}
