/* Tests how a home lends leases and copies to gateways, message by message (docs/internals/gateway-copies.md). */
#include "nodes/cache_node/coherence/lending.h"
#include "nodes/cache_node/machine/directory_cost.h"

#include "../utils/test.h"

enum { LEASE_MS = 2000, EPOCH = 3, MEMBER = 1, MEMBER_SLOTS = 64, GATEWAY = 1000, OTHER = 1001, KEY_BYTES = 5 };
enum { ROUNDING_MS = 2 };

static struct home *home;
static struct lending_terms terms;
static struct cache_item stored;                /* All keys have this value and version. */
static uint64_t stored_version, awaited_expiry; /* The second is the result of io.expiry_awaits. */
static struct cache_msg last[CACHE_MSG_MAX];    /* The last message of each kind. Its slices are not valid. */
static uint64_t sent[CACHE_MSG_MAX];
static uint64_t now_ms, last_index, released, holds;
static uint32_t owned_on_release; /* If this is not 0, a release ends the member's write of that key. */

/* The result is valid until the next call. */
static slice_t key(uint32_t number)
{
    static char text[16];
    snprintf(text, sizeof text, "%0*u", KEY_BYTES, number);
    return slice_str(text);
}

static void on_send(void *arg, node_id_t to, const struct cache_msg *m)
{
    (void)arg, (void)to;
    last[m->kind] = *m;
    sent[m->kind]++;
}

static void on_lookup(void *arg, slice_t name, struct cache_item *item, uint64_t *version)
{
    (void)arg, (void)name;
    *item = stored;
    *version = stored_version;
}

static bool on_hold(void *arg, node_id_t node, uint32_t lease_ms)
{
    (void)arg, (void)node, (void)lease_ms;
    holds++;
    return true;
}

static void on_vouch(void *arg)
{
    (void)arg;
}

static void on_release(void *arg, uint64_t ticket)
{
    (void)arg;
    uint64_t seq;
    released = ticket;
    if (owned_on_release != 0) {
        home_owned(home, 0, key(owned_on_release), ticket, &seq);
    }
}

static uint64_t on_expiry_awaits(void *arg, slice_t name)
{
    (void)arg, (void)name;
    return awaited_expiry;
}

static struct home_stats stats(void)
{
    struct home_stats s;
    home_stats(home, &s);
    return s;
}

/* Like a node, this runs the timers only when the home asks for that. */
static void pass_time(uint64_t ms)
{
    now_ms += ms;
    home_clock(home, now_ms);
    if (home_deadline(home) <= now_ms) {
        home_timers(home);
    }
}

static bool say(node_id_t gateway, struct cache_msg m)
{
    m.epoch = m.epoch != 0 ? m.epoch : EPOCH;
    return home_on_gateway(home, gateway, &m, &terms);
}

/* Returns how long the home will honour the lease that it has granted, or 0. The grant itself names a little less. */
static uint64_t ask_for_lease(node_id_t gateway)
{
    last[CACHE_MSG_GRANT] = (struct cache_msg){0};
    assert_true(say(gateway, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms, .version = LEASE_MS}));
    uint64_t named_ms = last[CACHE_MSG_GRANT].version;
    return named_ms != 0 ? named_ms + ROUNDING_MS : 0;
}

/* Returns the number of the lease, which must be granted. */
static uint64_t renew(node_id_t gateway)
{
    assert_int_not_equal(ask_for_lease(gateway), 0);
    return last[CACHE_MSG_GRANT].low;
}

static enum cache_grant fetch(node_id_t gateway, slice_t name)
{
    last[CACHE_MSG_DATA] = (struct cache_msg){0};
    assert_true(say(gateway, (struct cache_msg){.kind = CACHE_MSG_GETS, .key = name}));
    return last[CACHE_MSG_DATA].grant;
}

static void borrow(node_id_t gateway, uint32_t number)
{
    assert_int_equal(fetch(gateway, key(number)), CACHE_GRANT_S);
}

static void acknowledge(node_id_t gateway, uint32_t number, uint64_t seq)
{
    assert_true(say(gateway, (struct cache_msg){.kind = CACHE_MSG_ACK, .key = key(number), .seq = seq}));
}

