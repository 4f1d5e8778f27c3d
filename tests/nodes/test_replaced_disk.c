/* Tests a node that starts on a data directory which another one has replaced (recovery/replaced_disk.h). */
#include "four_nodes.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SETTLE_MS = 5000, PBFT_RECOVERY_MS = 120000 };

#define OK "+OK\r\n"
#define NEW "$3\r\nnew\r\n"

static struct four *f;
static uint32_t factor;
/* The replicas, numbered from 0. The disk of `sick` is replaced. */
static int leader, sick, third, fourth;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->replication_factor = factor;
}

static struct node_group *group_at(int n)
{
    return &four_node(f, n)->groups[0];
}

static struct consensus_status status_at(int n)
{
    struct consensus_status status;
    consensus_status(group_at(n)->consensus, &status);
    return status;
}

static void start(uint32_t replicas)
{
    factor = replicas;
    f = four_start_raft_with(configure);
    four_run(f, SETTLE_MS);
    int *const roles[] = {&leader, &sick, &third, &fourth};
    for (uint32_t i = 0; i < replicas; i++) {
        *roles[i] = (int)group_at(0)->placement.members[i].id - 1;
    }
    assert_string_equal(four_ask(f, leader, 0, "SET key old"), OK);
}

/* Restarts `sick` on `disk`, or on an empty one if that is NULL, and returns the disk that it had. */
static struct files_mem *swap_disk(struct files_mem *disk)
{
    four_kill(f, sick);
    struct files_mem *previous = four_copy_disk(f, sick);
    if (disk != NULL) {
        four_replace_disk(f, sick, disk);
    } else {
        four_wipe_disk(f, sick);
    }
    four_restart(f, sick);
    return previous;
}

static void return_to(struct files_mem *disk)
{
    four_kill(f, sick);
    four_replace_disk(f, sick, disk);
    four_restart(f, sick);
}

static void assert_votes_with_its_disk(void)
{
    four_run(f, SETTLE_MS);
    const struct consensus_config *config = consensus_config_applied(group_at(leader)->consensus);
    const struct consensus_member *m = &config->members[config_find(config, (node_id_t)sick + 1)];
    assert_true(m->voter && m->disk == four_node(f, sick)->opt.node_uuid);
    assert_true(node_is_ready(four_node(f, sick)));
}

static struct files_mem *rebuild(void)
{
    struct files_mem *former = swap_disk(NULL);
    assert_votes_with_its_disk();
    return former;
}

static void assert_nobody_is_elected(void)
{
    for (int ms = 0; ms < SETTLE_MS; ms++) {
        four_run(f, 1);
        for (int n = 0; n < FOUR; n++) {
            assert_false(four_node(f, n) != NULL && group_leads(group_at(n)));
        }
    }
}

static void assert_heals(void)
{
    assert_votes_with_its_disk();
    assert_string_equal(four_ask(f, sick, 1, "GET key"), NEW);
    assert_string_equal(four_ask(f, leader, 1, "GET key"), NEW);
    four_stop(f);
}

static void it_elects_no_peer_that_lacks_a_write(void **state)
{
    (void)state;
    start(3);
    struct files_mem *former = rebuild();
    four_kill(f, third);
    assert_string_equal(four_ask(f, leader, 0, "SET key new"), OK);
    four_kill(f, leader);
    return_to(former);
    four_restart(f, third);
    assert_nobody_is_elected();
    char line[320];
    node_status_line(four_node(f, sick), line, sizeof line);
    assert_non_null(strstr(line, "this data directory was replaced"));
    four_restart(f, leader);
    assert_heals();
}

static void a_peer_that_missed_the_replacement_cannot_use_it(void **state)
{
    (void)state;
    start(4);
    four_kill(f, fourth);
    struct files_mem *former = rebuild();
    assert_string_equal(four_ask(f, leader, 0, "SET key new"), OK);
    four_kill(f, leader);
    return_to(former);
    four_restart(f, fourth);
    assert_nobody_is_elected();
    four_restart(f, leader);
    assert_heals();
}

/* The leader goes on sending entries to the former disk, which ends up with a longer log than `third`. */
static void it_commits_nothing_and_does_not_campaign(void **state)
{
    (void)state;
    start(3);
    struct files_mem *former = rebuild();
    four_kill(f, third);
    assert_string_equal(four_ask(f, leader, 0, "SET key new"), OK);
    return_to(former);
    uint64_t commit = status_at(leader).commit;
    four_send(f, leader, 2, "LOCK.INFO lock");
    four_send(f, leader, 3, "HSET hash field value");
    four_run(f, 2000);
    assert_true(status_at(sick).last > commit);
    assert_int_equal(status_at(leader).commit, commit);
    assert_null(strstr(four_take(f, leader, 2), "FREE"));
    assert_false(group_leads(group_at(leader)));

    four_kill(f, leader);
    four_restart(f, third);
    assert_nobody_is_elected();
    four_kill(f, sick);
    four_restart(f, sick);
    assert_nobody_is_elected();
    four_restart(f, leader);
    assert_heals();
}

