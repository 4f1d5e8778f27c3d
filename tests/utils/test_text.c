/* Tests text utilities: decoding UTF-8 and UTF-16 files that arrive in pieces of any size, detecting invisible
 * characters, and parsing numbers with units. */
#include "test.h"

#include "utils/text/text.h"
#include "utils/settings/units.h"

static void assert_reads(slice_t saved, const char *want)
{
    for (size_t piece = 1; piece <= saved.len + 1; piece++) {
        struct text_input t = {0};
        struct buf out = {0};
        size_t at = 0;
        for (; at + piece < saved.len; at += piece) {
            text_read(&t, slice_of(saved.ptr + at, piece), false, &out);
        }
        text_read(&t, slice_of(saved.ptr + at, saved.len - at), false, &out);
        text_read(&t, SLICE_NONE, true, &out);
        buf_put_u8(&out, 0);
        assert_string_equal((const char *)out.ptr, want);
        buf_fini(&out);
    }
}

static void files_come_in_three_forms(void **state)
{
    (void)state;
    assert_reads(SLICE_LIT("a\r\nb"), "a\r\nb");
    assert_reads(SLICE_LIT(""), "");
    assert_reads(SLICE_LIT("\xef\xbb\xbf"), "");
    assert_reads(SLICE_LIT("\xef\xbb\xbf\xef\xbb\xbf"
                           "a"),
                 "\xef\xbb\xbf"
                 "a");
    assert_reads(SLICE_LIT("\xef\xbb"), "\xef\xbb");
    assert_reads(SLICE_LIT("\xef\xbb"
                           "ab"),
                 "\xef\xbb"
                 "ab");
    assert_reads(SLICE_LIT("\xff"), "\xff");
    assert_reads(SLICE_LIT("\xff\xfe"
                           "a\0\xe9\0\x2d\x4e\x3d\xd8\x00\xde"),
                 "a\xc3\xa9\xe4\xb8\xad\xf0\x9f\x98\x80");
    assert_reads(SLICE_LIT("\xfe\xff\0a\0\xe9\x4e\x2d\xd8\x3d\xde\x00"), "a\xc3\xa9\xe4\xb8\xad\xf0\x9f\x98\x80");
    assert_reads(SLICE_LIT("\xfe\xff\xd8\x3d\0a\xde\x00\xd8\x3d"), "\xef\xbf\xbd"
                                                                   "a\xef\xbf\xbd\xef\xbf\xbd");
    assert_reads(SLICE_LIT("\xff\xfe"
                           "a\0b"),
                 "a\xef\xbf\xbd");
}

static void every_character_is_written_and_read(void **state)
{
    (void)state;
    struct buf b = {0};
    for (uint32_t code = 0; code <= 0x10ffff; code++) {
        uint32_t back = 0;
        buf_clear(&b);
        utf8_put(&b, code);
        bool surrogate = code >= 0xd800 && code <= 0xdfff;
        assert_int_equal(utf8_at(buf_slice(&b), 0, &back), surrogate ? 0 : b.len);
        assert_true(surrogate || back == code);
    }
    buf_fini(&b);
}

static void some_characters_are_not_seen(void **state)
{
    (void)state;
    static const uint32_t hidden[] = {0,      0x1b,   0x7f,   0x9b,   0xad,   0x61c,  0x200b, 0x200d,
                                      0x200f, 0x2028, 0x202e, 0x2066, 0x2069, 0x3164, 0xfeff, 0xe0041};
    static const uint32_t seen[] = {' ', 'a', '~', 0xa0, 0xe9, 0x300, 0x627, 0x4e2d, 0xfe0f, 0xfffd, 0x1f600, 0x10ffff};
    for (size_t i = 0; i < sizeof hidden / sizeof *hidden; i++) {
        assert_true(text_is_hidden(hidden[i]));
    }
    for (size_t i = 0; i < sizeof seen / sizeof *seen; i++) {
        assert_false(text_is_hidden(seen[i]));
    }
    struct buf b = {0};
    text_put_json_escape(&b, 0x202e);
    text_put_json_escape(&b, 0xe0041);
    assert_true(slice_eq(buf_slice(&b), SLICE_LIT("\\u202e\\udb40\\udc41")));
    buf_fini(&b);
}

