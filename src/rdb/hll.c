/* Reads, writes and evaluates HyperLogLog counters (hll.h).
 *
 * The header has "HYLL", the format, three unused bytes, and a cached count as a little-endian u64 whose top bit marks
 * it as stale. A dense body packs each register into 6 bits, lowest bits first. A sparse body is a sequence of runs:
 *
 *   00nnnnnn            n + 1 registers are 0
 *   01nnnnnn nnnnnnnn   n + 1 registers are 0
 *   1vvvvvnn            n + 1 registers are v + 1
 *
 * This file is compiled without fused multiply-add, and uses only operations whose results IEEE 754 defines exactly. */
#include "rdb/hll.h"

#include <math.h>

enum {
    FORMAT_AT = 4,
    COUNT_AT = 8,
    STALE_AT = 15,
    STALE_BIT = 0x80,

    INDEX_BITS = 14,
    VALUE_BITS = 6,
    VALUE_MASK = (1 << VALUE_BITS) - 1,
    VALUE_MAX = 64 - INDEX_BITS + 1,

    /* A dense body is accessed in blocks, which begin and end at byte boundaries. */
    BLOCK_REGISTERS = 8,
    BLOCK_BYTES = 6,
    BLOCKS = HLL_REGISTERS / BLOCK_REGISTERS,

    LONG_ZEROS_TAG = 0x40,
    VALUE_TAG = 0x80,
    SHORT_ZEROS_MAX = 64,
    VALUE_RUN_MAX = 4,
    SPARSE_VALUE_MAX = 32,
    SPARSE_BYTES_MAX = 3000, /* Redis' default for hll-sparse-max-bytes */
};

/* `length` consecutive registers that have the same value. */
struct run {
    uint32_t length;
    uint8_t value;
};

/* --- The two formats */

static bool is_dense(slice_t counter)
{
    return counter.ptr[FORMAT_AT] == HLL_DENSE;
}

static uint64_t block_get(const uint8_t *counter, size_t number)
{
    const uint8_t *p = counter + HLL_HEADER_BYTES + number * BLOCK_BYTES;
    return le32_get(p) | (uint64_t)le16_get(p + 4) << 32;
}

static void block_put(uint8_t *counter, size_t number, uint64_t block)
{
    uint8_t *p = counter + HLL_HEADER_BYTES + number * BLOCK_BYTES;
    le32_put(p, (uint32_t)block);
    le16_put(p + 4, (uint16_t)(block >> 32));
}

/* Moves each of a block's registers into a byte of its own, the first into the lowest. */
static uint64_t block_spread(uint64_t block)
{
    block = (block & 0xffffff) | (block & 0xffffff000000) << 8;
    block = (block & 0x00000fff00000fff) | (block & 0x00fff00000fff000) << 4;
    return (block & 0x003f003f003f003f) | (block & 0x0fc00fc00fc00fc0) << 2;
}

/* Reverses block_spread(). */
static uint64_t block_gather(uint64_t bytes)
{
    bytes = (bytes & 0x003f003f003f003f) | (bytes >> 2 & 0x0fc00fc00fc00fc0);
    bytes = (bytes & 0x00000fff00000fff) | (bytes >> 4 & 0x00fff00000fff000);
    return (bytes & 0xffffff) | (bytes >> 8 & 0xffffff000000);
}

/* Reads the run at *at and moves past it. Returns false at the end of the string, or if the run is truncated. */
static bool next_run(slice_t counter, size_t *at, struct run *run)
{
    if (*at == counter.len) {
        return false;
    }
    uint32_t first = counter.ptr[*at];
    if (first >= VALUE_TAG) {
        *run = (struct run){first % VALUE_RUN_MAX + 1, (uint8_t)((first - VALUE_TAG) / VALUE_RUN_MAX + 1)};
    } else if (first < LONG_ZEROS_TAG) {
        *run = (struct run){first + 1, 0};
    } else if (*at + 1 < counter.len) {
        *run = (struct run){((first - LONG_ZEROS_TAG) << 8 | counter.ptr[++*at]) + 1, 0};
    } else {
        return false;
    }
    ++*at;
    return true;
}

