/* Tests that an element whose reply has not been sent goes back only after its client's connection has been closed. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { READER = 3, OTHER = 0, LONG_MS = 20000, STEP_MS = 50 };

static const struct pop {
    const char *command, *push, *count;
} POPS[] = {
    {"BLPOP a 0", "RPUSH a job", "LLEN a"},
    {"BLMPOP 0 1 b RIGHT COUNT 2", "RPUSH b job", "LLEN b"},
    {"BZPOPMIN c 0", "ZADD c 1 job", "ZCARD c"},
    {"BZMPOP 0 1 d MAX", "ZADD d 1 job", "ZCARD d"},
};
enum { N_POPS = sizeof POPS / sizeof POPS[0] };

/* Serves each kind of pop to a client of READER that does not read. */
static struct four *serve_stalled_clients(struct four *f)
{
    four_run(f, 10000);
    for (int i = 0; i < N_POPS; i++) {
        four_stall_client(f, READER, i, true);
        four_send(f, READER, i, POPS[i].command);
        assert_string_equal(four_ask(f, OTHER, 0, POPS[i].push), ":1\r\n");
    }
    four_run(f, 100);
    for (int i = 0; i < N_POPS; i++) {
        assert_non_null(strstr(four_take(f, READER, i), "job"));
    }
    return f;
}

static bool has_returned(struct four *f, int i)
{
    return strcmp(four_ask(f, OTHER, 0, POPS[i].count), ":1\r\n") == 0;
}

/* Runs the cluster, and fails if an element is back while its connection is open. */
static void run_and_check(struct four *f, uint64_t ms)
{
    for (uint64_t end_ms = four_node(f, OTHER)->now_ms + ms; four_node(f, OTHER)->now_ms < end_ms;) {
        four_run(f, ms > LONG_MS / 2 ? 10 * STEP_MS : STEP_MS);
        for (int i = 0; i < N_POPS; i++) {
            assert_true(!has_returned(f, i) || four_node_has_closed(f, READER, i));
        }
    }
}

static void expect_all(struct four *f, bool closed, bool returned)
{
    for (int i = 0; i < N_POPS; i++) {
        assert_int_equal(four_node_has_closed(f, READER, i), closed);
        assert_int_equal(has_returned(f, i), returned);
    }
}

static void check_slow_reader(struct four *f)
{
    run_and_check(f, LONG_MS);
    for (int i = 0; i < N_POPS; i++) {
        four_stall_client(f, READER, i, false);
    }
    four_run(f, LONG_MS);
    expect_all(f, false, false);
}

static void check_disconnect(struct four *f)
{
    four_run(f, LONG_MS);
    for (int i = 0; i < N_POPS; i++) {
        four_close(f, READER, i);
    }
    four_run(f, 8000);
    expect_all(f, false, true);
}

static void check_half_close(struct four *f)
{
    for (int i = 0; i < N_POPS; i++) {
        four_half_close(f, READER, i);
    }
    four_run(f, STEP_MS);
    expect_all(f, true, false);
    four_run(f, 8000);
    expect_all(f, true, true);
}

static void check_cut_before_renewal(struct four *f)
{
    four_cut(f, READER, true);
    run_and_check(f, 10000);
    expect_all(f, true, true);
}

static void check_cut_after_renewal(struct four *f)
{
    four_run(f, 7000);
    expect_all(f, false, false);
    check_cut_before_renewal(f);
}

/* A frozen node can do nothing, so it closes the connections in its first turn afterwards. */
static void check_freeze(struct four *f)
{
    four_pause(f, READER, true);
    four_run(f, 10000);
    four_pause(f, READER, false);
    four_run(f, 1);
    expect_all(f, true, true);
}

static void under_both_protocols(void (*check)(struct four *f))
{
    for (int is_bft = 0; is_bft < 2; is_bft++) {
        struct four *f = serve_stalled_clients(is_bft ? four_start() : four_start_raft());
        check(f);
        four_stop(f);
    }
}

static void test_a_slow_reader_keeps_its_element(void **state)
{
    (void)state;
    under_both_protocols(check_slow_reader);
}

static void test_the_element_returns_after_a_disconnect(void **state)
{
    (void)state;
    under_both_protocols(check_disconnect);
    under_both_protocols(check_half_close);
}

static void test_a_node_that_cannot_renew_closes_first(void **state)
{
    (void)state;
    under_both_protocols(check_cut_before_renewal);
    under_both_protocols(check_cut_after_renewal);
    under_both_protocols(check_freeze);
}

static void limit_to_version_12(int n, struct node_options *options)
{
    (void)n;
    options->version_max = 12;
}

static void test_an_older_cluster_version_closes_first(void **state)
{
    (void)state;
    struct four *f = serve_stalled_clients(four_start_raft_with(limit_to_version_12));
    run_and_check(f, 8000);
    expect_all(f, true, true);
    four_stop(f);
}

static void test_a_slow_reader_of_a_move_stays_connected(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    four_stall_client(f, READER, 0, true);
    four_send(f, READER, 0, "BLMOVE a b LEFT LEFT 0");
    four_ask(f, OTHER, 0, "RPUSH a job");
    four_run(f, LONG_MS);
    assert_false(four_node_has_closed(f, READER, 0));
    assert_string_equal(four_ask(f, OTHER, 0, "LLEN a"), ":0\r\n");
    assert_string_equal(four_ask(f, OTHER, 0, "LLEN b"), ":1\r\n");
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_slow_reader_keeps_its_element),
        cmocka_unit_test(test_the_element_returns_after_a_disconnect),
        cmocka_unit_test(test_a_node_that_cannot_renew_closes_first),
        cmocka_unit_test(test_an_older_cluster_version_closes_first),
        cmocka_unit_test(test_a_slow_reader_of_a_move_stays_connected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