static void close_entry(void)
{
    home_entry_applied(home, last_index);
    home_close(home, last_index);
}

/* Proposes and applies a write, and returns the seq of the last invalidation. */
static uint64_t write_key(uint32_t number)
{
    home_declared(home, key(number), ++last_index);
    home_applied(home, key(number), last_index);
    close_entry();
    return last[CACHE_MSG_INV].seq;
}

static void flush(void)
{
    home_applied_all(home, 1, ++last_index);
    close_entry();
}

static bool is_settled(void)
{
    return released == last_index && home_settled_index(home) == UINT64_MAX;
}

static void member_says(node_id_t member, struct cache_msg m)
{
    m.epoch = EPOCH;
    assert_true(home_on(home, member, &m));
}

static void grant_member_lease(node_id_t member)
{
    uint64_t grants = sent[CACHE_MSG_GRANT];
    member_says(member, (struct cache_msg){.kind = CACHE_MSG_LEASE, .txn = now_ms});
    member_says(member, (struct cache_msg){.kind = CACHE_MSG_REPORT});
    home_held(home, member, 0);
    home_vouched(home, now_ms);
    assert_int_equal(sent[CACHE_MSG_GRANT], grants + 1);
}

/* GATEWAY has just renewed its lease, and all keys are old enough to be lent. */
static int begin(void **state)
{
    (void)state;
    struct home_options options = {.epoch = EPOCH, .lease_ms = LEASE_MS, .gateway_slots = GATEWAY_SLOTS};
    struct home_io io = {.send = on_send,
                         .lookup = on_lookup,
                         .hold = on_hold,
                         .vouch = on_vouch,
                         .release = on_release,
                         .expiry_awaits = on_expiry_awaits};
    now_ms = 1000;
    released = last_index = stored_version = 7;
    holds = awaited_expiry = owned_on_release = 0;
    stored = (struct cache_item){.exists = true, .value = SLICE_LIT("v")};
    terms = (struct lending_terms){.databases = 1, .until_ms = UINT64_MAX, .has_room = true};
    memset(sent, 0, sizeof sent);
    home = home_new(&options, &io, now_ms, NULL, 0);
    home_entry_applied(home, last_index);
    renew(GATEWAY);
    pass_time(GATEWAY_QUIET_MS);
    renew(GATEWAY);
    return 0;
}

static int end(void **state)
{
    (void)state;
    home_free(home);
    return 0;
}

/* --- GC1 */

static void test_a_lease_ends_with_that_of_the_node(void **state)
{
    (void)state;
    assert_int_equal(ask_for_lease(OTHER), GATEWAY_LEASE_MS);
    pass_time(GATEWAY_LEASE_MS);
    terms.until_ms = now_ms + 50;
    assert_int_equal(ask_for_lease(GATEWAY), 50);
    assert_int_equal(home_lent_leases(home, now_ms + 49), 1);
    assert_int_equal(home_lent_leases(home, now_ms + 50), 0);
    pass_time(50);
    assert_int_equal(ask_for_lease(GATEWAY), 0);
    assert_int_equal(holds, 0);
}

static void test_no_lease_is_lent_while_suspended_or_turned_off(void **state)
{
    (void)state;
    home_suspend_leases(home, true);
    assert_int_equal(ask_for_lease(GATEWAY), 0);
    home_suspend_leases(home, false);
    terms.databases = 0;
    assert_int_equal(ask_for_lease(GATEWAY), 0);
}

static void take_lease(void *arg, node_id_t gateway, uint64_t epoch, uint64_t until_ms)
{
    assert_int_equal(gateway, OTHER);
    assert_int_equal(epoch, EPOCH);
    assert_int_equal(until_ms, now_ms + GATEWAY_LEASE_MS);
    *(uint32_t *)arg += 1;
}

static void test_an_ending_home_hands_over_its_valid_leases_once(void **state)
{
    (void)state;
    uint32_t taken = 0;
    pass_time(GATEWAY_LEASE_MS);
    renew(OTHER);
    home_end_lending(home, take_lease, &taken);
    home_end_lending(home, take_lease, &taken);
    assert_int_equal(taken, 1);
    assert_int_equal(ask_for_lease(OTHER), 0);
}

/* --- GC2 */

