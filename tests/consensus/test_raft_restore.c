/* Tests what a Raft follower commits while its node restores a snapshot, or while its leader is busy. */
#include "consensus/entry_log.h"
#include "consensus/raft/raft_msg.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { SELF = 1, LEADER = 2, TERM = 3, SNAPSHOT_INDEX = 5, SNAPSHOT_TERM = 2, OTHER_TERM = 1 };

static const struct consensus_config CONFIG = {.count = 3, .members = {{1, true, 0}, {2, true, 0}, {3, true, 0}}};

static void receive(struct consensus *c, struct raft_msg m)
{
    struct consensus_msg sent;
    m.group = 1;
    m.from = LEADER;
    m.to = SELF;
    m.term = TERM;
    raft_msg_put(&m, &sent);
    assert_null(consensus_msg_invalid(NULL, &sent));
    consensus_step(c, &sent, false, 0);
    consensus_check(c);
}

/* Delivers the entries from 1 to `last`, all of `term`, and claims that they are committed. */
static void receive_committed_entries(struct consensus *c, uint32_t last, uint64_t term)
{
    struct buf run = {0};
    for (uint32_t i = 0; i < last; i++) {
        entry_encode(&run, term, ENTRY_NORMAL, SLICE_LIT("x"));
    }
    receive(c, (struct raft_msg){.type = MSG_APPEND, .n_entries = last, .data = buf_slice(&run), .commit = last});
    buf_fini(&run);
}

static struct consensus *start_follower(void)
{
    struct consensus_options options = {
        .group = 1, .self = SELF, .seed = 5, .election_ms_min = 100, .election_ms_max = 200, .heartbeat_ms = 20};
    return consensus_new(&options, &(struct consensus_recovered){.config = CONFIG}, 0);
}

/* Returns a follower with an empty log, whose node has taken the last chunk of a snapshot and is restoring it. */
static struct consensus *start_restoring(void)
{
    struct consensus *c = start_follower();
    struct consensus_install install;
    receive(c, (struct raft_msg){.type = MSG_SNAPSHOT,
                                 .index = SNAPSHOT_INDEX,
                                 .log_term = SNAPSHOT_TERM,
                                 .data = SLICE_LIT("chunk"),
                                 .last = true});
    assert_true(consensus_take_install(c, &install) && install.last);
    assert_true(consensus_install_complete(c, SNAPSHOT_INDEX));
    return c;
}

static struct consensus_status status_of(const struct consensus *c)
{
    struct consensus_status status;
    consensus_status(c, &status);
    return status;
}

static void test_an_entry_that_contradicts_the_snapshot_is_not_committed(void **state)
{
    (void)state;
    for (uint32_t last = SNAPSHOT_INDEX; last <= SNAPSHOT_INDEX + 1; last++) {
        struct consensus *c = start_restoring();
        receive_committed_entries(c, last, OTHER_TERM);
        assert_int_equal(status_of(c).last, last);
        assert_true(status_of(c).commit < SNAPSHOT_INDEX);
        receive(c, (struct raft_msg){.type = MSG_HEARTBEAT, .commit = last});
        assert_true(status_of(c).commit < SNAPSHOT_INDEX);

        consensus_installed(c, SNAPSHOT_INDEX, SNAPSHOT_TERM, &CONFIG);
        consensus_check(c);
        assert_int_equal(status_of(c).commit, SNAPSHOT_INDEX);
        assert_int_equal(status_of(c).last, SNAPSHOT_INDEX);
        assert_int_equal(status_of(c).last_term, SNAPSHOT_TERM);
        consensus_free(c);
    }
}

static void test_entries_that_agree_with_the_snapshot_are_committed_and_kept(void **state)
{
    (void)state;
    struct consensus *c = start_restoring();
    receive_committed_entries(c, SNAPSHOT_INDEX + 1, SNAPSHOT_TERM);
    assert_int_equal(status_of(c).commit, SNAPSHOT_INDEX + 1);

    consensus_installed(c, SNAPSHOT_INDEX, SNAPSHOT_TERM, &CONFIG);
    consensus_check(c);
    assert_int_equal(status_of(c).commit, SNAPSHOT_INDEX + 1);
    assert_int_equal(status_of(c).last, SNAPSHOT_INDEX + 1);
    consensus_free(c);
}

static void test_a_busy_frame_commits_no_entry_of_another_term(void **state)
{
    (void)state;
    struct consensus *c = start_follower();
    struct buf run = {0};
    entry_encode(&run, OTHER_TERM, ENTRY_NORMAL, SLICE_LIT("x"));
    receive(c, (struct raft_msg){.type = MSG_APPEND, .n_entries = 1, .data = buf_slice(&run)});
    consensus_on_peer_busy(c, LEADER, 1, TERM, 0);
    assert_int_equal(status_of(c).commit, 0);
    consensus_on_peer_busy(c, LEADER, 1, OTHER_TERM, 0);
    assert_int_equal(status_of(c).commit, 1);
    buf_fini(&run);
    consensus_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_entry_that_contradicts_the_snapshot_is_not_committed),
        cmocka_unit_test(test_entries_that_agree_with_the_snapshot_are_committed_and_kept),
        cmocka_unit_test(test_a_busy_frame_commits_no_entry_of_another_term),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