static void put_run(struct buf *out, struct run run)
{
    uint32_t n = run.length - 1;
    if (run.value > 0) {
        buf_put_u8(out, (uint8_t)(VALUE_TAG + (run.value - 1) * VALUE_RUN_MAX + n));
        return;
    }
    if (run.length > SHORT_ZEROS_MAX) {
        buf_put_u8(out, (uint8_t)(LONG_ZEROS_TAG | n >> 8));
    }
    buf_put_u8(out, (uint8_t)n);
}

/* A register exceeds VALUE_MAX, which is 110011 in binary, if it has both top bits and one of the next two. */
static bool dense_is_valid(slice_t counter)
{
    const uint64_t top_bits = 0x820820820820;
    uint64_t excess = 0;
    for (size_t i = 0; i < BLOCKS; i++) {
        uint64_t block = block_get(counter.ptr, i);
        excess |= block & block << 1 & (block << 2 | block << 3);
    }
    return (excess & top_bits) == 0;
}

static bool sparse_is_valid(slice_t counter)
{
    size_t at = HLL_HEADER_BYTES, registers = 0;
    for (struct run run; registers < HLL_REGISTERS && next_run(counter, &at, &run);) {
        registers += run.length;
    }
    return registers == HLL_REGISTERS && at == counter.len;
}

enum hll_format hll_check(slice_t string)
{
    if (string.len < HLL_HEADER_BYTES || memcmp(string.ptr, "HYLL", FORMAT_AT) != 0) {
        return HLL_FOREIGN;
    }
    if (string.ptr[FORMAT_AT] == HLL_SPARSE) {
        return sparse_is_valid(string) ? HLL_SPARSE : HLL_CORRUPT;
    }
    if (is_dense(string) && string.len == HLL_DENSE_BYTES) {
        return dense_is_valid(string) ? HLL_DENSE : HLL_CORRUPT;
    }
    return HLL_FOREIGN;
}

slice_t hll_empty(void)
{
    static const uint8_t EMPTY[] = {'H', 'Y', 'L', 'L', HLL_SPARSE, [STALE_AT] = STALE_BIT, 0x7f, 0xff};
    return slice_of(EMPTY, sizeof EMPTY);
}

/* --- Unions */

static uint8_t larger(uint8_t a, uint8_t b)
{
    return a > b ? a : b;
}

/* Separate simple loops let the compiler use vector instructions. */
static void add_dense(struct hll_union *u, slice_t counter)
{
    enum { BATCH_BLOCKS = 128 };
    uint64_t batch[BATCH_BLOCKS];
    for (size_t first = 0; first < BLOCKS; first += BATCH_BLOCKS) {
        uint8_t *to = u->registers + first * BLOCK_REGISTERS, values[sizeof batch];
        for (size_t i = 0; i < BATCH_BLOCKS; i++) {
            batch[i] = block_get(counter.ptr, first + i);
        }
        for (size_t i = 0; i < BATCH_BLOCKS; i++) {
            le64_put(values + i * BLOCK_REGISTERS, block_spread(batch[i]));
        }
        for (size_t i = 0; i < sizeof values; i++) {
            to[i] = larger(to[i], values[i]);
        }
    }
    u->dense = true;
}

void hll_union_add(struct hll_union *u, slice_t counter)
{
    uint8_t *next = u->registers;
    if (is_dense(counter)) {
        add_dense(u, counter);
        return;
    }
    size_t at = HLL_HEADER_BYTES;
    for (struct run run; next_run(counter, &at, &run); next += run.length) {
        for (uint32_t k = 0; run.value > 0 && k < run.length; k++) {
            next[k] = larger(next[k], run.value);
        }
    }
}

