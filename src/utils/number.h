/* Parses and prints integers in the canonical form of Redis: no blanks, no plus sign, no leading zeros, and no "-0". */
#ifndef SYN_UTILS_NUMBER_H
#define SYN_UTILS_NUMBER_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

/* Parses an integer. Returns false unless `s` is exactly what number_print writes for some value. */
bool number_parse(slice_t s, int64_t *out);
/* Prints `v` at the end of `text`, and returns the slice that holds it. */
slice_t number_print(char text[21], int64_t v);

/* The number of digits in the largest uint64_t. */
enum { NUMBER_DIGITS_MAX = 20 };
/* Writes the digits of `v` at `p`, which must have room for NUMBER_DIGITS_MAX bytes. Returns the number of digits. */
size_t number_digits(uint8_t *p, uint64_t v);
/* Appends the digits of `v` to `out`. */
void number_append(struct buf *out, uint64_t v);

#endif
