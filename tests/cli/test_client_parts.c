/* Tests what the command line shares with libsynaxis: URLs, long replies, time zones and writes that are not resent. */
#include "cli/cli.h"
#include "client/node_url.h"
#include "client/reply_scan.h"
#include "client/time_zone.h"
#include "fake_server.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

static void a_login_and_a_database_apply_to_all_nodes(void **state)
{
    (void)state;
    const char *urls[] = {"redis://ann:a%2Cb@%@n1,[::1]:7/3",
                          "rediss://ann:a%2cb%40%25@n1/3,rediss://ann:a%2cb@%@[::1]:7/3"};
    for (size_t i = 0; i < sizeof urls / sizeof *urls; i++) {
        struct endpoint e[ENDPOINTS_MAX];
        struct url_login login = {0};
        char why[300];
        assert_int_equal(node_url_parse(urls[i], 1, e, &login, why, sizeof why), 2);
        assert_string_equal(login.user, "ann");
        assert_string_equal(login.password, "a,b@%");
        assert_string_equal(e[0].host, "n1");
        assert_string_equal(e[1].host, "::1");
        assert_true(e[0].database == 3 && e[1].database == 3 && e[1].port == 7);
        url_login_fini(&login);
    }
}

static void a_wrong_url_is_refused_without_showing_its_password(void **state)
{
    (void)state;
    const char *urls[] = {"redis://:secret@",        "redis://:secret",
                          "redis://:secret,x@n1",    "http://:secret@n1",
                          "redis://:secret%00@n1",   "redis://:secret@n1,",
                          "redis://:secret@n1,n2/x", "redis://:secret@n1,redis://:other@n2"};
    for (size_t i = 0; i < sizeof urls / sizeof *urls; i++) {
        struct endpoint e[ENDPOINTS_MAX];
        struct url_login login = {0};
        char why[300];
        assert_int_equal(node_url_parse(urls[i], 1, e, &login, why, sizeof why), 0);
        assert_null(strstr(why, "secret"));
        url_login_fini(&login);
    }
}

static void only_a_url_of_a_tcp_server_has_a_login_or_a_database(void **state)
{
    (void)state;
    const char *lists[] = {"n1/3", "n1,n2/3", "redis://n1,n2/3,n3", "redis://n1/16", "ann:secret@n1", "unix:///run/r"};
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        struct endpoint e[ENDPOINTS_MAX];
        struct url_login login = {0};
        char why[300];
        assert_int_equal(node_url_parse(lists[i], 1, e, &login, why, sizeof why), 0);
        url_login_fini(&login);
    }
}

static void a_scan_agrees_with_the_parser_after_every_byte(void **state)
{
    (void)state;
    const char *replies[] = {"*3\r\n%1\r\n+a\r\n*0\r\n$2\r\n\r\n\r\n*-1\r\n:1\r\n", "*2\r\n:1\r\n?", "*1\r\n$1\r\nabc"};
    for (size_t i = 0; i < sizeof replies / sizeof *replies; i++) {
        struct reply_scan scan = {0};
        for (size_t len = 1; len <= strlen(replies[i]); len++) {
            slice_t in = slice_of(replies[i], len);
            assert_int_equal(reply_scan_size(&scan, in), resp_reply_size(in));
        }
    }
}

static void a_scan_does_not_reread_an_incomplete_reply(void **state)
{
    (void)state;
    struct reply_scan scan = {0};
    assert_int_equal(reply_scan_size(&scan, SLICE_LIT("*3\r\n")), 0);
    assert_int_equal(reply_scan_size(&scan, SLICE_LIT("*3\r\n:1\r\n")), 0);
    assert_int_equal(reply_scan_size(&scan, SLICE_LIT("xxxxxxxx:2\r\n")), 0);
}

static long long libc_offset_ms(long long at_ms)
{
    struct tm local;
    return localtime_r(&(time_t){at_ms / 1000}, &local)->tm_gmtoff * 1000LL;
}

static void compare_with_libc(const char *zone, long long around_ms)
{
    const long long day_ms = 86400000;
    struct buf json = {0};
    setenv("TZ", "UTC0", 1);
    assert_true(time_zone_put_offsets(&json, zone, around_ms));
    assert_string_equal(getenv("TZ"), "UTC0");
    buf_put_u8(&json, 0);
    setenv("TZ", zone, 1);
    tzset();
    long long from_ms = around_ms - 400 * day_ms;
    for (char *p = (char *)json.ptr; *p != ']';) {
        long long offset_ms = strtoll(p + 1, &p, 10);
        long long until_ms = *p == ',' ? strtoll(p + 1, &p, 10) : around_ms + 400 * day_ms;
        for (; from_ms < until_ms; from_ms += 10 * day_ms) {
            assert_int_equal(offset_ms, libc_offset_ms(from_ms));
        }
        assert_int_equal(offset_ms, libc_offset_ms(until_ms - 1));
        from_ms = until_ms;
    }
    buf_fini(&json);
}

static void offsets_are_those_of_the_c_library(void **state)
{
    (void)state;
    const char *zones[] = {"UTC",
                           "Europe/Berlin",
                           "Europe/Dublin",
                           "America/New_York",
                           "America/Nuuk",
                           "America/Santiago",
                           "Asia/Kathmandu",
                           "Asia/Jerusalem",
                           "Australia/Lord_Howe",
                           "Africa/Casablanca"};
    assert_false(time_zone_exists("Europe"));
    if (access("/usr/share/zoneinfo/Europe/Berlin", R_OK) != 0) {
        skip();
    }
    /* The files' tables end by 2037, and their rules apply from then on. */
    for (size_t i = 0; i < sizeof zones / sizeof *zones; i++) {
        for (long long year = 2025; year < 2050; year += 2) {
            compare_with_libc(zones[i], (year - 1970) * 31556952000);
        }
    }
}

static enum fake_verdict lose_reply(void *arg, uint32_t argc, const slice_t *argv, struct buf *out)
{
    (void)arg;
    (void)argc;
    (void)argv;
    (void)out;
    return FAKE_CLOSE;
}

static void a_write_without_an_id_is_not_resent(void **state)
{
    (void)state;
    const char *commands[] = {"cache set k v", "cache del k", "queue delete t --yes", "queue cancel t t:0:0"};
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        char line[100];
        snprintf(line, sizeof line, "%s --timeout 10m", commands[i]);
        struct fake_server *server = fake_server_start(lose_reply, NULL);
        struct fake_output o = fake_run((uint16_t[]){fake_server_port(server), 0}, line);
        assert_int_equal(o.code, CLI_NO_QUORUM);
        assert_non_null(strstr(o.err, "may have been done"));
        assert_int_equal(fake_server_commands(server), 1);
        fake_output_free(&o);
        fake_server_stop(server);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_login_and_a_database_apply_to_all_nodes),
        cmocka_unit_test(a_wrong_url_is_refused_without_showing_its_password),
        cmocka_unit_test(only_a_url_of_a_tcp_server_has_a_login_or_a_database),
        cmocka_unit_test(a_scan_agrees_with_the_parser_after_every_byte),
        cmocka_unit_test(a_scan_does_not_reread_an_incomplete_reply),
        cmocka_unit_test(offsets_are_those_of_the_c_library),
        cmocka_unit_test(a_write_without_an_id_is_not_resent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
