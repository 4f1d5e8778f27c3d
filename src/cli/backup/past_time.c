/* Implements past_time.h. */
#include "cli/backup/past_time.h"

#include "utils/settings/units.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#define DIGITS "0123456789"

static const char MALFORMED[] = "write a time such as '2026-11-23 14:05:30', 2026-11-23T14:05:30+01:00 or '10m ago'";

static const char *skip_spaces(const char *text)
{
    return text + strspn(text, " ");
}

bool past_time_parse_ago(const char *text, uint64_t now_ms, uint64_t *wall_ms)
{
    text += *text == '-';
    do {
        const char *unit = skip_spaces(text + strspn(text, DIGITS ".")), *end = unit + strcspn(unit, DIGITS " ");
        uint64_t ms;
        if (end == unit || !units_ms(slice_of(text, (size_t)(end - text)), &ms) || ms >= now_ms) {
            return false;
        }
        now_ms -= ms;
        text = skip_spaces(end);
    } while (*text != '\0' && strcasecmp(text, "ago") != 0);
    *wall_ms = now_ms;
    return true;
}

/* Advances *text and updates *tm only if the format matches. */
static bool take(const char **text, const char *format, struct tm *tm)
{
    struct tm parsed = *tm;
    const char *rest = strptime(*text, format, &parsed);
    if (rest != NULL) {
        *text = rest;
        *tm = parsed;
    }
    return rest != NULL;
}

static uint64_t take_fraction_ms(const char **text)
{
    uint64_t ms = 0;
    if (**text == '.' || **text == ',') {
        for (uint64_t scale = 100; isdigit((unsigned char)*++*text); scale /= 10) {
            ms += scale * (uint64_t)(**text - '0');
        }
    }
    return ms;
}

static bool take_date_and_time(const char **text, struct tm *tm)
{
    static const char *const FORMATS[] = {"%FT%R",           "%F %R",          "%Y/%m/%d %R", "%a %F %R",
                                          "%a, %d %b %Y %R", "%a %d %b %Y %R", "%d %b %Y %R", "%a %b %d %R",
                                          "%b %d %R",        "%Y%m%dT%H%M%S",  "%F",          "%R"};
    for (size_t i = 0; i < sizeof FORMATS / sizeof *FORMATS; i++) {
        if (take(text, FORMATS[i], tm)) {
            return true;
        }
    }
    return false;
}

/* The C library turns February 30, or a time that the clocks skip, into another one. */
static bool is_unchanged(const struct tm *a, const struct tm *b)
{
    return a->tm_mday == b->tm_mday && a->tm_hour == b->tm_hour && a->tm_min == b->tm_min;
}

/* `zone` is empty, or the local zone's abbreviation, which decides between summer and winter time. */
static const char *local_seconds(const struct tm *tm, slice_t zone, time_t *seconds)
{
    for (int summer = 0; summer <= 1; summer++) {
        struct tm local = *tm;
        local.tm_isdst = summer;
        time_t at = mktime(&local);
        if (at > 0 && is_unchanged(tm, &local) && (zone.len == 0 || slice_eq(zone, slice_str(local.tm_zone)))) {
            if (*seconds != 0 && *seconds != at) {
                return "the clocks showed that time twice: add an offset such as +02:00";
            }
            *seconds = at;
        }
    }
    return *seconds != 0 ? NULL
                         : "this machine's time zone has no such time: check it, or use an offset such as +02:00";
}

const char *past_time_parse_date(const char *text, uint64_t now_ms, uint64_t *wall_ms)
{
    const char *number = text + (*text == '@'), *rest = number + strspn(number, DIGITS);
    uint64_t unix_s;
    if (rest - number == 10 && units_digits(slice_str(number), &unix_s, &(slice_t){0})) {
        *wall_ms = unix_s * 1000 + take_fraction_ms(&rest);
        return *rest == '\0' && unix_s > 0 ? NULL : MALFORMED;
    }
    struct tm tm;
    tzset();
    localtime_r(&(time_t){(time_t)(now_ms / 1000)}, &tm);
    tm = (struct tm){.tm_year = tm.tm_year, .tm_mon = tm.tm_mon, .tm_mday = tm.tm_mday};
    bool may_end_with_year = isalpha((unsigned char)*text);
    if (!take_date_and_time(&text, &tm)) {
        return MALFORMED;
    }
    uint64_t fraction_ms = take(&text, ":%S", &tm) ? take_fraction_ms(&text) : 0;
    text = skip_spaces(text);
    bool is_pm = toupper((unsigned char)*text) == 'P';
    if (tm.tm_hour <= 12 && take(&text, "%p ", &tm)) {
        tm.tm_hour = tm.tm_hour % 12 + (is_pm ? 12 : 0);
    }
    bool has_offset = take(&text, "%z", &tm) || take(&text, "UTC", &tm) || take(&text, "GMT", &tm);
    slice_t zone = slice_of(text, has_offset ? 0 : strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"));
    text += zone.len;
    if (may_end_with_year) {
        take(&text, " %Y", &tm); /* date(1) prints the year last. */
    }
    if (*skip_spaces(text) != '\0') {
        return MALFORMED;
    }
    struct tm utc = tm;
    time_t seconds = has_offset ? timegm(&utc) - tm.tm_gmtoff : 0;
    const char *why = has_offset ? NULL : local_seconds(&tm, zone, &seconds);
    *wall_ms = (uint64_t)seconds * 1000 + fraction_ms;
    return why != NULL || (seconds > 0 && is_unchanged(&tm, &utc)) ? why : "there is no such date";
}