static void numbers_have_units(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t ms;
    } times[] = {{"0", 0},
                 {"90", 90},
                 {"90ms", 90},
                 {"30S", 30000},
                 {"5m", 300000},
                 {"2H", 7200000},
                 {"1d", 86400000},
                 {"1w", 604800000},
                 {"2 weeks", 1209600000},
                 {"0.5W", 302400000},
                 {"18446744073709551615", UINT64_MAX}};
    static const char *const none[] = {
        "", "s", "-1", "+1", "1  s", "1.5x", "1y", "1e3", "18446744073709551616", "18446744073709551615s", " 1"};
    uint64_t v;
    for (size_t i = 0; i < sizeof times / sizeof *times; i++) {
        assert_true(units_ms(slice_str(times[i].text), &v) && v == times[i].ms);
    }
    for (size_t i = 0; i < sizeof none / sizeof *none; i++) {
        assert_false(units_ms(slice_str(none[i]), &v));
        assert_false(units_bytes(slice_str(none[i]), &v));
    }
    assert_true(units_bytes(SLICE_LIT("8GB"), &v) && v == 8ull << 30);
    assert_true(units_bytes(SLICE_LIT("64k"), &v) && v == 64 << 10);
}

static void the_edit_distance_ignores_case_and_dashes(void **state)
{
    (void)state;
    assert_int_equal(text_distance(SLICE_LIT("kitten"), SLICE_LIT("sitting")), 3);
    assert_int_equal(text_distance(SLICE_LIT("resp-port"), SLICE_LIT("RESP_PORT")), 0);
    assert_int_equal(text_distance(SLICE_LIT("MAX_AEG"), SLICE_LIT("max-age")), 2);
    assert_int_equal(text_distance(SLICE_NONE, SLICE_LIT("json")), 4);
    assert_int_equal(text_distance(SLICE_LIT("json"), SLICE_NONE), 4);
}

/* Each character is tried in a block, at a place that changes from one to the next. */
static void json_escapes_exactly_the_hidden_characters(void **state)
{
    (void)state;
    static const char padding[] = "0123456789012345678901234567890123456789";
    struct buf text = {0}, got = {0}, want = {0};
    for (uint32_t code = 0x80; code <= 0x10ffff; code = code == 0xd7ff ? 0xe000 : code + 1) {
        text.len = got.len = want.len = 0;
        buf_append(&text, padding, code % 19);
        buf_append(&want, padding, code % 19);
        utf8_put(&text, code);
        (text_is_hidden(code) ? text_put_json_escape : utf8_put)(&want, code);
        buf_append_str(&text, padding);
        buf_append_str(&want, padding);
        text_put_json(&got, buf_slice(&text));
        assert_true(slice_eq(buf_slice(&got), buf_slice(&want)) && utf8_text_length(buf_slice(&text)) == text.len);
    }
    buf_fini(&text);
    buf_fini(&got);
    buf_fini(&want);
}

/* Four bytes from the edges of UTF-8's ranges are tried at the start, across the end of a block, and at the end. */
static void text_ends_at_its_first_invalid_byte(void **state)
{
    (void)state;
    static const uint8_t edges[] = {0,    'x',  0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf,
                                    0xc1, 0xc2, 0xe0, 0xe1, 0xed, 0xf0, 0xf4, 0xf5};
    static const size_t places[] = {0, 2, 8, 16, 17, 18, 31};
    uint8_t text[35];
    for (uint32_t choice = 0; choice < 1 << 16; choice++) {
        for (size_t p = 0; p < sizeof places / sizeof *places; p++) {
            memset(text, 'x', sizeof text);
            for (size_t k = 0; k < 4; k++) {
                text[places[p] + k] = edges[choice >> 4 * k & 15];
            }
            slice_t s = slice_of(text, sizeof text);
            size_t want = places[p], n;
            for (uint32_t code; want < s.len && (n = utf8_at(s, want, &code)) > 0 && code != 0;) {
                want += n;
            }
            assert_int_equal(utf8_text_length(s), want);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_come_in_three_forms),
        cmocka_unit_test(every_character_is_written_and_read),
        cmocka_unit_test(some_characters_are_not_seen),
        cmocka_unit_test(json_escapes_exactly_the_hidden_characters),
        cmocka_unit_test(text_ends_at_its_first_invalid_byte),
        cmocka_unit_test(numbers_have_units),
        cmocka_unit_test(the_edit_distance_ignores_case_and_dashes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
