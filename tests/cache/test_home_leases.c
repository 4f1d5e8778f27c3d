/* Tests how a home grants short leases, message by message (docs/internals/cache.md, "Short leases"). */
#include "nodes/cache_node/coherence/home.h"

#include "../utils/test.h"

enum { LEASE_MS = 1000, SHORT_MS = 200, EPOCH = 3, ONE = 1, TWO = 2 };

static struct home *home;
static struct cache_msg grant; /* The last GRANT that the home sent. */
static uint32_t n_grants, holds, hold_lease_ms;
static uint64_t now_ms, released, invalidation_seq;

static void on_send(void *arg, node_id_t to, const struct cache_msg *m)
{
    (void)arg, (void)to;
    if (m->kind == CACHE_MSG_GRANT) {
        grant = *m;
        n_grants++;
    } else if (m->kind == CACHE_MSG_INV) {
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
    (void)arg, (void)node;
    holds++;
    hold_lease_ms = lease_ms;
    return true;
}

/* The tests confirm each round themselves, with home_vouched. */
static void on_vouch(void *arg)
{
    (void)arg;
}

static void on_release(void *arg, uint64_t ticket)
{
    (void)arg;
    released = ticket;
}

static void open_home(const node_id_t *holders, uint32_t n)
{
    struct home_options options = {.epoch = EPOCH, .lease_ms = LEASE_MS, .unholds = true};
    struct home_io io = {
        .send = on_send, .lookup = on_lookup, .hold = on_hold, .vouch = on_vouch, .release = on_release};
    home = home_new(&options, &io, now_ms, holders, n);
}

static int begin(void **state)
{
    (void)state;
    now_ms = 1000;
    released = n_grants = 0;
    open_home(NULL, 0);
    return 0;
}

static int end(void **state)
{
    (void)state;
    home_free(home);
    return 0;
}

static void say(node_id_t from, struct cache_msg m)
{
    m.epoch = EPOCH;
    home_clock(home, now_ms);
    home_on(home, from, &m);
}

static void pass_time(uint64_t ms)
{
    now_ms += ms;
    home_clock(home, now_ms);
    home_timers(home);
}

static void grant_full_lease(void)
{
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms});
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_REPORT});
    home_held(home, ONE, 0);
    home_vouched(home, now_ms);
}

static void ask_for(node_id_t node, uint64_t lease_ms)
{
    say(node, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms, .version = lease_ms});
    home_vouched(home, now_ms);
}

/* ONE reads a key, its lease expires, and a write completes without its acknowledgement. Returns the lease's number. */
static uint64_t miss_an_invalidation(void)
{
    grant_full_lease();
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_GETS, .txn = 1, .key = SLICE_LIT("k")});
    home_proposed(home, TWO, SLICE_LIT("k"), false);
    home_applied(home, SLICE_LIT("k"), 9);
    home_close(home, 9);
    pass_time(LEASE_MS);
    assert_int_equal(released, 9);
    ask_for(ONE, SHORT_MS);
    assert_int_equal(n_grants, 1);
    return grant.low;
}

static void test_a_lease_resumes_when_the_missed_invalidations_are_acknowledged(void **state)
{
    (void)state;
    uint64_t number = miss_an_invalidation();
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_ACK, .seq = invalidation_seq, .key = SLICE_LIT("k")});
    ask_for(ONE, SHORT_MS);
    assert_int_equal(n_grants, 2);
    assert_int_equal(grant.low, number);
}

static void test_a_lease_gets_a_new_number_when_an_invalidation_was_lost(void **state)
{
    (void)state;
    uint64_t number = miss_an_invalidation();
    now_ms += SHORT_MS / 4;
    ask_for(ONE, SHORT_MS);
    assert_true(grant.low > number);
}

/* The extended lease has expired again when the cacher repeats its request, as it does after a slow round. */
static void test_the_wait_for_a_lost_acknowledgement_ends_after_a_slow_round(void **state)
{
    (void)state;
    uint64_t number = miss_an_invalidation();
    now_ms += SHORT_MS;
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms, .version = SHORT_MS});
    assert_int_equal(n_grants, 2);
    assert_true(grant.low > number);
}

