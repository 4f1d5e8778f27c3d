/* Numbers with a unit, as settings and the command line take them; no sign. Pure. */
#ifndef SYN_UTILS_UNITS_H
#define SYN_UTILS_UNITS_H

#include "utils/slice.h"

/* Leading digits; *unit is what follows them. False: there are none, or too many for 64 bits. */
bool units_digits(slice_t s, uint64_t *out, slice_t *unit);
/* 1500, 1500ms, 30s, 5m, 2h, 1d, "30 sec", in either case: milliseconds when there is no unit. A number with a decimal
 * point and no unit is of seconds: 5.0, 0.25. What is no whole number of milliseconds is none. */
bool units_ms(slice_t s, uint64_t *ms);
/* 1000, 1000b, 64kb, 64mb, 8gb, "8 GiB", and k, m, g, in either case. */
bool units_bytes(slice_t s, uint64_t *bytes);

#endif
