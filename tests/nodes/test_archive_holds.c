/* Tests that the holds of archives are bounded in number, time and bytes, and that they outlast a restart. */
#include "nodes/base_node/recovery/archive_holds.h"
#include "nodes/base_node/snapshots/snapshot_policy.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { MIB = 1024 * 1024 };
static const struct snapshot_disk ROOMY = {.log_min = 64 * MIB, .free_bytes = UINT64_MAX};

static bool renew(struct archive_holds *h, uint64_t id, uint64_t index, uint64_t now_ms)
{
    return archive_holds_renew(h, id, (uint64_t[]){index, 2 * index}, 2, now_ms);
}

static void test_holds_are_limited_in_number_and_time(void **state)
{
    (void)state;
    struct archive_holds h = {0};
    for (uint64_t id = 1; id <= ARCHIVE_HOLDS_MAX; id++) {
        assert_true(renew(&h, id, 10 * id, id));
    }
    assert_false(renew(&h, 99, 1, 5));
    assert_false(archive_holds_expire(&h, &ROOMY, ARCHIVE_HOLD_MS));
    assert_int_equal(archive_holds_floor(&h, 1), 20);
    assert_true(archive_holds_expire(&h, &ROOMY, ARCHIVE_HOLD_MS + 1));
    assert_true(renew(&h, 2, 25, ARCHIVE_HOLD_MS + 1)); /* It must keep its slot, although an earlier one is free. */
    assert_int_equal(archive_holds_floor(&h, 0), 25);
    assert_true(archive_holds_expire(&h, &ROOMY, 3 * ARCHIVE_HOLD_MS));
    assert_false(archive_holds_any(&h));
}

/* Each entry has 1 MiB, and the log is trimmed to the floor. */
static void test_a_stuck_archive_gives_way_to_followers_and_other_archives(void **state)
{
    (void)state;
    for (uint64_t size_mib = 500; size_mib < 100000; size_mib *= 10) {
        struct archive_holds h = {0};
        struct snapshot_disk disk = ROOMY;
        uint64_t index = 0;
        do {
            index++;
            assert_true(renew(&h, 1, index, index * 100) && renew(&h, 2, 0, index * 100));
            disk.log = index * MIB;
            disk.free_bytes = size_mib * MIB - disk.log;
            assert_true(snapshot_log_may_grow(&disk));
        } while (!archive_holds_expire(&h, &disk, index * 100));
        assert_true(index > 100);
        assert_false(archive_holds_expire(&h, &disk, index * 100 + 100));
        assert_int_equal(archive_holds_floor(&h, 0), index);
        disk.low = true;
        assert_true(archive_holds_expire(&h, &disk, index * 100 + 100));
        assert_false(archive_holds_any(&h));
    }
}

static void test_a_restarted_node_keeps_its_log_for_a_while(void **state)
{
    (void)state;
    struct archive_holds h = {.restarted = true};
    assert_false(archive_holds_expire(&h, &ROOMY, 0));
    struct archive_holds forgotten = h;
    assert_true(archive_holds_expire(&forgotten, &ROOMY, ARCHIVE_HOLD_MS));
    assert_false(archive_holds_any(&forgotten));
    assert_true(renew(&h, 1, 7, 1));
    assert_false(archive_holds_expire(&h, &ROOMY, ARCHIVE_RESTART_GRACE_MS));
    assert_int_equal(archive_holds_floor(&h, 0), 0);
    assert_true(archive_holds_expire(&h, &ROOMY, ARCHIVE_RESTART_GRACE_MS + 1));
    assert_int_equal(archive_holds_floor(&h, 0), 7);
    archive_holds_clear(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_holds_are_limited_in_number_and_time),
        cmocka_unit_test(test_a_stuck_archive_gives_way_to_followers_and_other_archives),
        cmocka_unit_test(test_a_restarted_node_keeps_its_log_for_a_while),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
