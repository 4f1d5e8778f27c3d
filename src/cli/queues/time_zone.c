/* Implements time_zone.h with the C library, which would silently take an unknown zone for UTC. */
#include "cli/queues/time_zone.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { DAY_S = 86400, WINDOW_S = 400 * DAY_S };

/* Writes the value of TZ that selects the zone's file, which is a colon and its path. */
static void zone_variable(const char *name, char out[PATH_MAX])
{
    const char *directory = getenv("TZDIR");
    snprintf(out, PATH_MAX, ":%s/%s", directory != NULL && directory[0] == '/' ? directory : "/usr/share/zoneinfo",
             name);
}

bool time_zone_exists(const char *name)
{
    if (strcmp(name, "UTC") == 0) {
        return true;
    }
    /* The names in lower case, such as localtime and right/UTC, are not zones. */
    if (!isupper((unsigned char)name[0]) || strchr(name, '.') != NULL || strlen(name) >= TIME_ZONE_NAME_BYTES) {
        return false;
    }
    char variable[PATH_MAX], magic[4];
    zone_variable(name, variable);
    FILE *file = fopen(variable + 1, "re");
    if (file == NULL) {
        return false;
    }
    bool valid = fread(magic, sizeof magic, 1, file) == 1 && memcmp(magic, "TZif", sizeof magic) == 0;
    fclose(file);
    return valid;
}

static long offset_s(time_t at)
{
    struct tm local;
    return localtime_r(&at, &local) != NULL ? local.tm_gmtoff : 0;
}

void time_zone_put_offsets(struct buf *out, const char *name, int64_t around_ms)
{
    /* The C library reads an updated file only after TZ has changed. */
    setenv("TZ", "UTC0", 1);
    tzset();
    if (strcmp(name, "UTC") != 0) {
        char variable[PATH_MAX];
        zone_variable(name, variable);
        setenv("TZ", variable, 1);
        tzset();
    }
    time_t at = around_ms / 1000 - WINDOW_S, step = DAY_S;
    long offset = offset_s(at);
    buf_printf(out, "[%ld", offset * 1000);
    while (at < around_ms / 1000 + WINDOW_S) {
        if (offset_s(at + step) == offset) {
            at += step;
        } else if (step > 1) {
            step /= 2;
        } else {
            offset = offset_s(++at);
            step = DAY_S;
            buf_printf(out, ",%lld,%ld", (long long)at * 1000, offset * 1000);
        }
    }
    buf_append_str(out, "]");
}