static void test_a_write_waits_for_each_gateway(void **state)
{
    (void)state;
    renew(OTHER);
    borrow(GATEWAY, 1);
    borrow(OTHER, 1);
    uint64_t seq = write_key(1);
    assert_int_equal(sent[CACHE_MSG_INV], 2);
    acknowledge(GATEWAY, 1, seq);
    acknowledge(GATEWAY, 1, seq);
    acknowledge(OTHER, 1, seq - 1);
    say(OTHER, (struct cache_msg){.kind = CACHE_MSG_ACK, .epoch = EPOCH - 1, .key = key(1), .seq = seq});
    assert_false(is_settled());
    acknowledge(OTHER, 1, seq);
    assert_true(is_settled());
    assert_true(home_quiet(home));
    assert_int_equal(stats().gateway_waits, 0);
}

static void test_a_write_waits_for_members_and_gateways_in_either_order(void **state)
{
    (void)state;
    grant_member_lease(MEMBER);
    for (uint32_t member_turn = 0; member_turn < 2; member_turn++) {
        member_says(MEMBER, (struct cache_msg){.kind = CACHE_MSG_GETS, .key = key(1)});
        borrow(GATEWAY, 1);
        uint64_t seq = write_key(1);
        for (uint32_t turn = 0; turn < 2; turn++) {
            assert_false(is_settled());
            if (turn == member_turn) {
                member_says(MEMBER, (struct cache_msg){.kind = CACHE_MSG_ACK, .key = key(1), .seq = seq - 1});
            } else {
                acknowledge(GATEWAY, 1, seq);
            }
        }
        assert_true(is_settled());
    }
}

static void test_a_copy_that_was_lent_after_the_proposal_is_recalled(void **state)
{
    (void)state;
    home_declared(home, key(1), ++last_index);
    borrow(GATEWAY, 1);
    home_applied(home, key(1), last_index);
    close_entry();
    assert_false(is_settled());
    acknowledge(GATEWAY, 1, last[CACHE_MSG_INV].seq);
    assert_true(is_settled());
}

/* The gateway begins to renew, in every millisecond, at each possible time after the write. */
static void test_a_gateway_that_only_renews_delays_a_write_briefly(void **state)
{
    (void)state;
    for (uint64_t silent_ms = 0; silent_ms <= GATEWAY_LEASE_MS; silent_ms++) {
        uint64_t number = renew(GATEWAY), began_ms = now_ms, lease_end_ms = now_ms + GATEWAY_LEASE_MS;
        borrow(GATEWAY, 1);
        write_key(1);
        while (!is_settled()) {
            assert_true(now_ms < began_ms + GATEWAY_WAIT_MS);
            uint64_t length_ms = now_ms >= began_ms + silent_ms ? ask_for_lease(GATEWAY) : 0;
            lease_end_ms = length_ms != 0 ? now_ms + length_ms : lease_end_ms;
            pass_time(1);
        }
        assert_int_equal(now_ms, lease_end_ms);
        assert_int_equal(stats().gateway_waits, silent_ms + 1);
        pass_time(GATEWAY_BAR_MS - 1);
        assert_int_equal(ask_for_lease(GATEWAY), 0);
        pass_time(1);
        assert_true(renew(GATEWAY) > number);
    }
}

static void test_only_an_old_debt_prevents_a_renewal(void **state)
{
    (void)state;
    borrow(GATEWAY, 1);
    borrow(GATEWAY, 2);
    uint64_t first = write_key(1), number = renew(GATEWAY), second = write_key(2);
    assert_int_equal(ask_for_lease(GATEWAY), 0);
    acknowledge(GATEWAY, 1, first);
    assert_int_equal(renew(GATEWAY), number);
    assert_int_equal(ask_for_lease(GATEWAY), 0);
    acknowledge(GATEWAY, 2, second);
    assert_int_equal(renew(GATEWAY), number);
}

static void test_an_expired_lease_resumes_unless_it_missed_a_write(void **state)
{
    (void)state;
    uint64_t number = renew(GATEWAY);
    borrow(GATEWAY, 1);
    pass_time(GATEWAY_LEASE_MS);
    write_key(2);
    assert_int_equal(renew(GATEWAY), number);
    pass_time(GATEWAY_LEASE_MS);
    write_key(1);
    assert_true(is_settled());
    assert_int_equal(sent[CACHE_MSG_INV], 0);
    assert_true(renew(GATEWAY) > number);
}