/* Returns the longest run that begins at a register and that the sparse format can express. */
static struct run run_at(const struct hll_union *u, uint32_t first)
{
    const uint8_t *p = u->registers + first;
    uint32_t length = 1, limit = HLL_REGISTERS - first;
    limit = *p > 0 && limit > VALUE_RUN_MAX ? VALUE_RUN_MAX : limit;
    while (length + sizeof(uint64_t) <= limit && le64_get(p + length) == 0) {
        length += sizeof(uint64_t);
    }
    while (length < limit && p[length] == *p) {
        length++;
    }
    return (struct run){length, *p};
}

/* Appends a sparse body to the header in `out`. Returns false if the registers need the dense format. */
static bool encode_sparse(const struct hll_union *u, struct buf *out)
{
    out->ptr[FORMAT_AT] = HLL_SPARSE;
    for (uint32_t i = 0; i < HLL_REGISTERS && out->len <= SPARSE_BYTES_MAX;) {
        struct run run = run_at(u, i);
        if (run.value > SPARSE_VALUE_MAX) {
            return false;
        }
        put_run(out, run);
        i += run.length;
    }
    return out->len <= SPARSE_BYTES_MAX;
}

/* Replaces whatever follows the header in `out` with a dense body. */
static void encode_dense(const struct hll_union *u, struct buf *out)
{
    buf_reserve(out, HLL_DENSE_BYTES - out->len);
    out->len = HLL_DENSE_BYTES;
    out->ptr[FORMAT_AT] = HLL_DENSE;
    for (size_t i = 0; i < BLOCKS; i++) {
        block_put(out->ptr, i, block_gather(le64_get(u->registers + i * BLOCK_REGISTERS)));
    }
}

void hll_union_encode(const struct hll_union *u, slice_t previous, struct buf *out)
{
    buf_append(out, previous.ptr, HLL_HEADER_BYTES);
    out->ptr[STALE_AT] |= STALE_BIT;
    if (u->dense || !encode_sparse(u, out)) {
        encode_dense(u, out);
    }
}

/* --- Adding elements */

