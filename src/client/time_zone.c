/* Reads TZif files (RFC 8536). The C library can do that only through TZ, which belongs to the application. */
#include "client/time_zone.h"

#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { HOUR_S = 3600, DAY_S = 86400, WINDOW_S = 400 * DAY_S, FILE_BYTES_MAX = 65536, TYPE_BYTES = 6, NUMBER_MAX = 999 };

/* A yearly change of the offset: on a weekday in a week of a month (M), or on a day of the year (J or none). */
struct change {
    char form;
    int month, week, day, local_s;
};

struct zone {
    slice_t times, type_indexes, types; /* the table of transitions */
    /* The rule of the file's footer, which applies after the last transition. */
    bool has_rule, has_daylight;
    int standard_s, daylight_s;
    struct change start, end;
};

static uint64_t big_endian(slice_t bytes)
{
    uint64_t value = 0;
    for (size_t i = 0; i < bytes.len; i++) {
        value = value << 8 | bytes.ptr[i];
    }
    return value;
}

/* Reads a header and its data block. */
static bool read_block(struct reader *r, size_t time_bytes, struct zone *z)
{
    enum { UT_FLAGS, STANDARD_FLAGS, LEAPS, TIMES, TYPES, CHARACTERS, COUNTS };
    size_t n[COUNTS];
    bool valid = slice_eq(reader_take(r, 4), SLICE_LIT("TZif"));
    reader_take(r, 16);
    for (size_t i = 0; i < COUNTS; i++) {
        n[i] = (size_t)big_endian(reader_take(r, 4));
        valid = valid && n[i] < FILE_BYTES_MAX;
    }
    z->times = reader_take(r, n[TIMES] * time_bytes);
    z->type_indexes = reader_take(r, n[TIMES]);
    z->types = reader_take(r, n[TYPES] * TYPE_BYTES);
    reader_take(r, n[CHARACTERS] + n[LEAPS] * (time_bytes + 4) + n[STANDARD_FLAGS] + n[UT_FLAGS]);
    for (size_t i = 0; i < z->type_indexes.len; i++) {
        valid = valid && z->type_indexes.ptr[i] < n[TYPES];
    }
    return valid && r->ok && n[TYPES] > 0;
}

/* --- The footer, which has the syntax of TZ */

static bool skip(const char **p, char expected)
{
    bool found = **p == expected;
    *p += found;
    return found;
}

static int read_number(const char **p)
{
    int value = 0;
    while (isdigit((uint8_t) * *p) && value <= NUMBER_MAX) {
        value = value * 10 + (*(*p)++ - '0');
    }
    return value;
}

static int read_seconds(const char **p)
{
    int sign = !skip(p, '+') && skip(p, '-') ? -1 : 1, seconds = read_number(p) * HOUR_S;
    seconds += skip(p, ':') ? read_number(p) * 60 : 0;
    seconds += skip(p, ':') ? read_number(p) : 0;
    return sign * seconds;
}

static bool skip_abbreviation(const char **p)
{
    size_t len = strcspn(*p, **p == '<' ? ">" : "0123456789+-,\n");
    *p += len;
    skip(p, '>');
    return len > 0;
}

static bool read_change(const char **p, struct change *c)
{
    bool valid = skip(p, ',');
    c->form = **p;
    if (!skip(p, 'J') && skip(p, 'M')) {
        c->month = read_number(p);
        c->week = skip(p, '.') ? read_number(p) : 0;
        valid = valid && skip(p, '.');
    }
    c->day = read_number(p);
    c->local_s = skip(p, '/') ? read_seconds(p) : 2 * HOUR_S;
    return valid;
}

static bool read_footer(const char *p, struct zone *z)
{
    z->has_rule = skip(&p, '\n') && skip_abbreviation(&p);
    z->standard_s = -read_seconds(&p);
    z->has_daylight = skip_abbreviation(&p);
    z->daylight_s = *p == ',' ? z->standard_s + HOUR_S : -read_seconds(&p);
    return (!z->has_daylight || (read_change(&p, &z->start) && read_change(&p, &z->end))) && *p == '\n';
}

/* --- Offsets */