static void test_only_the_expired_gateway_is_written_off(void **state)
{
    (void)state;
    borrow(GATEWAY, 1);
    pass_time(10);
    uint64_t number = renew(OTHER);
    borrow(OTHER, 1);
    uint64_t seq = write_key(1);
    pass_time(GATEWAY_LEASE_MS - 10);
    assert_false(is_settled());
    acknowledge(GATEWAY, 1, seq);
    assert_false(is_settled());
    acknowledge(OTHER, 1, seq);
    assert_true(is_settled());
    assert_true(home_quiet(home));
    assert_int_equal(renew(OTHER), number);
}

static void test_a_release_may_end_the_last_use_of_its_key(void **state)
{
    (void)state;
    borrow(GATEWAY, 1);
    owned_on_release = 1;
    home_proposed(home, 0, key(1), false);
    home_applied(home, key(1), ++last_index);
    close_entry();
    pass_time(GATEWAY_LEASE_MS);
    assert_true(is_settled());
    assert_int_equal(stats().bytes, 0);
}

/* --- GC3 and GC4 */

static void test_other_messages_are_refused(void **state)
{
    (void)state;
    for (uint8_t kind = 1; kind < CACHE_MSG_MAX; kind++) {
        bool is_allowed =
            kind == CACHE_MSG_LEASE || kind == CACHE_MSG_GETS || kind == CACHE_MSG_ACK || kind == CACHE_MSG_REPORT;
        assert_int_equal(say(OTHER, (struct cache_msg){.kind = kind, .key = key(1)}), is_allowed);
    }
    assert_false(say(GATEWAY, (struct cache_msg){.kind = CACHE_MSG_ACK, .dirty = true, .key = key(1)}));
}

static void assert_no_value(node_id_t gateway)
{
    assert_int_equal(fetch(gateway, key(1)), CACHE_GRANT_NONE);
    assert_false(last[CACHE_MSG_DATA].item.exists);
    assert_int_equal(stats().keys, 0);
}

static void test_a_request_that_cannot_be_served_is_answered_at_once(void **state)
{
    (void)state;
    assert_no_value(OTHER);
    terms.databases = 2;
    assert_no_value(GATEWAY);
    terms = (struct lending_terms){.databases = 1};
    assert_no_value(GATEWAY);
    terms.has_room = true;
    awaited_expiry = last_index + 1;
    assert_no_value(GATEWAY);
    awaited_expiry = 0;
    stored.large = true;
    assert_no_value(GATEWAY);
    stored = (struct cache_item){.other = true};
    assert_no_value(GATEWAY);
    stored = (struct cache_item){.exists = true};
    say(GATEWAY, (struct cache_msg){.kind = CACHE_MSG_GETS, .epoch = EPOCH - 1, .key = key(1)});
    assert_int_equal(last[CACHE_MSG_DATA].grant, CACHE_GRANT_NONE);
    pass_time(GATEWAY_LEASE_MS);
    assert_no_value(GATEWAY);
}

/* --- GC5 */

static void fill_slots(void)
{
    for (uint32_t i = 0; i < GATEWAY_SLOTS; i++) {
        renew(GATEWAY + i);
    }
}

static void test_a_slot_is_reused_only_after_its_lease(void **state)
{
    (void)state;
    const node_id_t extra = GATEWAY + GATEWAY_SLOTS;
    uint64_t number = renew(GATEWAY);
    borrow(GATEWAY, 1);
    pass_time(1);
    for (uint32_t i = 1; i < GATEWAY_SLOTS; i++) {
        renew(GATEWAY + i);
    }
    pass_time(GATEWAY_LEASE_MS - 2);
    assert_int_equal(ask_for_lease(extra), 0);
    assert_int_equal(home_lent_leases(home, now_ms), GATEWAY_SLOTS);
    pass_time(1);
    renew(extra);
    assert_int_equal(fetch(GATEWAY, key(1)), CACHE_GRANT_NONE);
    assert_int_equal(ask_for_lease(GATEWAY), 0);
    pass_time(1);
    assert_true(renew(GATEWAY) > number);
}

