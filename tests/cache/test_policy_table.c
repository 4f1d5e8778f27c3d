/* Tests how the policy table encodes the settings gateway-copies-db0 and so on. */
#include "nodes/replicated/machine/policy_table.h"

#include "../utils/test.h"

/* Applies a change that holds only `limits`. */
static bool apply(struct policy_table *t, slice_t limits)
{
    struct buf change = {0};
    for (size_t i = 0; i < 2 * sizeof(struct policy_choices); i++) {
        buf_put_u8(&change, POLICY_UNCHANGED);
    }
    buf_put_u32(&change, 0);
    buf_append_slice(&change, limits);
    struct reader r = reader_of(buf_slice(&change));
    bool is_valid = policy_table_read_changes(&r, t);
    buf_fini(&change);
    return is_valid;
}

static bool change_copies(struct policy_table *t, uint32_t choices)
{
    struct buf limits = {0};
    policy_table_put_limits(&limits, &(struct policy_changes){.gateway_copies = choices});
    bool is_valid = apply(t, buf_slice(&limits));
    buf_fini(&limits);
    return is_valid;
}

/* Returns the size of the encoded table, after checking that it decodes to the same. */
static size_t round_trip(const struct policy_table *t)
{
    struct buf encoded = {0};
    struct policy_table copy = {.gateway_copies = UINT32_MAX};
    policy_table_encode(t, &encoded);
    assert_true(policy_table_decode(buf_slice(&encoded), &copy));
    assert_int_equal(copy.gateway_copies, t->gateway_copies);
    assert_int_equal(policy_table_hash(&copy), policy_table_hash(t));
    size_t bytes = encoded.len;
    buf_fini(&encoded);
    return bytes;
}

static void test_a_table_without_the_setting_keeps_its_released_size(void **state)
{
    (void)state;
    struct policy_table t = {.version = 1};
    assert_int_equal(round_trip(&t), sizeof t.version + POLICY_CHANGES_BYTES);
    t.max_memory = 1 << 20;
    assert_int_equal(round_trip(&t), sizeof t.version + POLICY_CHANGES_BYTES + sizeof t.max_memory);
}

static void test_a_change_touches_only_its_databases(void **state)
{
    (void)state;
    struct policy_table t = {.version = 1, .max_memory = 1 << 20};
    assert_true(change_copies(&t, gateway_copies_choice(0, true) | gateway_copies_choice(15, true)));
    assert_true(change_copies(&t, gateway_copies_choice(0, false) | gateway_copies_choice(1, true)));
    assert_true(change_copies(&t, 0));
    assert_int_equal(gateway_copies_databases(t.gateway_copies), 1 << 1 | 1 << 15);
    assert_int_equal(t.max_memory, 1 << 20);
    round_trip(&t);
}

/* A restarted leader relies on this, because leases may outlast the setting. */
static void test_the_table_remembers_that_copies_were_on(void **state)
{
    (void)state;
    struct policy_table t = {.version = 1}, never_on = t;
    assert_true(change_copies(&t, gateway_copies_choice(3, true)));
    assert_true(change_copies(&t, gateway_copies_choice(3, false)));
    assert_int_equal(gateway_copies_databases(t.gateway_copies), 0);
    assert_int_not_equal(t.gateway_copies, 0);
    assert_int_not_equal(policy_table_hash(&t), policy_table_hash(&never_on));
    round_trip(&t);
}

static void test_a_change_that_names_no_database_is_malformed(void **state)
{
    (void)state;
    struct policy_table t = {.version = 1};
    assert_false(change_copies(&t, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_table_without_the_setting_keeps_its_released_size),
        cmocka_unit_test(test_a_change_touches_only_its_databases),
        cmocka_unit_test(test_the_table_remembers_that_copies_were_on),
        cmocka_unit_test(test_a_change_that_names_no_database_is_malformed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
