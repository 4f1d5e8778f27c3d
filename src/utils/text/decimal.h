/* Exact conversions between numbers and text. They avoid strtod and printf, whose results differ between C libraries
 * and locales, because all replicas must compute the same results. For the same reason, a result may change only with a
 * new cluster version. The results are those of glibc 2.36 in the C locale. */
#ifndef SYN_UTILS_TEXT_DECIMAL_H
#define SYN_UTILS_TEXT_DECIMAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The largest precision that decimal_print accepts, and the buffer size that it needs. */
enum { DECIMAL_PRECISION_MAX = 99, DECIMAL_TEXT_BYTES = 512 };

/* Reads a number from the start of a NUL-terminated text, as strtod does: decimal or hexadecimal, "inf" or "nan",
 * rounded to the nearest double. Returns the number of bytes read; 0 means that there is no number, and *out is 0. */
size_t decimal_parse(const char *text, double *out);

/* Reads an integer in `base` (2 to 36, or 0 to go by its prefix), as strtoull does in C17: "0x" is a prefix and "0b" is
 * not. A number that is too large becomes UINT64_MAX. Returns the number of bytes read. */
size_t decimal_parse_unsigned(const char *text, int base, uint64_t *out);

/* Writes `value` as printf does for `conversion` (one of e, E, f, g, G) with a precision of at most
 * DECIMAL_PRECISION_MAX. `alternate` is printf's flag '#'. Returns the length; no NUL is written. */
size_t decimal_print(char out[static DECIMAL_TEXT_BYTES], double value, char conversion, int precision, bool alternate);

/* Writes `value` as Redis 7.4 writes a score: an integer up to 2^62 in full, and any other number with just enough
 * digits to be read back exactly, or rarely one more. Returns the length; no NUL is written. */
enum { DECIMAL_SHORT_BYTES = 32 };
size_t decimal_print_short(char out[static DECIMAL_SHORT_BYTES], double value);

#endif
