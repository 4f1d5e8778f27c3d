/* Tests what happens while long commands block nodes (docs/internals/long-commands.md), in virtual time. */
#include "four_nodes.h"
#include "sim.h"

#include "consensus/protocol.h"
#include "nodes/base_node/snapshots/snapshot_policy.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { ALL = (1 << FOUR) - 1, SETTLE_MS = 8000, FAILOVER_MS = 1000, LONGER_THAN_ANY_TIMEOUT_MS = 70000 };

static int on_raft(void **state)
{
    *state = four_start_raft();
    four_run(*state, SETTLE_MS);
    return 0;
}

static int on_pbft(void **state)
{
    *state = four_start();
    four_run(*state, 500);
    return 0;
}

static int stop(void **state)
{
    four_stop(*state);
    return 0;
}

static struct node_group *group_at(struct four *f, int n)
{
    return &four_node(f, n)->groups[0];
}

static int leader_of(struct four *f)
{
    return (int)group_at(f, 0)->leader - 1;
}

static void expect(const char *reply, const char *part)
{
    if (strstr(reply, part) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", reply, part);
    }
}

/* Blocks the nodes in `nodes` while another client of node n waits, and checks that only the key's TTL has run. */
static void check_pause(struct four *f, unsigned nodes, int n)
{
    uint64_t term = group_at(f, n)->term;
    expect(four_ask(f, n, 0, "ACL SETUSER ann on nopass +@all ~*"), "+OK"); /* Access rules now have a lease. */
    expect(four_ask(f, n, 0, "QUEUE.CREATE jobs PARTITIONS 1"), "+OK");
    expect(four_ask(f, n, 0, "QUEUE.PUBLISH jobs payload"), "jobs");
    expect(four_ask(f, n, 0, "QUEUE.CONSUME jobs GROUP g CONSUMER worker"), "payload");
    expect(four_ask(f, n, 0, "LOCK.ACQUIRE bound EXCLUSIVE OWNER bob CONNECTION"), "bob");
    expect(four_ask(f, n, 3, "SUBSCRIBE news"), "subscribe");
    expect(four_ask(f, n, 0, "SET key v PX 60000"), "+OK");
    expect(four_ask(f, n, 0, "GET key"), "v");
    expect(four_ask(f, n, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 1000"), "ann");
    four_send(f, n, 2, "BLPOP list 1");
    four_run(f, 50);
    for (int i = 0; i < FOUR; i++) {
        group_clock_on_long_entry(group_at(f, i),
                                  &(struct applied_op){.requester = group_at(f, i)->may.keeps_proposals},
                                  UINT64_C(1000000) * LONGER_THAN_ANY_TIMEOUT_MS);
    }
    four_send(f, n, 1, "INCR counter");
    four_run_busy(f, nodes, LONGER_THAN_ANY_TIMEOUT_MS);
    four_run_busy(f, 0, 1);
    expect(four_ask(f, n, 0, "GET key"), "$-1");
    four_run(f, 200);
    assert_string_equal(four_take(f, n, 1), ":1\r\n");
    assert_string_equal(four_take(f, n, 2), "*-1\r\n");
    expect(four_ask(f, n, 0, "LOCK.INFO r"), "ann");
    expect(four_ask(f, n, 0, "LOCK.INFO bound"), "bob");
    assert_string_equal(four_ask(f, n, 0, "QUEUE.CONSUME jobs GROUP g CONSUMER worker"), "*0\r\n");
    expect(four_ask(f, n, 0, "PUBLISH news hello"), ":1");
    four_run(f, 9000);
    expect(four_take(f, n, 3), "hello");
    expect(four_ask(f, n, 0, "LOCK.INFO r"), "FREE");
    assert_int_equal(group_at(f, n)->term, term);
}

static void all_nodes_are_busy(void **state)
{
    check_pause(*state, ALL, (leader_of(*state) + 1) % FOUR);
}

static void only_the_leader_is_busy(void **state)
{
    check_pause(*state, 1u << leader_of(*state), (leader_of(*state) + 1) % FOUR);
}

static void all_but_the_leader_are_busy(void **state)
{
    check_pause(*state, ALL & ~(1u << leader_of(*state)), leader_of(*state));
}

static void only_the_clients_node_is_busy(void **state)
{
    int n = (leader_of(*state) + 1) % FOUR;
    for (int i = 0; i < FOUR; i++) {
        four_node(*state, i)->opt.work_ceiling_ms = LONGER_THAN_ANY_TIMEOUT_MS / 2;
    }
    check_pause(*state, 1u << n, n);
}

static void a_leader_that_freezes_is_replaced_at_once(void **state)
{
    struct four *f = *state;
    int leader = leader_of(f), n = (leader + 1) % FOUR;
    four_run_busy(f, ALL, 10000);
    four_run_busy(f, 1u << leader, 1);
    four_send(f, n, 0, "INCR counter");
    four_run_busy(f, 1u << leader, 10000);
    assert_int_equal(group_at(f, n)->leader, leader + 1);
    four_run(f, FAILOVER_MS);
    assert_string_equal(four_take(f, n, 0), ":1\r\n");
}

static void followers_apply_while_the_leader_does(void **state)
{
    struct four *f = *state;
    int leader = leader_of(f), n = (leader + 1) % FOUR;
    expect(four_ask(f, leader, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann"), "ann");
    assert_true(group_at(f, n)->applied < group_at(f, leader)->applied);
    four_run_busy(f, 1u << leader, 100);
    assert_int_equal(group_at(f, n)->applied, group_at(f, leader)->applied);
}

static void a_primary_that_only_claims_to_be_busy_is_replaced(void **state)
{
    struct four *f = *state;
    four_send(f, 1, 0, "INCR counter");
    four_run_busy(f, 1, FAILOVER_MS);
    assert_string_equal(four_take(f, 1, 0), ":1\r\n");
}

static void a_primary_cannot_prolong_a_pause_for_ever(void **state)
{
    struct four *f = *state;
    four_send(f, 1, 0, "INCR counter");
    four_run_busy(f, ALL, 1000);
    four_run_busy(f, 1, 3000);
    assert_string_equal(four_take(f, 1, 0), "");
    four_run_busy(f, 1, FAILOVER_MS);
    assert_string_equal(four_take(f, 1, 0), ":1\r\n");
}

static void a_busy_frame_cannot_be_forged_or_replayed(void **state)
{
    (void)state;
    struct frame_mac ordinary;
    frame_mac_init(&ordinary, SLICE_LIT("secret"), 1, 2, 3, 4);
    struct frame_mac out = busy_frame_mac(&ordinary), in = out, unused = out;
    struct busy_frame sent = {5, 6, 7, 8, true}, got;
    struct buf b = {0};
    busy_frame_put(&b, &sent, &out);
    slice_t body = slice_of(b.ptr + PEER_FRAME_HEADER_BYTES, b.len - PEER_FRAME_HEADER_BYTES);
    assert_true(busy_frame_get(body, &in, &got) && got.index == 7 && got.group == 6 && got.is_starved);
    assert_false(busy_frame_get(body, &in, &got));
    assert_false(busy_frame_get(body, &ordinary, &got));
    assert_false(busy_frame_get(slice_of(body.ptr, 9), &(struct frame_mac){0}, &got));
    b.ptr[PEER_FRAME_HEADER_BYTES + 1] ^= 1;
    assert_false(busy_frame_get(body, &unused, &got));
    buf_fini(&b);
}

static void long_entries_cause_a_snapshot(void **state)
{
    (void)state;
    const uint64_t second = 1000000000;
    struct snapshot_disk disk = {.free_bytes = UINT64_MAX, .log_min = 1 << 24};
    assert_false(snapshot_is_due(&disk, &(struct snapshot_group){.log = 1, .work = 9 * second}));
    assert_true(snapshot_is_due(&disk, &(struct snapshot_group){.log = 1, .work = 11 * second}));
    assert_false(snapshot_is_due(&disk, &(struct snapshot_group){.log = 1, .state = 1 << 30, .work = 11 * second}));
}

/* Under PBFT, odd seeds have no faulty replica. */
static void long_applies_alone_disturb_no_simulated_cluster(void **state)
{
    (void)state;
    uint64_t fired = 0;
    for (uint32_t i = 0; i < 6; i++) {
        struct sim_options options = {.protocol = i % 4 == 0 ? &PBFT : &RAFT,
                                      .seed = 2 * i + 1,
                                      .clients = 4,
                                      .work = i % 3 == 0 ? SIM_WORK_COLLECTIONS : SIM_WORK_BOTH,
                                      .faults_on = UINT64_C(1) << FAULT_LONG_APPLY,
                                      .faults_off = ~(UINT64_C(1) << FAULT_LONG_APPLY),
                                      .ample = true,
                                      .acts_given = true};
        struct sim_result result;
        sim_run(&options, &result);
        assert_string_equal(result.reason, "");
        fired += result.fired[FAULT_LONG_APPLY];
    }
    assert_true(fired >= 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(all_nodes_are_busy, on_raft, stop),
        cmocka_unit_test_setup_teardown(all_nodes_are_busy, on_pbft, stop),
        cmocka_unit_test_setup_teardown(only_the_leader_is_busy, on_raft, stop),
        cmocka_unit_test_setup_teardown(all_but_the_leader_are_busy, on_raft, stop),
        cmocka_unit_test_setup_teardown(all_but_the_leader_are_busy, on_pbft, stop),
        cmocka_unit_test_setup_teardown(only_the_clients_node_is_busy, on_raft, stop),
        cmocka_unit_test_setup_teardown(a_leader_that_freezes_is_replaced_at_once, on_raft, stop),
        cmocka_unit_test_setup_teardown(a_leader_that_freezes_is_replaced_at_once, on_pbft, stop),
        cmocka_unit_test_setup_teardown(followers_apply_while_the_leader_does, on_raft, stop),
        cmocka_unit_test_setup_teardown(a_primary_that_only_claims_to_be_busy_is_replaced, on_pbft, stop),
        cmocka_unit_test_setup_teardown(a_primary_cannot_prolong_a_pause_for_ever, on_pbft, stop),
        cmocka_unit_test(a_busy_frame_cannot_be_forged_or_replayed),
        cmocka_unit_test(long_entries_cause_a_snapshot),
        cmocka_unit_test(long_applies_alone_disturb_no_simulated_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
