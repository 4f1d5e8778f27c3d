/* Checks in the simulator's virtual time that a failed node pauses keys for less than 0.7 s in the median. The pause of
 * a run is the longest time that a command took at a surviving node. It also runs the scenarios with sick disks. */
#include "consensus/consensus.h"
#include "sim.h"

#include "../utils/test.h"

#include <stdio.h>
#include <stdlib.h>

enum { SEEDS = 15, DISK_SEEDS = 8, MEDIAN_LIMIT_US = 700000, PAUSE_MIN_US = 100000 };

static int compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void check_pause(enum sim_failover how, const char *name, bool of_leader)
{
    uint64_t pauses_us[SEEDS];
    for (uint32_t i = 0; i < SEEDS; i++) {
        struct sim_options options = {.seed = i + 1,
                                      .nodes = 3,
                                      .groups = 1,
                                      .clients = 10,
                                      .seconds = 4,
                                      .work = SIM_WORK_CACHE,
                                      .faults_off = UINT64_MAX,
                                      .ample = true,
                                      .acts_given = true,
                                      .failover = how,
                                      .failover_of_leader = of_leader};
        struct sim_result result;
        sim_run(&options, &result);
        assert_string_equal(result.reason, "");
        pauses_us[i] = result.pause_us;
    }
    qsort(pauses_us, SEEDS, sizeof *pauses_us, compare_u64);
    printf("%s %s: median %llu ms, maximum %llu ms\n", of_leader ? "leader" : "follower", name,
           (unsigned long long)pauses_us[SEEDS / 2] / 1000, (unsigned long long)pauses_us[SEEDS - 1] / 1000);
    /* The lower bound shows that the failed node held lines for which the others had to wait. */
    assert_in_range(pauses_us[SEEDS / 2], PAUSE_MIN_US, MEDIAN_LIMIT_US);
}

static void test_a_failed_node_pauses_keys_briefly(void **state)
{
    (void)state;
    for (int of_leader = 0; of_leader < 2; of_leader++) {
        check_pause(FAILOVER_KILL, "killed", of_leader);
        check_pause(FAILOVER_FREEZE, "frozen", of_leader);
        check_pause(FAILOVER_CUT, "cut off", of_leader);
    }
}

/* The scenario itself checks where the leaderships are, and the rest of the run that the cluster recovers. */
static void check_disks(enum sim_failover how, bool of_leader)
{
    for (uint32_t seed = 1; seed <= DISK_SEEDS; seed++) {
        bool pbft = seed % 2 == 0;
        struct sim_options options = {.seed = seed,
                                      .protocol = consensus_protocol(pbft ? "pbft" : "raft"),
                                      .nodes = pbft ? 4 : 3,
                                      .groups = pbft ? 1 : 3,
                                      .clients = 4,
                                      .seconds = 6,
                                      .work = seed % 4 < 2 ? SIM_WORK_CACHE : SIM_WORK_BOTH,
                                      .faults_off = UINT64_MAX,
                                      .ample = true,
                                      .acts_given = true,
                                      .failover = how,
                                      .failover_of_leader = of_leader};
        struct sim_result result;
        sim_run(&options, &result);
        assert_string_equal(result.reason, "");
    }
}

static void test_a_node_whose_disk_hangs_hands_over_and_recovers(void **state)
{
    (void)state;
    check_disks(FAILOVER_DISK_HANG, true);
    check_disks(FAILOVER_DISK_HANG, false);
}

static void test_leaderships_stay_when_all_disks_are_slow(void **state)
{
    (void)state;
    check_disks(FAILOVER_ALL_DISKS_SLOW, true);
}

/* The scenario itself fails if a command at a gateway gets an error or loses its connection. */
static void test_clients_of_gateways_notice_no_failure(void **state)
{
    (void)state;
    for (uint32_t seed = 6; seed < 12; seed++) {
        struct sim_options options = {.seed = seed,
                                      .nodes = 3,
                                      .groups = 3,
                                      .clients = 8,
                                      .seconds = 5,
                                      .work = SIM_WORK_CACHE,
                                      .gateways = true,
                                      .faults_off = UINT64_MAX,
                                      .ample = true,
                                      .acts_given = true,
                                      .failover = FAILOVER_KILL + seed % 3,
                                      .failover_of_leader = true};
        struct sim_result result;
        sim_run(&options, &result);
        assert_string_equal(result.reason, "");
        assert_true(result.gateway_replies > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_failed_node_pauses_keys_briefly),
                                       cmocka_unit_test(test_clients_of_gateways_notice_no_failure),
                                       cmocka_unit_test(test_a_node_whose_disk_hangs_hands_over_and_recovers),
                                       cmocka_unit_test(test_leaderships_stay_when_all_disks_are_slow)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
