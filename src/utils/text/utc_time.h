/* Converts Unix times to dates. */
#ifndef SYN_UTILS_TEXT_UTC_TIME_H
#define SYN_UTILS_TEXT_UTC_TIME_H

#include "utils/compare.h"

#include <openssl/crypto.h>

/* Returns the date, weekday and time in UTC. A time after the year 9999 becomes that year's last second. Unlike
 * gmtime_r(), this takes no lock and reads no time zone, so deterministic code may call it. */
static inline struct tm utc_time(uint64_t wall_ms)
{
    enum { DAY_S = 86400, THURSDAY = 4 };
    uint64_t seconds = min_u64(wall_ms / 1000, UINT64_C(253402300799));
    struct tm utc = {.tm_year = 70, .tm_mday = 1, .tm_wday = (int)((THURSDAY + seconds / DAY_S) % 7)};
    OPENSSL_gmtime_adj(&utc, 0, (long)seconds);
    return utc;
}

#endif