/* Returns the local time of a change. `year` counts from 1900. */
static int64_t change_time(const struct change *c, int year)
{
    enum { MARCH_1 = 60 };
    struct tm date = {.tm_year = year, .tm_mday = c->form == 'J' ? c->day : c->day + 1};
    if (c->form == 'M') { /* Week 5 is the last seven days of the month. */
        date.tm_mon = c->week == 5 ? c->month : c->month - 1;
        date.tm_mday = c->week == 5 ? -6 : 7 * c->week - 6;
    } else if (c->form == 'J' && c->day >= MARCH_1) { /* This form does not count leap days. */
        date.tm_mon = 2;
        date.tm_mday -= MARCH_1 - 1;
    }
    int64_t midnight = timegm(&date), days = c->form == 'M' ? (c->day + 7 - date.tm_wday) % 7 : 0;
    return midnight + days * DAY_S + c->local_s;
}

static int64_t offset_s(const struct zone *z, int64_t at)
{
    size_t passed = z->type_indexes.len;
    while (passed > 0 && (int64_t)big_endian(slice_of(z->times.ptr + 8 * (passed - 1), 8)) > at) {
        passed--;
    }
    if (passed < z->type_indexes.len || !z->has_rule) {
        size_t type = passed > 0 ? z->type_indexes.ptr[passed - 1] : 0;
        return (int32_t)big_endian(slice_of(z->types.ptr + type * TYPE_BYTES, 4));
    }
    struct tm date;
    if (!z->has_daylight || gmtime_r(&(time_t){at + z->standard_s}, &date) == NULL) {
        return z->standard_s;
    }
    int64_t start = change_time(&z->start, date.tm_year) - z->standard_s,
            end = change_time(&z->end, date.tm_year) - z->daylight_s;
    return (start < end ? at >= start && at < end : at >= start || at < end) ? z->daylight_s : z->standard_s;
}

/* Fills *z, which borrows from `bytes`. */
static bool load(const char *name, struct buf *bytes, struct zone *z)
{
    *z = (struct zone){.has_rule = true};
    if (strcmp(name, "UTC") == 0) {
        return true;
    }
    /* The names in lower case, such as localtime and right/UTC, are not zones. */
    if (!isupper((uint8_t)name[0]) || strchr(name, '.') != NULL || strlen(name) >= TIME_ZONE_NAME_BYTES) {
        return false;
    }
    char path[PATH_MAX];
    const char *folder = secure_getenv("TZDIR");
    snprintf(path, sizeof path, "%s/%s", folder != NULL && folder[0] == '/' ? folder : "/usr/share/zoneinfo", name);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return false;
    }
    bytes->len = fread(buf_reserve(bytes, FILE_BYTES_MAX + 1), 1, FILE_BYTES_MAX, file);
    bytes->ptr[bytes->len] = '\0';
    fclose(file);
    struct reader r = reader_of(buf_slice(bytes));
    return read_block(&r, 4, z) && read_block(&r, 8, z) && read_footer((const char *)r.p, z);
}

bool time_zone_exists(const char *name)
{
    struct buf bytes = {0};
    bool exists = load(name, &bytes, &(struct zone){0});
    buf_fini(&bytes);
    return exists;
}

bool time_zone_put_offsets(struct buf *out, const char *name, int64_t around_ms)
{
    struct buf bytes = {0};
    struct zone z;
    if (!load(name, &bytes, &z)) {
        buf_fini(&bytes);
        return false;
    }
    int64_t at = around_ms / 1000 - WINDOW_S, step = DAY_S, offset = offset_s(&z, at);
    buf_printf(out, "[%" PRId64, offset * 1000);
    while (at < around_ms / 1000 + WINDOW_S) {
        if (offset_s(&z, at + step) == offset) {
            at += step;
        } else if (step > 1) {
            step /= 2;
        } else {
            offset = offset_s(&z, ++at);
            step = DAY_S;
            buf_printf(out, ",%" PRId64 ",%" PRId64, at * 1000, offset * 1000);
        }
    }
    buf_append_str(out, "]");
    buf_fini(&bytes);
    return true;
}
