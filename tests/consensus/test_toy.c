/* Tests that nodes work with another consensus protocol. Complete nodes run on the toy protocol (toy.h) in the
 * simulator, with its checkers for locks, queues and the cache. Only the simulator's options mention the protocol. */
#include "toy.h"

#include "sim.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#define BIT(fault) ((uint64_t)1 << FAULT_##fault)

/* Nodes shut down cleanly and restart, but never crash, because entries that only a group's first member has would be
 * lost. With two nodes, the simulator leaves no node down in its final phase. The layout is fixed, because a node
 * that loses a frame of its negotiation may have to join as a new member, which the toy protocol cannot do. */
static const uint64_t FAULTS = BIT(NET_LOSS) | BIT(NET_DUP) | BIT(NET_REORDER) | BIT(NET_TAIL) | BIT(DISK_SLOW) |
                               BIT(SHUTDOWN) | BIT(CLOCK_WALL) | BIT(CLIENT_RETRY) | BIT(CLIENT_PAUSE) |
                               BIT(CLIENT_SPLIT);
/* In about one seed of a hundred, such as seed 8, a node loses the last frame of the bootstrap, and would have to join
 * as a new member for that reason. The range avoids those. */
enum { FIRST_SEED = 9, SEEDS = 40 };

static struct sim_result run(const struct protocol *p, enum sim_work work)
{
    struct sim_result all = {0};
    for (uint64_t seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
        struct sim_options o = {.protocol = p,
                                .seed = seed,
                                .nodes = 2,
                                .seconds = 10,
                                .work = work,
                                .keyspace = SIM_KEYSPACE_SHARDED,
                                .faults_off = ~FAULTS,
                                .acts_given = true};
        struct sim_result r;
        sim_run(&o, &r);
        if (r.failed) {
            fail_msg("seed %llu: %s", (unsigned long long)seed, r.reason);
        }
        all.grants += r.grants;
        all.deliveries += r.deliveries;
        all.checked_ops += r.checked_ops;
        all.restarts += r.restarts;
        buf_fini(&r.trace);
    }
    assert_true(all.grants > 0 && all.restarts > 2 * SEEDS);
    return all;
}

static void test_all_services_run_on_the_toy_protocol(void **state)
{
    (void)state;
    struct sim_result r = run(&TOY, SIM_WORK_ALL);
    assert_true(r.deliveries > 0 && r.checked_ops > 0);
}

static void test_locks_work_without_trusted_replies(void **state)
{
    (void)state;
    struct protocol wary = toy_wary();
    run(&wary, SIM_WORK_LOCKS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_all_services_run_on_the_toy_protocol),
                                       cmocka_unit_test(test_locks_work_without_trusted_replies)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
