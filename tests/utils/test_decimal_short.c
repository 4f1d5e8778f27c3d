/* Tests the format in which scores are printed. The expected texts are replies of Redis 7.4. */
#include "test.h"

#include "utils/text/decimal.h"
#include "utils/hash.h"

#include <math.h>
#include <string.h>

static void test_texts_are_those_of_redis(void **state)
{
    (void)state;
    static const struct {
        double value;
        const char *text;
    } cases[] = {
        {0, "0"},
        {-0.0, "-0"},
        {-INFINITY, "-inf"},
        {0.1, "0.1"},
        {0.30000000000000004, "0.30000000000000004"},
        {-2.5, "-2.5"},
        {1e18, "1000000000000000000"},
        {0x1p62, "4611686018427387904"},
        {0x1p63, "9223372036854776000"},
        {1e19, "1e+19"},
        {0.000001, "0.000001"},
        {1e-7, "1e-7"},
        {1700000000.123456, "1700000000.123456"},
        {1700000000.1234567, "1.7000000001234567e+9"},
        {4.076068744046777e+63, "4.0760687440467774e+63"}, /* Grisu2 misses the shortest form of this one. */
        {5e-324, "5e-324"},
        {1.7976931348623157e308, "1.7976931348623157e+308"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char text[DECIMAL_SHORT_BYTES + 1];
        text[decimal_print_short(text, cases[i].value)] = '\0';
        assert_string_equal(text, cases[i].text);
    }
}

static void test_every_exponent_is_read_back_exactly(void **state)
{
    (void)state;
    for (uint64_t exponent = 0; exponent < 2047; exponent++) {
        for (uint64_t i = 0; i < 20; i++) {
            uint64_t bits = exponent << 52 | (i == 0 ? 0 : hash_u64(exponent * 20 + i) >> 12);
            char text[DECIMAL_SHORT_BYTES + 1];
            double value, read;
            memcpy(&value, &bits, sizeof value);
            size_t length = decimal_print_short(text, value);
            text[length] = '\0';
            assert_int_equal(decimal_parse(text, &read), length);
            assert_memory_equal(&read, &value, sizeof value);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_texts_are_those_of_redis),
        cmocka_unit_test(test_every_exponent_is_read_back_exactly),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
