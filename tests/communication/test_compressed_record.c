/* Tests that a compressed record returns its content, and that damaged ones are refused within the limit. */
#include "communication/compressed_record.h"
#include "utils/crc32c.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { SIZE = 5000 };

static struct buf packed_letters(void)
{
    struct buf record = {0};
    memset(buf_reserve(&record, SIZE), 'L', SIZE);
    record.len = SIZE;
    compressed_record_pack(&record);
    assert_int_equal(record.ptr[0], COMPRESSED_RECORD);
    return record;
}

static void test_only_the_expected_type_and_size_are_unpacked(void **state)
{
    (void)state;
    struct buf record = packed_letters();
    assert_false(compressed_record_unpack(&record, 'L', SIZE - 1));
    assert_false(compressed_record_unpack(&record, 'D', SIZE));
    assert_true(compressed_record_unpack(&record, 'L', SIZE));
    assert_int_equal(record.len, SIZE);
    record.len = 3;
    compressed_record_pack(&record);
    assert_true(slice_eq(buf_slice(&record), SLICE_LIT("LLL")));
    buf_fini(&record);
}

static void test_damage_is_bounded_even_with_a_correct_checksum(void **state)
{
    (void)state;
    struct buf whole = packed_letters(), record = {0};
    for (size_t bit = 8; bit < 8 * whole.len; bit++) {
        buf_append_slice(&record, buf_slice(&whole));
        record.ptr[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_false(compressed_record_unpack(&record, 'L', SIZE));
        le32_put(record.ptr + record.len - 4, crc32c(0, record.ptr, record.len - 4));
        bool ok = compressed_record_unpack(&record, 'L', SIZE);
        assert_int_equal(record.len, ok ? SIZE : whole.len);
        buf_fini(&record);
    }
    buf_fini(&whole);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_the_expected_type_and_size_are_unpacked),
        cmocka_unit_test(test_damage_is_bounded_even_with_a_correct_checksum),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