static void test_no_lease_is_longer_than_the_recorded_limit(void **state)
{
    (void)state;
    grant_full_lease();
    holds = 0;
    now_ms += LEASE_MS - SHORT_MS - 1;
    ask_for(ONE, SHORT_MS);
    assert_int_equal(grant.version, SHORT_MS);
    assert_int_equal(holds, 0); /* The full lease still has more time left than a short one. */
    now_ms += 1;
    ask_for(ONE, SHORT_MS);
    assert_true(holds == 1 && hold_lease_ms == SHORT_MS);

    uint32_t grants = n_grants;
    ask_for(ONE, LEASE_MS);
    home_held(home, ONE, SHORT_MS);
    assert_true(holds == 2 && hold_lease_ms == 0);
    assert_int_equal(n_grants, grants);
    home_held(home, ONE, 0);
    assert_int_equal(grant.version, LEASE_MS);

    home_limit_idle_holders(home, SHORT_MS);
    assert_int_equal(holds, 2);
    pass_time(LEASE_MS);
    home_limit_idle_holders(home, SHORT_MS);
    assert_true(holds == 3 && hold_lease_ms == SHORT_MS);

    home_held(home, ONE, SHORT_MS);
    ask_for(ONE, SHORT_MS + 1);
    assert_true(holds == 4 && hold_lease_ms == SHORT_MS + 1); /* The limit rises only as far as necessary. */
}

static void test_a_new_home_waits_for_the_longest_limit_of_the_silent_holders(void **state)
{
    (void)state;
    node_id_t both[] = {ONE, TWO};
    for (node_id_t reports = ONE; reports <= TWO; reports++) {
        home_free(home);
        open_home(both, 2);
        home_held(home, ONE, SHORT_MS);
        say(reports, (struct cache_msg){.kind = CACHE_MSG_REPORT});
        uint64_t silent_ms = reports == ONE ? LEASE_MS : SHORT_MS;
        pass_time(silent_ms);
        assert_false(home_is_active(home));
        pass_time(silent_ms / 16);
        assert_true(home_is_active(home));
    }
}

static void test_a_holder_that_only_renews_does_not_block_a_write(void **state)
{
    (void)state;
    grant_full_lease();
    say(ONE, (struct cache_msg){.kind = CACHE_MSG_GETS, .txn = 1, .key = SLICE_LIT("k")});
    home_proposed(home, TWO, SLICE_LIT("k"), false);
    home_applied(home, SLICE_LIT("k"), 9);
    home_close(home, 9);
    uint64_t began_ms = now_ms;
    while (released == 0 && now_ms < began_ms + 2 * LEASE_MS) {
        ask_for(ONE, 0);
        pass_time(20);
    }
    assert_int_equal(released, 9);
    assert_true(now_ms >= grant.txn + grant.version);
    uint64_t number = grant.low;
    ask_for(ONE, 0);
    assert_true(grant.low > number);
}

static void test_a_silent_holder_is_removed_once_it_has_been_waited_for(void **state)
{
    (void)state;
    home_free(home);
    open_home((node_id_t[]){ONE}, 1);
    pass_time(LEASE_MS);
    home_unreachable(home, ONE);
    assert_int_equal(home_to_forget(home), 0);
    pass_time(LEASE_MS / 16);
    assert_true(home_is_active(home));
    assert_int_equal(home_to_forget(home), ONE);
}

static void test_a_broken_link_ends_no_lease(void **state)
{
    (void)state;
    grant_full_lease();
    pass_time(LEASE_MS - 1);
    home_unreachable(home, ONE);
    assert_int_equal(home_to_forget(home), 0);
    ask_for(ONE, 0);
    assert_int_equal(n_grants, 2);
}

/* A second HOLD could be applied after the first has led to a lower limit, and allow a lease beyond that limit. */
static void test_a_repeated_removal_causes_no_second_hold(void **state)
{
    (void)state;
    grant_full_lease();
    for (int i = 0; i < 2; i++) {
        pass_time(LEASE_MS);
        home_unreachable(home, ONE);
        assert_int_equal(home_to_forget(home), ONE);
    }
    holds = n_grants = 0;
    ask_for(ONE, 0);
    home_unheld(home, ONE);
    home_unheld(home, ONE);
    assert_true(holds == 1 && n_grants == 0);
    home_held(home, ONE, 0);
    assert_int_equal(n_grants, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_lease_resumes_when_the_missed_invalidations_are_acknowledged, begin,
                                        end),
        cmocka_unit_test_setup_teardown(test_a_lease_gets_a_new_number_when_an_invalidation_was_lost, begin, end),
        cmocka_unit_test_setup_teardown(test_the_wait_for_a_lost_acknowledgement_ends_after_a_slow_round, begin, end),
        cmocka_unit_test_setup_teardown(test_no_lease_is_longer_than_the_recorded_limit, begin, end),
        cmocka_unit_test_setup_teardown(test_a_new_home_waits_for_the_longest_limit_of_the_silent_holders, begin, end),
        cmocka_unit_test_setup_teardown(test_a_holder_that_only_renews_does_not_block_a_write, begin, end),
        cmocka_unit_test_setup_teardown(test_a_silent_holder_is_removed_once_it_has_been_waited_for, begin, end),
        cmocka_unit_test_setup_teardown(test_a_broken_link_ends_no_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_a_repeated_removal_causes_no_second_hold, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
