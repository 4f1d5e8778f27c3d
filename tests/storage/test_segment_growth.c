/* Tests that a log segment that outgrew its normal size, while the upkeep thread was busy, is truncated when it is
 * recycled as the spare segment. */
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

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_spare_is_no_longer_than_a_segment)};
    return cmocka_run_group_tests_name("segment_growth", tests, NULL, NULL);
}
