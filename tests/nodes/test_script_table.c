/* Tests a group's table of scripts: eviction, the price of compiling, and snapshots that are taken while it changes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "nodes/replicated/machine/script_table.h"
#include "nodes/state_machine/snapshot_records.h"

static struct snap_writer writer;
static struct script_table table;

static int set_up(void **state)
{
    (void)state;
    script_table_init(&table, &writer, 1);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    snap_abort(&writer);
    script_table_fini(&table);
    return 0;
}

static slice_t text_of(uint32_t number, size_t bytes)
{
    static char text[SCRIPT_TEXT_BYTES];
    snprintf(text, sizeof text, "%010u", number);
    return slice_of(text, bytes);
}

static struct stored_script *use(uint32_t number, size_t bytes, enum script_class class)
{
    struct stored_script *s = script_table_add(&table, text_of(number, bytes));
    script_table_use(&table, s, class);
    script_table_trim(&table, &LIMITS_OF_VERSION_8);
    return s;
}

static bool has(uint32_t number, size_t bytes)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    script_sha(text_of(number, bytes), sha);
    return script_table_find(&table, slice_str(sha)) != NULL;
}

static void test_each_class_evicts_its_least_recently_used(void **state)
{
    (void)state;
    enum { BYTES = SCRIPT_TEXT_BYTES, EVALUATED_FIT = 64, LOADED_FIT = 256 };
    use(0, BYTES, SCRIPTS_LOADED);
    for (uint32_t i = 1; i <= EVALUATED_FIT; i++) {
        use(i, BYTES, SCRIPTS_EVALUATED);
    }
    use(1, BYTES, SCRIPTS_EVALUATED);
    use(100, BYTES, SCRIPTS_EVALUATED);
    assert_true(has(0, BYTES) && has(1, BYTES) && !has(2, BYTES) && has(3, BYTES));
    for (uint32_t i = 0; i < LOADED_FIT; i++) {
        assert_true(has(0, BYTES));
        use(1000 + i, BYTES, SCRIPTS_LOADED);
    }
    assert_true(!has(0, BYTES) && has(1000, BYTES) && has(3, BYTES));
}

static void test_a_script_pays_again_after_many_others(void **state)
{
    (void)state;
    struct stored_script *s = use(0, 1000, SCRIPTS_LOADED), *tiny = use(0, 10, SCRIPTS_LOADED);
    assert_true(script_table_pays_compiling(&table, tiny));
    assert_false(script_table_pays_compiling(&table, tiny));
    assert_true(script_table_pays_compiling(&table, s));
    for (uint32_t i = 1; i <= 26; i++) {
        assert_false(script_table_pays_compiling(&table, s));
        assert_true(script_table_pays_compiling(&table, use(i, SCRIPT_TEXT_BYTES, SCRIPTS_LOADED)));
    }
    assert_true(script_table_pays_compiling(&table, s));
}

static bool restore_record(void *copy, uint8_t kind, slice_t body)
{
    return script_table_restore(copy, kind, body);
}

static void test_a_snapshot_shows_the_table_as_it_began(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 20; i++) {
        script_table_pays_compiling(&table, use(i, 300, i % 2));
    }
    uint64_t hash = script_table_hash(&table), digest = table.digest;
    struct buf out = {0};
    snap_begin(&writer);
    script_table_write_head(&table);
    for (uint32_t class = SCRIPTS_LOADED, step = 0; class < SCRIPTS_INVALID; step++) {
        class += script_table_write(&table, class, 500);
        snap_drain(&writer, 500, &out);
        script_table_pays_compiling(&table, use(step * 7 % 30, 300, SCRIPTS_LOADED));
        if (step == 8) {
            script_table_clear(&table);
        }
    }
    snap_end(&writer);
    assert_true(snap_drain(&writer, SIZE_MAX, &out));

    struct snap_writer idle = {0};
    struct script_table copy;
    struct record_reader in = {0};
    script_table_init(&copy, &idle, 1);
    assert_true(record_reader_feed(&in, buf_slice(&out), restore_record, &copy) && record_reader_done(&in));
    assert_int_equal(script_table_hash(&copy), hash);
    assert_int_equal(copy.digest, digest);
    assert_int_not_equal(table.digest, digest);
    script_table_fini(&copy);
    record_reader_fini(&in);
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_each_class_evicts_its_least_recently_used, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_script_pays_again_after_many_others, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_snapshot_shows_the_table_as_it_began, set_up, tear_down)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
