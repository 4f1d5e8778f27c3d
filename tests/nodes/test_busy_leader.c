/* Tests what a publisher sees while its leader holds too many bytes that are not yet on disk. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* A node resends its refused requests at least once in ROUND_MS. */
enum { NODES = 4, CONNECTIONS = 4, SETTLE_MS = 10000, ROUND_MS = 15 };

/* Sets every node's memory budget for log entries and messages. One byte is always exceeded, and 0 is no limit. */
static void set_budget(struct four *f, uint64_t bytes)
{
    for (int n = 0; n < NODES; n++) {
        four_node(f, n)->opt.held_bytes_max = bytes;
    }
}

/* Lets every node of a new cluster publish a message, and then exceeds the budget. */
static struct four *overload(struct four *f)
{
    four_run(f, SETTLE_MS);
    four_ask(f, 0, 0, "QUEUE.CREATE q PARTITIONS 1");
    for (int n = 0; n < NODES; n++) {
        assert_non_null(strstr(four_ask(f, n, 0, "QUEUE.PUBLISH q first"), "q:0:"));
    }
    set_budget(f, 1);
    return f;
}

static void test_publishes_wait_in_order_for_a_short_overload(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        four_send(f, n, 0, "QUEUE.PUBLISH q a");
        four_run(f, four_node(f, n)->opt.request_timeout_ms / 4);
        assert_string_equal(four_take(f, n, 0), "");
        set_budget(f, 0);
        four_send(f, n, 0, "QUEUE.PUBLISH q b");
        four_run(f, 200);
        assert_string_equal(four_take(f, n, 0), "$5\r\nq:0:4\r\n$5\r\nq:0:5\r\n");
        four_stop(f);
    }
}

static void test_a_lasting_overload_is_a_refusal_and_not_an_unknown_outcome(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        four_send(f, n, 0, "QUEUE.PUBLISH q a");
        four_run(f, four_node(f, n)->opt.request_timeout_ms * 3 / 4);
        assert_non_null(strstr(four_take(f, n, 0), "-BUSY too many bytes wait"));
        set_budget(f, 0);
        assert_string_equal(four_ask(f, n, 0, "QUEUE.PUBLISH q b"), "$5\r\nq:0:4\r\n");
        four_stop(f);
    }
}

/* The leader says BUSY only to the first of a node's requests. If each round ended only that one, the others of a large
 * burst would time out with an unknown outcome. */
static void test_a_lasting_overload_refuses_a_whole_burst_in_one_round(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        for (int conn = 0; conn < CONNECTIONS; conn++) {
            four_send(f, n, conn, "QUEUE.PUBLISH q a");
            four_run(f, 1);
        }
        four_run(f, four_node(f, n)->opt.request_timeout_ms / 2 + ROUND_MS);
        for (int conn = 0; conn < CONNECTIONS; conn++) {
            assert_non_null(strstr(four_take(f, n, conn), "-BUSY too many bytes wait"));
        }
        four_stop(f);
    }
}

/* A node sends one batch at a time to a topic that it has not written to, so most of this pipeline is never sent. */
static void test_a_lasting_overload_is_named_to_writes_that_were_never_sent(void **state)
{
    enum { MESSAGES = 50, MESSAGE_BYTES = 50 * 1000 };
    static char command[MESSAGE_BYTES + 100];
    (void)state;
    snprintf(command, sizeof command, "*3\r\n$13\r\nQUEUE.PUBLISH\r\n$5\r\nother\r\n$%d\r\n%0*d", MESSAGE_BYTES,
             MESSAGE_BYTES, 0);
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        set_budget(f, 0);
        assert_string_equal(four_ask(f, 0, 0, "QUEUE.CREATE other PARTITIONS 1"), "+OK\r\n");
        assert_int_equal(four_ask(f, n, 0, "QUEUE.INFO other")[0], '*');
        set_budget(f, 1);
        for (int i = 0; i < MESSAGES; i++) {
            four_send(f, n, 0, command);
        }
        four_run(f, 2 * four_node(f, n)->opt.request_timeout_ms);
        int refused = 0;
        for (const char *at = four_take(f, n, 0); (at = strstr(at, "-BUSY too many bytes wait")) != NULL; at++) {
            refused++;
        }
        assert_int_equal(refused, MESSAGES);
        four_stop(f);
    }
}

static void stay_before_write_chains(int n, struct node_options *options)
{
    (void)n;
    options->version_max = FEATURE_WRITE_CHAINS - 1;
}

/* An older leader would store a later publish before the one that is sent again. */
static void test_a_publish_does_not_wait_at_an_older_cluster_version(void **state)
{
    (void)state;
    struct four *f = overload(four_start_raft_with(stay_before_write_chains));
    four_send(f, 1, 0, "QUEUE.PUBLISH q a");
    four_run(f, ROUND_MS);
    assert_non_null(strstr(four_take(f, 1, 0), "-BUSY too many bytes wait"));
    four_stop(f);
}

/* The refused publish is not resent there, so the leader still holds back the next one until that is resent. */
static void test_a_refusal_does_not_outlast_the_overload_at_an_older_cluster_version(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft_with(stay_before_write_chains));
        assert_non_null(strstr(four_ask(f, n, 0, "QUEUE.PUBLISH q a"), "-BUSY too many bytes wait"));
        set_budget(f, 0);
        assert_string_equal(four_ask(f, n, 0, "QUEUE.PUBLISH q b"), "$5\r\nq:0:4\r\n");
        four_stop(f);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_publishes_wait_in_order_for_a_short_overload),
        cmocka_unit_test(test_a_lasting_overload_is_a_refusal_and_not_an_unknown_outcome),
        cmocka_unit_test(test_a_lasting_overload_refuses_a_whole_burst_in_one_round),
        cmocka_unit_test(test_a_lasting_overload_is_named_to_writes_that_were_never_sent),
        cmocka_unit_test(test_a_publish_does_not_wait_at_an_older_cluster_version),
        cmocka_unit_test(test_a_refusal_does_not_outlast_the_overload_at_an_older_cluster_version),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