static void test_gateways_leave_the_slots_of_members_free(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 3 * GATEWAY_SLOTS; i++) {
        pass_time(i % GATEWAY_SLOTS == 0 ? GATEWAY_LEASE_MS : 0);
        renew(OTHER + i);
    }
    assert_int_equal(home_lent_leases(home, now_ms), GATEWAY_SLOTS);
    assert_int_equal(holds, 0);
    for (node_id_t member = 1; member <= MEMBER_SLOTS; member++) {
        grant_member_lease(member);
    }
}

static void test_a_loan_is_counted_once_until_it_ends(void **state)
{
    (void)state;
    fill_slots();
    for (uint32_t i = 0; i < GATEWAY_SLOTS; i++) {
        borrow(GATEWAY + i, 1);
    }
    uint64_t seq = write_key(1);
    for (uint32_t i = 0; i < GATEWAY_SLOTS; i++) {
        assert_int_equal(stats().bytes, DIRECTORY_ENTRY_BYTES + KEY_BYTES + DIRECTORY_LOAN_BYTES);
        acknowledge(GATEWAY + i, 1, seq);
    }
    assert_true(is_settled());
    assert_int_equal(stats().bytes, 0);
}

static void test_a_full_directory_recalls_loans(void **state)
{
    (void)state;
    const uint64_t limit = UINT64_C(10) * (DIRECTORY_ENTRY_BYTES + KEY_BYTES + DIRECTORY_LOAN_BYTES);
    home_set_limits(home, 0, limit);
    for (uint32_t i = 0; i < 10; i++) {
        borrow(GATEWAY, i);
    }
    assert_int_equal(sent[CACHE_MSG_INV], 0);
    borrow(GATEWAY, 10);
    assert_int_not_equal(sent[CACHE_MSG_INV], 0);
    pass_time(GATEWAY_LEASE_MS);
    assert_in_range(stats().bytes, 1, limit);
    home_set_limits(home, 0, 1); /* Loans without a lease end at once, and their keys are freed. */
    home_set_limits(home, 0, 1);
    assert_int_equal(stats().bytes, 0);
}

static void test_a_loan_of_a_known_key_also_makes_room(void **state)
{
    (void)state;
    grant_member_lease(MEMBER);
    member_says(MEMBER, (struct cache_msg){.kind = CACHE_MSG_GETS, .key = key(1)});
    member_says(MEMBER, (struct cache_msg){.kind = CACHE_MSG_GETS, .key = key(2)});
    home_set_limits(home, 0, stats().bytes);
    borrow(GATEWAY, 2);
    assert_int_equal(sent[CACHE_MSG_INV], 1);
}

enum { SHARED_KEYS = 2 * GATEWAY_INVALIDATIONS_MAX / GATEWAY_SLOTS };

static void lend_to_all(void)
{
    fill_slots();
    for (uint32_t i = 0; i < SHARED_KEYS * GATEWAY_SLOTS; i++) {
        borrow(GATEWAY + i % GATEWAY_SLOTS, i / GATEWAY_SLOTS);
    }
}

static void test_a_flush_sends_a_bounded_number_of_invalidations(void **state)
{
    (void)state;
    lend_to_all();
    uint64_t number = renew(GATEWAY);
    flush();
    assert_int_equal(sent[CACHE_MSG_INV], GATEWAY_INVALIDATIONS_MAX);
    pass_time(GATEWAY_LEASE_MS - 1);
    assert_false(is_settled());
    pass_time(1);
    assert_true(is_settled());
    assert_true(home_quiet(home));
    assert_int_equal(stats().bytes, 0);
    pass_time(GATEWAY_BAR_MS);
    assert_true(renew(GATEWAY) > number);
    borrow(GATEWAY, 1);
    write_key(1);
    assert_int_equal(sent[CACHE_MSG_INV], GATEWAY_INVALIDATIONS_MAX + 1);
}

static void test_the_recall_before_a_flush_counts_every_copy(void **state)
{
    (void)state;
    lend_to_all();
    assert_false(home_prepare_flush(home, 1, SHARED_KEYS / 2, LEASE_MS));
    pass_time(1);
    pass_time(1);
    assert_int_equal(sent[CACHE_MSG_INV], GATEWAY_SLOTS);
}

/* --- GC6 */

