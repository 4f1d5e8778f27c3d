/* Tests percent-decoding, and the one parser behind REDIS_URL, --nodes, import and export. */
#include "utils/text/url.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void assert_part(slice_t part, const char *expected)
{
    assert_true(expected == NULL ? part.ptr == NULL : part.ptr != NULL && slice_eq(part, slice_str(expected)));
}

static void escapes_are_decoded_once(void **state)
{
    (void)state;
    static const struct {
        const char *text, *decoded;
        bool plus_is_space, valid;
    } cases[] = {
        {"a%2Cb%2c", "a,b,", false, true}, {"%2541", "%41", false, true}, {"a+b", "a+b", false, true},
        {"a+%2B", "a +", true, true},      {"50%", "50%", false, false},  {"%4", "%4", false, false},
        {"%zz%41", "%zzA", false, false},  {"%%41", "%A", false, false},  {"%C3%A9", "\xc3\xa9", false, true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf out = {0};
        assert_int_equal(percent_decode(slice_str(cases[i].text), cases[i].plus_is_space, &out), cases[i].valid);
        assert_part(buf_slice(&out), cases[i].decoded);
        buf_fini(&out);
    }
}

static void a_url_is_split_into_its_parts(void **state)
{
    (void)state;
    static const struct {
        const char *text, *user, *password, *host, *database;
        enum url_scheme scheme;
        uint16_t port;
    } cases[] = {
        {"n1", NULL, NULL, "n1", NULL, URL_NO_SCHEME, 0},
        {"fe80::1%eth0", NULL, NULL, "fe80::1%eth0", NULL, URL_NO_SCHEME, 0},
        {"::1:7001", NULL, NULL, "::1", NULL, URL_NO_SCHEME, 7001},
        {"redis://n1:/", NULL, NULL, "n1", "", URL_REDIS, 0},
        {"redis://word@[::1]", "word", NULL, "::1", NULL, URL_REDIS, 0},
        {"REDISS://ann:@[::1]:65535/3", "ann", "", "::1", "3", URL_REDISS, 65535},
        {"redis://:p@s:s/w?d%40@n1:1/12", "", "p@s:s/w?d%40", "n1", "12", URL_REDIS, 1},
        {"unix://ann:secret@/run/a:b.sock", "ann", "secret", "/run/a:b.sock", NULL, URL_UNIX, 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct url url;
        assert_true(url_split(slice_str(cases[i].text), &url));
        assert_int_equal(url.scheme, cases[i].scheme);
        assert_int_equal(url.port, cases[i].port);
        assert_part(url.user, cases[i].user);
        assert_part(url.password, cases[i].password);
        assert_part(url.host, cases[i].host);
        assert_part(url.database, cases[i].database);
    }
}

static void a_malformed_address_is_refused(void **state)
{
    (void)state;
    const char *texts[] = {
        "",      ":1",        "[]",       "[::1",    "[::1]x80",  "n1:",       "n1:0",       "n1:65537",      "n1:+1",
        "n1:1x", "http://n1", "redis://", "unix://", "redis:///", "redis://:", "redis://a@", "redis://n1?a=b"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (url_split(slice_str(texts[i]), &(struct url){0})) {
            fail_msg("%s was accepted", texts[i]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(escapes_are_decoded_once),
        cmocka_unit_test(a_url_is_split_into_its_parts),
        cmocka_unit_test(a_malformed_address_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
