/* Tests the agreement on the Sentinel master in virtual time, under Raft and PBFT. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static void configure(int n, struct node_options *options)
{
    options->resp_port = (uint16_t)(7000 + n);
}

/* Asserts that all nodes except `absent` have the same master in this epoch, and returns the master's number. */
static int agreed_master(struct four *f, int absent, uint64_t epoch)
{
    node_id_t id = master_choice_confirmed(four_node(f, absent == 0));
    int master = -1;
    for (int n = 0; n < FOUR; n++) {
        if (n != absent) {
            assert_int_equal(master_choice_confirmed(four_node(f, n)), id);
            assert_int_equal(four_node(f, n)->master_choice.own.epoch, epoch);
            master = four_node(f, n)->opt.self == id ? n : master;
        }
    }
    assert_in_range(master, 0, FOUR - 1);
    return master;
}

static int first_master(struct four *f)
{
    four_run(f, 500);
    four_ask(f, 3, 0, "SENTINEL MASTERS");
    four_run(f, 50);
    int master = agreed_master(f, -1, 1);
    assert_int_equal(four_node(f, master)->opt.self, four_node(f, master)->groups[0].leader);
    return master;
}

static void check_succession(struct four *f)
{
    int master = first_master(f);
    for (uint64_t epoch = 2; epoch <= 4; epoch++) {
        int old = master;
        four_cut(f, old, true);
        four_run(f, 3000);
        master = agreed_master(f, old, epoch);
        assert_int_equal(master_choice_predict(four_node(f, old)), four_node(f, master)->opt.self);
        four_cut(f, old, false);
        four_run(f, 7000);
        assert_int_equal(agreed_master(f, -1, epoch), master);
    }
    four_stop(f);
}

static void each_partition_changes_the_master_once_and_as_predicted(void **state)
{
    (void)state;
    check_succession(four_start_raft_with(configure));
    check_succession(four_start_with(configure));
}

static void the_return_of_an_isolated_node_keeps_the_master(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(configure);
    int master = first_master(f), other = (master + 1) % FOUR;
    four_cut(f, other, true);
    four_run(f, 3000);
    four_cut(f, other, false);
    four_run(f, 3000);
    assert_int_equal(agreed_master(f, -1, 1), master);
    four_stop(f);
}

static void peers_that_have_sent_no_report_do_not_vote(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(configure);
    struct node *n = four_node(f, (first_master(f) + 1) % FOUR);
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        p->master = (struct master_exchange){0};
    }
    master_choice_update(n);
    assert_int_equal(n->master_choice.own.epoch, 1);
    four_stop(f);
}

static void a_faulty_node_cannot_make_itself_the_master(void **state)
{
    (void)state;
    struct four *f = four_start_with(configure);
    int master = first_master(f), faulty = (master + 1) % FOUR, correct = (master + 2) % FOUR;
    node_id_t id = four_node(f, faulty)->opt.self;
    four_node(f, faulty)->master_choice.wanted = false; /* It reports this choice without revising it. */
    four_node(f, faulty)->master_choice.own = (struct master_report){.epoch = 99, .master = id};
    four_run(f, 300);
    assert_int_equal(node_peer_of(four_node(f, correct), id)->master.received.epoch, 99);
    assert_int_equal(agreed_master(f, faulty, 1), master);
    four_stop(f);
}

static void a_deposed_primary_does_not_stay_the_master(void **state)
{
    (void)state;
    struct four *f = four_start_with(configure);
    int old = first_master(f), correct = (old + 1) % FOUR;
    struct node *faulty = four_node(f, old);
    four_ask(f, correct, 1, "SUBSCRIBE +switch-master");
    assert_true(group_transfer(faulty, &faulty->groups[0], four_node(f, correct)->opt.self));
    group_touch(faulty, &faulty->groups[0]);
    /* It first claims to be up, and then to be draining, for which the event would wait. */
    for (int ms = 0; ms < 4800; ms++) {
        for (int n = 0; n < FOUR; n++) {
            if (n != old) {
                node_peer_of(four_node(f, n), faulty->opt.self)->master.received =
                    (struct master_report){.epoch = 1,
                                           .master = faulty->opt.self,
                                           .availability = ms < 700 ? AVAILABILITY_UP : AVAILABILITY_DRAINING};
            }
        }
        /* It sends no true report, because it takes them all for sent. */
        faulty->master_choice.wanted = false;
        faulty->master_choice.own = faulty->master_choice.sent;
        four_run(f, 1);
        if (ms == 699) {
            agreed_master(f, old, 2);
        }
    }
    assert_non_null(strstr(four_take(f, correct, 1), "+switch-master"));
    agreed_master(f, old, 2);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_partition_changes_the_master_once_and_as_predicted),
        cmocka_unit_test(the_return_of_an_isolated_node_keeps_the_master),
        cmocka_unit_test(peers_that_have_sent_no_report_do_not_vote),
        cmocka_unit_test(a_faulty_node_cannot_make_itself_the_master),
        cmocka_unit_test(a_deposed_primary_does_not_stay_the_master),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
