/* Integers as Redis reads and prints them: no blanks, no plus, no leading zeros, no -0. */
#ifndef SYN_UTILS_NUMBER_H
#define SYN_UTILS_NUMBER_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

bool number_parse(slice_t s, int64_t *out);     /* as number_print has it and no other way */
slice_t number_print(char text[21], int64_t v); /* lies at the end of text */

enum { NUMBER_DIGITS_MAX = 20 };
/* Writes v from p on, where there is room for NUMBER_DIGITS_MAX bytes; returns how many it took. */
size_t number_digits(uint8_t *p, uint64_t v);
void number_append(struct buf *out, uint64_t v);

#endif