/* Computes Austin Appleby's MurmurHash64A with the seed that Redis uses. */
static uint64_t hash_element(slice_t element)
{
    const uint64_t seed = 0xadc83b19, factor = 0xc6a4a7935bd1e995;
    uint64_t hash = seed ^ element.len * factor;
    struct reader r = reader_of(element);
    while (reader_left(&r) >= sizeof(uint64_t)) {
        uint64_t word = reader_u64(&r) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (reader_left(&r) > 0) {
        uint8_t tail[sizeof(uint64_t)] = {0};
        memcpy(tail, r.p, reader_left(&r));
        hash = (hash ^ le64_get(tail)) * factor;
    }
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

/* Sets *index to the register of an element, and returns the value that this register must at least have. */
static uint8_t observe(slice_t element, size_t *index)
{
    uint64_t hash = hash_element(element), rest = hash >> INDEX_BITS;
    *index = hash % HLL_REGISTERS;
    return rest == 0 ? VALUE_MAX : (uint8_t)(__builtin_ctzll(rest) + 1);
}

/* Most elements do not change a dense counter, so it is copied only when one does. */
static bool add_to_dense(slice_t counter, const slice_t *elements, uint32_t n, struct buf *out)
{
    for (uint32_t i = 0; i < n; i++) {
        size_t index;
        uint64_t value = observe(elements[i], &index), shift = index % BLOCK_REGISTERS * VALUE_BITS;
        uint64_t block = block_get(counter.ptr, index / BLOCK_REGISTERS), old = block >> shift & VALUE_MASK;
        if (value <= old) {
            continue;
        }
        if (out->len == 0) {
            buf_append_slice(out, counter);
            out->ptr[STALE_AT] |= STALE_BIT;
            counter = buf_slice(out);
        }
        block_put(out->ptr, index / BLOCK_REGISTERS, block + ((value - old) << shift));
    }
    return out->len > 0;
}

static bool add_to_sparse(slice_t counter, const slice_t *elements, uint32_t n, struct buf *out)
{
    struct hll_union u = {0};
    bool changed = false;
    hll_union_add(&u, counter);
    for (uint32_t i = 0; i < n; i++) {
        size_t index;
        uint8_t value = observe(elements[i], &index);
        changed |= value > u.registers[index];
        u.registers[index] = larger(u.registers[index], value);
    }
    if (changed) {
        hll_union_encode(&u, counter, out);
    }
    return changed;
}

bool hll_add(slice_t counter, const slice_t *elements, uint32_t n, struct buf *out)
{
    return (is_dense(counter) ? add_to_dense : add_to_sparse)(counter, elements, n, out);
}

/* --- Counting, with the estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" */

/* Returns the correction for the fraction x < 1 of registers that are 0. */
static double sigma(double x)
{
    double sum = x, previous = -1, weight = 1;
    while (sum != previous) {
        previous = sum;
        x *= x;
        sum += x * weight;
        weight *= 2;
    }
    return sum;
}

/* Returns the correction for saturated registers, given the fraction x > 0 of the others. */
static double tau(double x)
{
    double sum = 1 - x, previous = -1, weight = 1;
    while (sum != previous) {
        previous = sum;
        x = sqrt(x);
        weight /= 2;
        sum -= (1 - x) * (1 - x) * weight;
    }
    return sum / 3;
}

/* histogram[v] is the number of registers that have the value v. */
static int64_t estimate(const uint32_t histogram[VALUE_MAX + 1])
{
    const double m = HLL_REGISTERS, alpha = M_LOG2E / 2;
    if (histogram[0] == HLL_REGISTERS) {
        return 0;
    }
    if (histogram[VALUE_MAX] == HLL_REGISTERS) {
        return INT64_MAX;
    }
    double sum = m * tau(1 - histogram[VALUE_MAX] / m);
    for (int value = VALUE_MAX - 1; value > 0; value--) {
        sum = (sum + histogram[value]) / 2;
    }
    double count = alpha * m * m / (sum + m * sigma(histogram[0] / m));
    return count < 0x1p63 ? llround(count) : INT64_MAX;
}

/* Neighbouring registers often have the same value. With a histogram for each place in a block, an increment need not
 * wait for the one before it. */
struct histograms {
    uint32_t of_place[BLOCK_REGISTERS][VALUE_MASK + 1];
    uint32_t zeros; /* the registers of blocks that are 0 altogether */
};

/* `registers` has one register in each `bits` bits. */
static inline void count_block(struct histograms *h, uint64_t registers, int bits)
{
    if (registers == 0) {
        h->zeros += BLOCK_REGISTERS;
        return;
    }
#pragma GCC unroll 8
    for (int place = 0; place < BLOCK_REGISTERS; place++) {
        h->of_place[place][registers >> place * bits & VALUE_MASK]++;
    }
}

static int64_t estimate_sum(const struct histograms *h)
{
    uint32_t histogram[VALUE_MAX + 1] = {h->zeros};
    for (int place = 0; place < BLOCK_REGISTERS; place++) {
        for (int value = 0; value <= VALUE_MAX; value++) {
            histogram[value] += h->of_place[place][value];
        }
    }
    return estimate(histogram);
}

int64_t hll_union_count(const struct hll_union *u)
{
    struct histograms h = {0};
    for (size_t i = 0; i < BLOCKS; i++) {
        count_block(&h, le64_get(u->registers + i * BLOCK_REGISTERS), 8);
    }
    return estimate_sum(&h);
}

int64_t hll_count(slice_t counter)
{
    uint32_t histogram[VALUE_MAX + 1] = {0};
    if (!(counter.ptr[STALE_AT] & STALE_BIT)) {
        return (int64_t)le64_get(counter.ptr + COUNT_AT);
    }
    if (is_dense(counter)) {
        struct histograms h = {0};
        for (size_t i = 0; i < BLOCKS; i++) {
            count_block(&h, block_get(counter.ptr, i), VALUE_BITS);
        }
        return estimate_sum(&h);
    }
    size_t at = HLL_HEADER_BYTES;
    for (struct run run; next_run(counter, &at, &run);) {
        histogram[run.value] += run.length;
    }
    return estimate(histogram);
}
