/* Tests which messages a write costs at its home (docs/internals/cache.md, "Writing `through`"). */
#include "nodes/cache_node/coherence/home.h"

#include "../utils/test.h"

enum { LEASE_MS = 1000, EPOCH = 3, READER = 1, WRITER = 2 };

static struct home *home;
static uint32_t copies, invalidations; /* The number of DATA and INV messages that the home has sent. */
static uint64_t now_ms, released, invalidation_seq, downgrade_seq;
static uint64_t expiry_index; /* The entry that will expire the key, or 0 if the key's TTL has not run out. */

static void on_send(void *arg, node_id_t to, const struct cache_msg *m)
{
    (void)arg, (void)to;
    copies += m->kind == CACHE_MSG_DATA;
    downgrade_seq = m->kind == CACHE_MSG_DOWN ? m->seq : downgrade_seq;
    if (m->kind == CACHE_MSG_INV) {
        invalidations++;
        invalidation_seq = m->seq;
    }
}

static void on_lookup(void *arg, slice_t key, struct cache_item *item, uint64_t *version)
{
    (void)arg, (void)key;
    *item = (struct cache_item){.exists = true, .value = SLICE_LIT("v")};
    *version = 7;
}

static bool on_hold(void *arg, node_id_t node, uint32_t lease_ms)
{
    (void)arg, (void)node, (void)lease_ms;
    return true;
}

/* The setup confirms the round itself, with home_vouched. */
static void on_vouch(void *arg)
{
    (void)arg;
}

static void on_release(void *arg, uint64_t ticket)
{
    (void)arg;
    released = ticket;
}

static uint64_t on_expiry_awaits(void *arg, slice_t key)
{
    (void)arg, (void)key;
    return expiry_index;
}

static void say(node_id_t from, struct cache_msg m)
{
    m.epoch = EPOCH;
    home_clock(home, now_ms);
    home_on(home, from, &m);
}

static void grant_lease(node_id_t node)
{
    say(node, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms});
    say(node, (struct cache_msg){.kind = CACHE_MSG_REPORT});
    home_held(home, node, 0);
    home_vouched(home, now_ms);
}

/* Opens a home at which READER has a lease. */
static int begin(void **state)
{
    (void)state;
    struct home_io io = {.send = on_send,
                         .lookup = on_lookup,
                         .hold = on_hold,
                         .vouch = on_vouch,
                         .release = on_release,
                         .expiry_awaits = on_expiry_awaits};
    now_ms = 1000;
    released = expiry_index = copies = invalidations = 0;
    home = home_new(&(struct home_options){.epoch = EPOCH, .lease_ms = LEASE_MS}, &io, now_ms, NULL, 0);
    grant_lease(READER);
    return 0;
}

static int end(void **state)
{
    (void)state;
    home_free(home);
    return 0;
}

static void read_key(void)
{
    say(READER, (struct cache_msg){.kind = CACHE_MSG_GETS, .txn = ++now_ms, .key = SLICE_LIT("k")});
}

static void acknowledge(uint64_t seq)
{
    say(READER, (struct cache_msg){.kind = CACHE_MSG_ACK, .seq = seq, .key = SLICE_LIT("k")});
}

static void apply_entry(const char *key, uint64_t index)
{
    home_applied(home, slice_str(key), index);
    home_entry_applied(home, index);
    home_close(home, index);
}

static void test_a_write_of_an_unread_key_makes_no_directory_entry(void **state)
{
    (void)state;
    struct home_stats stats;
    home_declared(home, SLICE_LIT("k"), 9);
    home_stats(home, &stats);
    assert_int_equal(stats.keys, 0);
    assert_int_equal(stats.writes, 1);
    read_key(); /* This copy is older than the write. */
    apply_entry("k", 9);
    assert_int_equal(released, 0);
    acknowledge(invalidation_seq);
    assert_int_equal(released, 9);
    home_stats(home, &stats);
    assert_int_equal(stats.keys, 0);
}

static void test_an_ack_that_arrives_after_the_commit_releases_the_reply(void **state)
{
    (void)state;
    read_key();
    home_declared(home, SLICE_LIT("k"), 9);
    uint64_t seq = invalidation_seq;
    home_declared(home, SLICE_LIT("k"), 10);
    apply_entry("k", 9);
    apply_entry("k", 10);
    assert_int_equal(released, 0);
    acknowledge(seq);
    assert_int_equal(released, 10);
    assert_int_equal(invalidations, 1);
}

static void test_an_invalidated_reader_waits_for_the_write_and_for_no_later_one(void **state)
{
    (void)state;
    read_key();
    home_declared(home, SLICE_LIT("k"), 9);
    acknowledge(invalidation_seq);
    read_key();
    home_declared(home, SLICE_LIT("k"), 10);
    apply_entry("other", 8);
    assert_int_equal(copies, 1);
    apply_entry("k", 9);
    assert_int_equal(released, 9);
    assert_int_equal(invalidations, 1);
    assert_int_equal(copies, 2);
}

static void test_a_reader_does_not_wait_long_for_a_write_that_is_not_committed(void **state)
{
    (void)state;
    read_key();
    home_proposed(home, WRITER, SLICE_LIT("k"), false);
    home_delay_reads(home, SLICE_LIT("k"), 9);
    acknowledge(invalidation_seq);
    read_key();
    assert_int_equal(copies, 1);
    home_clock(home, now_ms += 200);
    home_timers(home);
    assert_int_equal(copies, 2);
}

/* The key expires while its owner is downgraded for a second reader. That reader must wait, which leaves one sharer. */
static void test_the_only_sharer_of_a_key_can_write_it(void **state)
{
    (void)state;
    grant_lease(WRITER);
    say(WRITER, (struct cache_msg){.kind = CACHE_MSG_GETS, .txn = 1, .key = SLICE_LIT("k")});
    read_key();
    expiry_index = 8;
    say(WRITER, (struct cache_msg){.kind = CACHE_MSG_ACK, .seq = downgrade_seq, .key = SLICE_LIT("k")});
    assert_int_equal(copies, 1);

    home_proposed(home, WRITER, SLICE_LIT("k"), false);
    apply_entry("k", 9);
    assert_int_equal(invalidations, 1);
    assert_int_equal(released, 0);
    say(WRITER, (struct cache_msg){.kind = CACHE_MSG_ACK, .seq = invalidation_seq, .key = SLICE_LIT("k")});
    assert_int_equal(released, 9);
    assert_int_equal(copies, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_write_of_an_unread_key_makes_no_directory_entry, begin, end),
        cmocka_unit_test_setup_teardown(test_an_ack_that_arrives_after_the_commit_releases_the_reply, begin, end),
        cmocka_unit_test_setup_teardown(test_an_invalidated_reader_waits_for_the_write_and_for_no_later_one, begin,
                                        end),
        cmocka_unit_test_setup_teardown(test_a_reader_does_not_wait_long_for_a_write_that_is_not_committed, begin, end),
        cmocka_unit_test_setup_teardown(test_the_only_sharer_of_a_key_can_write_it, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
