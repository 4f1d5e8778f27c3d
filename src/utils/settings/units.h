/* Parses unsigned numbers with a unit, as they appear in settings and on the command line. */
#ifndef SYN_UTILS_SETTINGS_UNITS_H
#define SYN_UTILS_SETTINGS_UNITS_H

#include "utils/slice.h"

/* Parses the leading digits of `s` into *out, and sets *unit to the rest. Returns false if there are no digits, or if
 * the number does not fit into 64 bits. */
bool units_digits(slice_t s, uint64_t *out, slice_t *unit);
/* Does the same for a text that must consist of digits alone. */
bool units_number(slice_t s, uint64_t *out);
/* Parses a duration such as 1500, 1500ms, 30s, 5m, 2h, 1d, 2w or "30 sec", ignoring case. Without a unit, an integer
 * means milliseconds, and a number with a decimal point (5.0, 0.25) means seconds. Returns false if the text is
 * invalid, overflows, or is not a whole number of milliseconds. */
bool units_ms(slice_t s, uint64_t *ms);
/* Returns true if a duration that was written without a unit is a whole number of minutes when read as seconds, and no
 * round number of milliseconds, such as 3600 or 86400. Its author probably meant seconds. */
bool units_is_round_in_seconds(uint64_t number);
/* A smaller size needs a unit, because its author may have meant megabytes or gigabytes. */
enum { UNITS_PLAIN_BYTES_MIN = 1000 };
enum { UNITS_ADVICE_BYTES = 192 };
#define UNITS_MINUTES_ADVICE "write %.*smin for minutes; for months, count the days, as in 180d"
/* Returns true if a number in `text` has the unit M, which means minutes here, but months to systemd and rclone. It
 * then says in `advice` what to write instead. The text may have several numbers, as in "1M 2d ago". */
bool units_has_capital_m(slice_t text, char advice[static UNITS_ADVICE_BYTES]);
/* Parses a size such as 1000, 1000b, 64k, 64mb, 1.5gb, 2Gi or "8 GiB", ignoring case. All units are powers of 1024, and
 * a fraction is rounded down to whole bytes. Returns false if the text is invalid or overflows. */
bool units_bytes(slice_t s, uint64_t *bytes);

#endif
