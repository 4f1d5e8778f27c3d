/* Formats Unix times. */
#ifndef SYN_IO_OFFLINE_INSTANT_H
#define SYN_IO_OFFLINE_INSTANT_H

#include <stdint.h>
#include <stdio.h>
#include <time.h>

struct instant_text {
    char text[48];
};

/* Returns a time in the form 2026-11-23T14:05:30.250Z. */
static inline struct instant_text instant_text(uint64_t wall_ms)
{
    struct instant_text out;
    struct tm utc;
    size_t len = strftime(out.text, sizeof out.text, "%FT%T", gmtime_r(&(time_t){(time_t)(wall_ms / 1000)}, &utc));
    snprintf(out.text + len, sizeof out.text - len, ".%03uZ", (unsigned)(wall_ms % 1000));
    return out;
}

#endif
