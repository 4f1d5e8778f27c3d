/* Tests the prefixes that put a name into a numbered database: adding, recognising and removing them. */
#include "test.h"

#include "utils/database.h"

static void test_every_database_has_a_prefix(void **state)
{
    (void)state;
    for (uint32_t database = 0; database < DATABASES; database++) {
        uint8_t stored[DATABASE_PREFIX_MAX + 4];
        size_t n = database_prefix(database, stored);
        assert_true(n <= DATABASE_PREFIX_MAX && (n > 0) == (database > 0));
        memcpy(stored + n, "{a}x", 4);
        assert_int_equal(database_of(slice_of(stored, n + 4)), database);
        assert_int_equal(database_of(slice_of(stored, n)), database); /* The key is empty. */
        assert_true(slice_eq(database_name(slice_of(stored, n + 4)), slice_str("{a}x")));
    }
}

static void test_other_names_are_database_0s(void **state)
{
    (void)state;
    static const char *const names[] = {"",         "{",        "x",       "{db#}x",  "{db#0}x", "{db#01}x",
                                        "{db#16}x", "{db#99}x", "{db#1",   "{db#1x}", "{db#10",  "{db#100}",
                                        "{DB#1}x",  "{db#1 }",  "x{db#1}", "{db1}x"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        assert_int_equal(database_of(slice_str(names[i])), 0);
        assert_true(slice_eq(database_name(slice_str(names[i])), slice_str(names[i])));
    }
}

static void test_only_one_prefix_is_removed(void **state)
{
    (void)state;
    assert_int_equal(database_of(slice_str("{db#2}{db#1}x")), 2);
    assert_true(slice_eq(database_name(slice_str("{db#2}{db#1}x")), slice_str("{db#1}x")));
}

static void test_numbers(void **state)
{
    (void)state;
    static const char *const wrong[] = {"", "16", "-1", "01", "00", "1x", " 1", "100", "18446744073709551617"};
    uint32_t database;
    assert_true(database_number(slice_str("0"), &database) && database == 0);
    assert_true(database_number(slice_str("15"), &database) && database == 15);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_false(database_number(slice_str(wrong[i]), &database));
    }
}

static void test_texts(void **state)
{
    (void)state;
    struct buf out = {0};
    database_put_text(&out, 1, slice_str("a waits {db#1}x held by b, b waits {db#1}y and {db#2}z"));
    assert_true(slice_eq(buf_slice(&out), slice_str("a waits x held by b, b waits y and database 2's z")));
    buf_clear(&out);
    database_put_text(&out, 1, slice_str("no '{db#1}{db#2}x' and '{db#1}{db#1}{a}', {db#16} {db#"));
    assert_true(slice_eq(buf_slice(&out), slice_str("no '{db#2}x' and '{db#1}{a}', {db#16} {db#")));
    buf_clear(&out);
    database_put_text(&out, 0, slice_str("{db#1}x"));
    assert_true(slice_eq(buf_slice(&out), slice_str("{db#1}x")));
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_database_has_a_prefix),
        cmocka_unit_test(test_other_names_are_database_0s),
        cmocka_unit_test(test_only_one_prefix_is_removed),
        cmocka_unit_test(test_numbers),
        cmocka_unit_test(test_texts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
