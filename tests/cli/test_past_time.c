/* Tests the times that --until accepts and refuses. */
#include "cli/backup/past_time.h"
#include "io/offline/instant.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static const uint64_t NOW_MS = UINT64_C(1795446000000); /* 2026-11-23T15:00:00Z */

static bool parse(const char *text, uint64_t *ms)
{
    return past_time_parse_ago(text, NOW_MS, ms) || past_time_parse_date(text, NOW_MS, ms) == NULL;
}

static void test_usual_times_are_accepted(void **state)
{
    static const char *const CASES[][2] = {
        {"2026-11-23T14:05:30.627Z", "2026-11-23T14:05:30.627Z"},
        {"2026-11-23T14:05:30,123456789+05:30", "2026-11-23T08:35:30.123Z"},
        {"2026-11-23 14:05 -0800", "2026-11-23T22:05:00.000Z"},
        {"2026-11-23 14:05:30 UTC", "2026-11-23T14:05:30.000Z"},
        {"2026-11-23 14:05:30", "2026-11-23T13:05:30.000Z"},
        {"2026-07-01 14:05:30", "2026-07-01T12:05:30.000Z"},
        {"2026-10-25 02:30 CEST", "2026-10-25T00:30:00.000Z"},
        {"2026-11-23", "2026-11-22T23:00:00.000Z"},
        {"20261123T140530Z", "2026-11-23T14:05:30.000Z"},
        {"Sun Nov 23 14:05:30 CET 2025", "2025-11-23T13:05:30.000Z"},
        {"Sun Nov 23 14:05:30 2025", "2025-11-23T13:05:30.000Z"},
        {"Mon Nov 23 02:05:30 PM UTC 2026", "2026-11-23T14:05:30.000Z"},
        {"Mon, 23 Nov 2026 14:05:30 GMT", "2026-11-23T14:05:30.000Z"},
        {"Nov 22 14:05:30", "2026-11-22T13:05:30.000Z"},
        {"14:05", "2026-11-23T13:05:00.000Z"},
        {"@1795442730.5", "2026-11-23T14:05:30.500Z"},
        {"10 minutes ago", "2026-11-23T14:50:00.000Z"},
        {"1h30m", "2026-11-23T13:30:00.000Z"},
        {"-90s", "2026-11-23T14:58:30.000Z"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        uint64_t ms = 0;
        assert_string_equal(parse(CASES[i][0], &ms) ? instant_text(ms).text : CASES[i][0], CASES[i][1]);
        assert_true(ms > 0);
    }
}

static void test_impossible_and_ambiguous_times_are_refused(void **state)
{
    static const char *const CASES[] = {"",
                                        "10",
                                        "ago",
                                        "10 ago",
                                        "99999d",
                                        "25:00",
                                        "2026-02-30 10:00",
                                        "2026-02-30T10:00Z",
                                        "2026-03-29 02:30",
                                        "2026-10-25 02:30",
                                        "2026-11-23 14:05 PST",
                                        "2026-11-23 14",
                                        "2026-11-23 14:05 UTC+2",
                                        "2026-11-23 14:05 UTC 2025",
                                        "1970-01-01T00:00Z",
                                        "2026-11-23 14:05.30"};
    (void)state;
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        uint64_t ms;
        if (parse(CASES[i], &ms)) {
            fail_msg("'%s' was accepted", CASES[i]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_usual_times_are_accepted),
                                       cmocka_unit_test(test_impossible_and_ambiguous_times_are_refused)};
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
