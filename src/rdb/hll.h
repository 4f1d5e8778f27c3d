/* HyperLogLog counters in the string format of Redis. The hash function, the format and the estimator are those of
 * Redis, so a string has the same count in both. All results are the same on every machine. */
#ifndef SYN_RDB_HLL_H
#define SYN_RDB_HLL_H

#include "utils/buf.h"

enum {
    HLL_REGISTERS = 1 << 14,
    HLL_HEADER_BYTES = 16,
    HLL_DENSE_BYTES = HLL_HEADER_BYTES + HLL_REGISTERS * 6 / 8,
    /* No valid string is longer than a sparse one that spends two bytes on each register. */
    HLL_BYTES_MAX = HLL_HEADER_BYTES + 2 * HLL_REGISTERS,
};

enum hll_format {
    HLL_DENSE,
    HLL_SPARSE,
    HLL_FOREIGN, /* The header or the length is not that of a counter. */
    HLL_CORRUPT, /* The header is valid, but the registers are not. */
};

/* The union of some counters. It is empty when it is zeroed. */
struct hll_union {
    uint8_t registers[HLL_REGISTERS];
    bool dense; /* true if one of the counters was dense */
};

/* Validates a whole string. The other functions require a `counter` for which this returns HLL_DENSE or HLL_SPARSE. */
enum hll_format hll_check(slice_t string);

/* Returns a counter without elements, in static memory. */
slice_t hll_empty(void);

/* Adds elements to a counter. If that changes a register, it writes the new counter to `out`, which must be empty, and
 * returns true. */
bool hll_add(slice_t counter, const slice_t *elements, uint32_t n, struct buf *out);

/* Returns the estimated number of distinct elements, at most INT64_MAX. */
int64_t hll_count(slice_t counter);
int64_t hll_union_count(const struct hll_union *u);

/* Adds a counter to a union. */
void hll_union_add(struct hll_union *u, slice_t counter);

/* Writes a union to `out`, which must be empty, as the counter that replaces `previous`. */
void hll_union_encode(const struct hll_union *u, slice_t previous, struct buf *out);

#endif
