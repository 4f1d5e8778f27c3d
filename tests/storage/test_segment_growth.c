/* Tests that a log that has grown beyond its usual size, while the upkeep thread was busy or a snapshot was late, does
 * not keep the disk full. */
#include "fixture.h"

#include <string.h>

static void append_large(struct store *s, uint64_t *last, uint64_t segments, uint32_t least)
{
    static uint8_t payload[32 * 1024];
    for (uint32_t i = 0; i < least || segments_of(s) < segments; i++) {
        struct buf run = {0}, records = {0};
        buf_put_u64(&run, 1);
        buf_put_u8(&run, ENTRY_NORMAL);
        buf_put_bytes(&run, slice_of(payload, sizeof payload));
        log_put_entries(&records, 0, ++*last, 1, buf_slice(&run));
        append_sync(s, &records);
        buf_fini(&run);
        buf_fini(&records);
    }
}

static void test_a_spare_is_no_longer_than_a_segment(void **state)
{
    (void)state;
    struct files_mem *m = files_mem_new();
    struct store *s = fixture_open(m, NULL);
    uint64_t last = 0;
    append_large(s, &last, 0, 200);
    assert_int_equal(segments_of(s), 1);
    assert_int_equal(store_prepare(s, NULL), STORE_OK);
    append_large(s, &last, 2, 0);
    assert_int_equal(store_prepare(s, NULL), STORE_OK);
    assert_int_equal(snapshot_make(s, 0, last, 1), STORE_OK);
    const uint64_t limit[GROUPS] = {last, UINT64_MAX, UINT64_MAX};
    assert_int_equal(store_trim(s, limit), STORE_OK);
    assert_int_equal(segments_of(s), 1);
    assert_in_range(files_mem_size(m, "spare.tmp"), 1, SEGMENT);
    store_close(s);
    files_mem_free(m);
}

static bool is_low_with(struct store *s, struct files_mem *m, uint64_t free_bytes)
{
    bool low = false;
    files_mem_quota(m, disk_used(m) + free_bytes);
    assert_int_equal(store_prepare(s, &low), STORE_OK);
    return low;
}

/* Checks that the disk becomes low below `mark` free bytes, and stays so until it has one segment more. */
static void check_low_mark(uint64_t segments, uint64_t mark)
{
    struct files_mem *m = files_mem_new();
    struct store *s = fixture_open(m, NULL);
    uint64_t last = 0;
    assert_int_equal(store_prepare(s, NULL), STORE_OK);
    for (uint64_t n = 2; n <= segments; n++) {
        append_large(s, &last, n, 0);
        assert_int_equal(store_prepare(s, NULL), STORE_OK);
    }
    assert_false(is_low_with(s, m, mark));
    assert_true(is_low_with(s, m, mark - 1));
    assert_true(is_low_with(s, m, mark + SEGMENT - 1));
    assert_false(is_low_with(s, m, mark + SEGMENT));
    store_close(s);
    files_mem_free(m);
}

static void test_a_borrowed_segment_counts_as_free_in_both_directions(void **state)
{
    (void)state;
    check_low_mark(2, UINT64_C(2) * SEGMENT);
    check_low_mark(3, SEGMENT);
}

/* A full database leaves a small disk less than three free segments, so the disk would otherwise stay low. */
static void test_a_spare_is_the_segment_that_ends_the_low_state(void **state)
{
    (void)state;
    struct files_mem *m = files_mem_new();
    struct store *s = fixture_open(m, NULL);
    uint64_t last = 0;
    assert_int_equal(store_prepare(s, NULL), STORE_OK);
    append_large(s, &last, 2, 0);
    assert_int_equal(store_prepare(s, NULL), STORE_OK);
    assert_int_equal(snapshot_make(s, 0, last, 1), STORE_OK);
    assert_int_equal(store_trim(s, (const uint64_t[GROUPS]){last, UINT64_MAX, UINT64_MAX}), STORE_OK);
    uint64_t mark = s->table->snapshot_bytes(s, 0) + UINT64_C(2) * SEGMENT;
    assert_true(is_low_with(s, m, mark - 1));
    assert_true(is_low_with(s, m, mark));
    assert_false(is_low_with(s, m, mark + SEGMENT / 16));
    store_close(s);
    files_mem_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_spare_is_no_longer_than_a_segment),
                                       cmocka_unit_test(test_a_spare_is_the_segment_that_ends_the_low_state),
                                       cmocka_unit_test(test_a_borrowed_segment_counts_as_free_in_both_directions)};
    return cmocka_run_group_tests_name("segment_growth", tests, NULL, NULL);
}
