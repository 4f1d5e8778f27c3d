/* The arithmetic of INCRBYFLOAT, which gives the same digits as Redis on x86 and is identical on every processor. */
#ifndef SYN_NODES_REPLICATED_STRING_OPS_CACHE_REAL_H
#define SYN_NODES_REPLICATED_STRING_OPS_CACHE_REAL_H

#include "utils/buf.h"

/* A number with the precision of an x87 long double. Its value is m * 2^e, and m is 0 or has its highest bit set. */
struct real {
    bool negative, infinite;
    uint64_t m;
    int32_t e;
};
enum { REAL_EXP_MAX = 16384 - 64, REAL_EXP_MIN = -16446 - 63 };

/* Parses what strtold() accepts, except NaN and numbers that are out of range. */
bool real_parse(slice_t s, struct real *out);

/* Adds two numbers, rounding to even. At most one may be infinite, and the result may be. */
struct real real_add(struct real a, struct real b);

/* Appends a finite number in the format %.17Lf, without trailing zeros. */
void real_print(struct buf *out, struct real v);

#endif