static void test_a_stopping_gateway_returns_its_lease(void **state)
{
    (void)state;
    borrow(GATEWAY, 1);
    borrow(GATEWAY, 2);
    write_key(1);
    say(GATEWAY, (struct cache_msg){.kind = CACHE_MSG_REPORT});
    assert_false(is_settled());
    say(GATEWAY, (struct cache_msg){.kind = CACHE_MSG_REPORT, .version = CACHE_REPORT_LAST});
    assert_true(is_settled());
    assert_int_equal(home_lent_leases(home, now_ms), 0);
    write_key(2);
    assert_true(is_settled());
    assert_int_equal(stats().gateway_waits, 0);
}

static void test_a_key_is_lent_only_after_a_quiet_second(void **state)
{
    (void)state;
    write_key(1);
    stored_version = last_index;
    uint64_t written_ms = now_ms;
    while (fetch(GATEWAY, key(1)) == CACHE_GRANT_ONCE) {
        assert_int_equal(stats().keys, 0);
        assert_true(now_ms < written_ms + GATEWAY_QUIET_MS * 3 / 2);
        pass_time(GATEWAY_LEASE_MS / 4);
        renew(GATEWAY);
    }
    assert_int_equal(last[CACHE_MSG_DATA].grant, CACHE_GRANT_S);
    assert_true(now_ms >= written_ms + GATEWAY_QUIET_MS);
}

static void test_a_key_is_not_lent_during_its_write(void **state)
{
    (void)state;
    borrow(GATEWAY, 1);
    home_declared(home, key(1), ++last_index);
    assert_int_equal(fetch(GATEWAY, key(1)), CACHE_GRANT_ONCE);
    acknowledge(GATEWAY, 1, last[CACHE_MSG_INV].seq);
    assert_int_equal(fetch(GATEWAY, key(1)), CACHE_GRANT_ONCE);
    home_applied(home, key(1), last_index);
    close_entry();
    assert_true(is_settled());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_lease_ends_with_that_of_the_node, begin, end),
        cmocka_unit_test_setup_teardown(test_no_lease_is_lent_while_suspended_or_turned_off, begin, end),
        cmocka_unit_test_setup_teardown(test_an_ending_home_hands_over_its_valid_leases_once, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_waits_for_each_gateway, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_waits_for_members_and_gateways_in_either_order, begin, end),
        cmocka_unit_test_setup_teardown(test_a_copy_that_was_lent_after_the_proposal_is_recalled, begin, end),
        cmocka_unit_test_setup_teardown(test_a_gateway_that_only_renews_delays_a_write_briefly, begin, end),
        cmocka_unit_test_setup_teardown(test_only_an_old_debt_prevents_a_renewal, begin, end),
        cmocka_unit_test_setup_teardown(test_an_expired_lease_resumes_unless_it_missed_a_write, begin, end),
        cmocka_unit_test_setup_teardown(test_only_the_expired_gateway_is_written_off, begin, end),
        cmocka_unit_test_setup_teardown(test_a_release_may_end_the_last_use_of_its_key, begin, end),
        cmocka_unit_test_setup_teardown(test_other_messages_are_refused, begin, end),
        cmocka_unit_test_setup_teardown(test_a_request_that_cannot_be_served_is_answered_at_once, begin, end),
        cmocka_unit_test_setup_teardown(test_a_slot_is_reused_only_after_its_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_gateways_leave_the_slots_of_members_free, begin, end),
        cmocka_unit_test_setup_teardown(test_a_loan_is_counted_once_until_it_ends, begin, end),
        cmocka_unit_test_setup_teardown(test_a_full_directory_recalls_loans, begin, end),
        cmocka_unit_test_setup_teardown(test_a_loan_of_a_known_key_also_makes_room, begin, end),
        cmocka_unit_test_setup_teardown(test_a_flush_sends_a_bounded_number_of_invalidations, begin, end),
        cmocka_unit_test_setup_teardown(test_the_recall_before_a_flush_counts_every_copy, begin, end),
        cmocka_unit_test_setup_teardown(test_a_stopping_gateway_returns_its_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_a_key_is_lent_only_after_a_quiet_second, begin, end),
        cmocka_unit_test_setup_teardown(test_a_key_is_not_lent_during_its_write, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