static void two_disks_take_turns(void **state)
{
    (void)state;
    for (uint32_t replicas = 2; replicas <= 3; replicas++) {
        start(replicas);
        struct files_mem *spare = rebuild();
        for (uint64_t ms = 1; ms < SETTLE_MS; ms *= 3) {
            spare = swap_disk(spare);
            four_run(f, ms);
        }
        assert_string_equal(four_ask(f, leader, 0, "SET key new"), OK);
        return_to(spare);
        assert_heals();
    }
}

/* It would otherwise repeat the request IDs of the process that had the same start count. */
static void an_old_copy_of_a_replaced_disk_gets_a_new_id(void **state)
{
    (void)state;
    start(3);
    uint64_t id = four_node(f, sick)->opt.node_uuid;
    struct files_mem *copy = swap_disk(four_copy_disk(f, sick));
    assert_string_equal(four_ask(f, sick, 0, "SET key new"), OK);
    four_kill(f, sick);
    four_wipe_disk(f, sick);
    four_restart(f, sick);
    assert_votes_with_its_disk();
    return_to(copy);
    four_run(f, 1000);
    assert_int_not_equal(four_node(f, sick)->opt.node_uuid, id);
    assert_heals();
}

/* The group had no majority with which to admit the empty disk. */
static void a_disk_that_was_not_replaced_still_counts(void **state)
{
    (void)state;
    for (int pbft = 0; pbft < 2; pbft++) {
        if (pbft) {
            f = four_start();
        } else {
            start(3);
        }
        four_run(f, 1000);
        four_kill(f, third);
        struct files_mem *original = swap_disk(NULL);
        four_run(f, SETTLE_MS);
        return_to(original);
        four_run(f, SETTLE_MS);
        assert_string_equal(four_ask(f, leader, 1, "HSET hash field value"), ":1\r\n");
        four_stop(f);
    }
}

static void await_pbft_recovery(void)
{
    four_run(f, 1000);
    assert_true(status_at(sick).lost);
    assert_false(node_is_ready(four_node(f, sick)));
    for (int ms = 0; ms < PBFT_RECOVERY_MS && status_at(sick).lost; ms += 100) {
        four_run(f, 100);
    }
    four_run(f, 1000);
    assert_true(node_is_ready(four_node(f, sick)));
}

static void under_pbft_it_recovers_like_a_lost_disk(void **state)
{
    (void)state;
    f = four_start();
    sick = 0;
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, FOUR_DISK_WORKS);
    }
    four_run(f, 1000);
    struct files_mem *former = swap_disk(NULL);
    await_pbft_recovery();
    for (int n = 1; n < FOUR; n++) {
        four_kill(f, n);
        four_restart(f, n);
        four_run(f, 1000);
    }
    return_to(former);
    await_pbft_recovery();
    four_kill(f, 3);
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, sick, 0, "SET key new"), OK);
    four_stop(f);
}

static void under_pbft_one_peer_cannot_silence_a_replica(void **state)
{
    (void)state;
    static const uint8_t notice[] = {SERVICE_ADMIN, ADMIN_REPLACED_DISK};
    struct peer_msg m = {.kind = PEER_FORWARD,
                         .u.forward = {.kind = FORWARD_ADMIN, .payload = slice_of(notice, sizeof notice)}};
    f = four_start();
    for (int from = 1; from <= 2; from++) {
        four_say(f, from, 3, &m);
        four_say(f, from, 3, &m);
        four_run(f, 10);
        assert_int_equal(status_at(3).lost, from == 2);
    }
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_elects_no_peer_that_lacks_a_write),
        cmocka_unit_test(a_peer_that_missed_the_replacement_cannot_use_it),
        cmocka_unit_test(it_commits_nothing_and_does_not_campaign),
        cmocka_unit_test(two_disks_take_turns),
        cmocka_unit_test(an_old_copy_of_a_replaced_disk_gets_a_new_id),
        cmocka_unit_test(a_disk_that_was_not_replaced_still_counts),
        cmocka_unit_test(under_pbft_it_recovers_like_a_lost_disk),
        cmocka_unit_test(under_pbft_one_peer_cannot_silence_a_replica),
    };
    return cmocka_run_group_tests_name("replaced_disk", tests, NULL, NULL);
}
