/* Tests that a leader resends large appends that were lost, although it first checks that they are not just slow. */
#include "cluster.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static void run(struct cluster *k, uint64_t ms)
{
    while (ms-- > 0) {
        cluster_run(k, 1);
    }
}

static void lost_large_appends_are_resent(void **state)
{
    (void)state;
    static struct cluster k;
    static const uint8_t PAYLOAD[20 * 1024];
    for (uint64_t seed = 1; seed <= 10; seed++) {
        cluster_init(&k, 3, 3, seed, 0);
        run(&k, 2000);
        node_id_t leader = cluster_leader(&k);
        uint64_t term = k.nodes[leader].status.term;
        k.loss_ppm = 100000; /* The heartbeat of the check, or its reply, may be lost too. */
        for (int round = 0; round < 5; round++) {
            assert_true(cluster_propose(&k, leader, slice_of(PAYLOAD, sizeof PAYLOAD)));
            while (k.n_packets > 0) {
                cluster_drop(&k, 0);
            }
            run(&k, 1000);
            for (node_id_t id = 1; id <= k.n; id++) {
                assert_int_equal(k.nodes[id].applied, k.nodes[leader].status.last);
                assert_int_equal(k.nodes[id].status.term, term);
            }
        }
        cluster_fini(&k);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(lost_large_appends_are_resent)};
    return cmocka_run_group_tests_name("raft_resend", tests, NULL, NULL);
}
