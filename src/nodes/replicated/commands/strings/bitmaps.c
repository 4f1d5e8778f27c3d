/* Implements the commands on the bits of a string. As in Redis, bit 0 is the highest bit of the first byte. */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/string_value.h"

#include "nodes/replicated/engine/execution.h"
#include "utils/number.h"

#include <string.h>

enum { SOURCE_KEY_WORK = 200 }; /* the work of opening one source of BITOP */

static int bit_at(slice_t value, int64_t at)
{
    return (uint64_t)at / 8 < value.len ? value.ptr[at / 8] >> (7 - at % 8) & 1 : 0;
}

static bool parse_offset(struct command_context *c, int64_t *offset)
{
    return (number_parse(c->argv[2], offset) && *offset >= 0 && string_bit_offset_fits(c, (uint64_t)*offset)) ||
           command_error(c, "ERR", "bit offset is not an integer or out of range");
}

static bool open_bits(struct command_context *c, struct key *key)
{
    return key_open_read(c, c->argv[1], KEY_STRING, key) && string_open_bytes(c, key);
}

static void getbit_command(struct command_context *c)
{
    struct key key;
    int64_t offset;
    if (parse_offset(c, &offset) && open_bits(c, &key)) {
        uint8_t byte;
        string_read(c, &key, (uint64_t)offset / 8, 1, &byte);
        resp_int(c->reply, bit_at(slice_of(&byte, 1), offset % 8));
    }
}

static void setbit_command(struct command_context *c)
{
    struct key key;
    int64_t offset, bit;
    if (!parse_offset(c, &offset) ||
        ((!number_parse(c->argv[3], &bit) || (bit != 0 && bit != 1)) &&
         !command_error(c, "ERR", "bit is not an integer or out of range")) ||
        !key_open_write(c, c->argv[1], KEY_STRING, &key) || !string_open_bytes(c, &key)) {
        return;
    }
    bool inside = (uint64_t)offset / 8 < string_length(&key);
    uint8_t mask = (uint8_t)(0x80 >> offset % 8), old;
    string_read(c, &key, (uint64_t)offset / 8, 1, &old);
    uint8_t byte = (uint8_t)(bit ? old | mask : old & ~mask);
    resp_int(c->reply, (old & mask) != 0);
    if ((!inside || byte != old) && string_write_at(c, &key, (uint64_t)offset / 8, slice_of(&byte, 1))) {
        key_event(c, key.name, KEY_STRING, "setbit");
    }
}

/* The arguments "start end [BYTE | BIT]". After resolve_range(), both ends count bits and are included. */
struct bit_range {
    int64_t from, to;
    bool in_bits;
};

static bool parse_unit(struct command_context *c, uint32_t i, struct bit_range *r)
{
    r->in_bits = i + 1 == c->argc && slice_ieq(c->argv[i], "BIT");
    return r->in_bits || (i + 1 == c->argc && slice_ieq(c->argv[i], "BYTE")) || command_syntax_error(c);
}

/* Limits the range to a string of `bytes` bytes. Returns false if it is empty. */
static bool resolve_range(struct bit_range *r, size_t bytes)
{
    int64_t unit = r->in_bits ? 1 : 8, len = (int64_t)bytes * 8 / unit;
    int64_t from = r->from < 0 ? r->from + len : r->from, to = r->to < 0 ? r->to + len : r->to;
    from = from < 0 ? 0 : from;
    to = to < 0 ? 0 : to >= len ? len - 1 : to;
    if (len == 0 || from > to) {
        return false;
    }
    r->from = from * unit;
    r->to = to * unit + unit - 1;
    return true;
}

static bool charge_search(struct command_context *c, const struct bit_range *r)
{
    return command_charge(c, (uint64_t)(r->to - r->from) / command_limits(c)->searched_bits_per_work);
}

/* The bits of a range that lie in contiguous bytes. `first` and `last` count from the bit `base` of the string. */
struct bit_piece {
    slice_t bytes;
    int64_t base, first, last;
};

/* Removes the first piece from a resolved range. Returns false if the range is empty. */
static bool take_piece(const struct command_context *c, const struct key *key, struct bit_range *r, struct bit_piece *p)
{
    if (r->from > r->to) {
        return false;
    }
    p->bytes = string_piece(c, key, (uint64_t)r->from / 8, (uint64_t)r->to / 8 + 1);
    p->first = r->from % 8;
    p->base = r->from - p->first;
    r->from = p->base + (int64_t)p->bytes.len * 8;
    p->last = (r->from <= r->to ? r->from - 1 : r->to) - p->base;
    return true;
}

__attribute__((always_inline)) static inline int64_t count_bits_inline(slice_t value, int64_t at, int64_t last)
{
    int64_t count = 0;
    while (at <= last && at % 8 != 0) {
        count += bit_at(value, at++);
    }
#pragma GCC unroll 4
    for (uint64_t word; at + 63 <= last; at += 64) {
        memcpy(&word, value.ptr + (uint64_t)at / 8, sizeof word);
        count += __builtin_popcountll(word);
    }
    while (at <= last) {
        count += bit_at(value, at++);
    }
    return count;
}

#if defined(__x86_64__)
/* The baseline of x86-64 has no instruction that counts bits. */
__attribute__((target("popcnt"))) static int64_t count_bits_popcnt(slice_t value, int64_t at, int64_t last)
{
    return count_bits_inline(value, at, last);
}
#endif

static int64_t count_bits(slice_t value, int64_t at, int64_t last)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("popcnt")) {
        return count_bits_popcnt(value, at, last);
    }
#endif
    return count_bits_inline(value, at, last);
}

/* Redis 7.4 checks all arguments before it opens the key. Cluster version 8 follows Redis 7.0, which checks them
 * afterwards, and only as far as the reply depends on them. */
static bool checks_arguments_first(const struct command_context *c)
{
    return c->run->env.version >= FEATURE_REDIS_7_4;
}

static bool open_range(struct command_context *c, bool (*parse)(struct command_context *, struct bit_range *),
                       struct key *key, struct bit_range *r)
{
    if (checks_arguments_first(c)) {
        return parse(c, r) && open_bits(c, key);
    }
    return open_bits(c, key) && (key->type == KEY_ABSENT || parse(c, r));
}

static bool is_reversed(const struct bit_range *r)
{
    return r->from < 0 && r->to < 0 && r->from > r->to;
}

static bool parse_bitcount(struct command_context *c, struct bit_range *r)
{
    if (c->argc != 4 && c->argc != 5) {
        return c->argc == 2 || command_syntax_error(c);
    }
    return command_int(c, c->argv[2], &r->from) && command_int(c, c->argv[3], &r->to) &&
           (c->argc == 4 || (is_reversed(r) && !checks_arguments_first(c)) || parse_unit(c, 4, r));
}

static void bitcount_command(struct command_context *c)
{
    struct bit_range r = {.to = -1};
    struct key key;
    if (!open_range(c, parse_bitcount, &key, &r)) {
        return;
    }
    if (is_reversed(&r) || !resolve_range(&r, string_length(&key))) {
        resp_int(c->reply, 0);
    } else if (charge_search(c, &r)) {
        int64_t count = 0;
        for (struct bit_piece p; take_piece(c, &key, &r, &p);) {
            count += count_bits(p.bytes, p.first, p.last);
        }
        resp_int(c->reply, count);
    }
}

static int64_t find_bit(slice_t value, int bit, int64_t at, int64_t last)
{
    uint64_t other = bit ? 0 : UINT64_MAX;
    while (at <= last && bit_at(value, at) != bit) {
        at++;
        while (at % 8 == 0 && at + 63 <= last && memcmp(value.ptr + (uint64_t)at / 8, &other, sizeof other) == 0) {
            at += 64;
        }
    }
    return at <= last ? at : -1;
}

/* Returns the position of the first such bit in the range, or -1. The work for the rest of the range is refunded. */
static int64_t find_in_range(struct command_context *c, const struct key *key, int bit, struct bit_range r)
{
    for (struct bit_piece p; take_piece(c, key, &r, &p);) {
        int64_t found = find_bit(p.bytes, bit, p.first, p.last);
        if (found >= 0) {
            c->run->current.work_left += command_limits(c)->runs_to_end
                                             ? (r.to - p.base - found) / command_limits(c)->searched_bits_per_work
                                             : 0;
            return p.base + found;
        }
    }
    return -1;
}

static bool parse_bitpos(struct command_context *c, struct bit_range *r)
{
    return (c->argc <= 6 || command_syntax_error(c)) && (c->argc <= 3 || command_int(c, c->argv[3], &r->from)) &&
           (c->argc <= 5 || parse_unit(c, 5, r)) && (c->argc <= 4 || command_int(c, c->argv[4], &r->to));
}

static void bitpos_command(struct command_context *c)
{
    struct bit_range r = {.to = -1};
    struct key key;
    int64_t bit;
    if (!command_int(c, c->argv[2], &bit) ||
        (bit != 0 && bit != 1 && !command_error(c, "ERR", "The bit argument must be 1 or 0.")) ||
        !open_range(c, parse_bitpos, &key, &r)) {
        return;
    }
    if (key.type == KEY_ABSENT || !resolve_range(&r, string_length(&key))) {
        resp_int(c->reply, key.type == KEY_ABSENT && bit == 0 ? 0 : -1);
    } else if (charge_search(c, &r)) {
        /* Unless an end was given, the string counts as padded with zeros. */
        int64_t found = find_in_range(c, &key, (int)bit, r);
        resp_int(c->reply, found < 0 && bit == 0 && c->argc <= 4 ? (int64_t)string_length(&key) * 8 : found);
    }
}

enum bit_operation { BIT_AND, BIT_OR, BIT_XOR, BIT_NOT, BIT_OPERATIONS };

static uint64_t apply_operation(enum bit_operation operation, uint64_t a, uint64_t b)
{
    return operation == BIT_AND ? a & b : operation == BIT_OR ? a | b : operation == BIT_XOR ? a ^ b : ~b;
}

__attribute__((always_inline)) static inline void combine_piece_inline(enum bit_operation operation, uint8_t *result,
                                                                       slice_t piece)
{
    size_t at = 0;
    for (uint64_t a, b; at + sizeof a <= piece.len; at += sizeof a) {
        memcpy(&a, result + at, sizeof a);
        memcpy(&b, piece.ptr + at, sizeof b);
        a = apply_operation(operation, a, b);
        memcpy(result + at, &a, sizeof a);
    }
    for (; at < piece.len; at++) {
        result[at] = (uint8_t)apply_operation(operation, result[at], piece.ptr[at]);
    }
}

/* A constant operation lets the compiler use vector instructions. */
static void combine_piece(enum bit_operation operation, uint8_t *result, slice_t piece)
{
    switch (operation) {
    case BIT_AND:
        combine_piece_inline(BIT_AND, result, piece);
        break;
    case BIT_OR:
        combine_piece_inline(BIT_OR, result, piece);
        break;
    case BIT_XOR:
        combine_piece_inline(BIT_XOR, result, piece);
        break;
    default:
        combine_piece_inline(BIT_NOT, result, piece);
        break;
    }
}

/* Combines a string with the result so far. The shorter of the two counts as padded with zeros. */
static void combine_bits(const struct command_context *c, enum bit_operation operation, struct buf *result,
                         const struct key *key)
{
    size_t len = string_length(key);
    if (len > result->len) {
        memset(buf_reserve(result, len - result->len), 0, len - result->len);
        result->len = len;
    }
    for (size_t at = 0; at < len;) {
        slice_t piece = string_piece(c, key, at, len);
        combine_piece(operation, result->ptr + at, piece);
        at += piece.len;
    }
    if (operation == BIT_AND && len < result->len) {
        memset(result->ptr + len, 0, result->len - len);
    }
}

/* Replaces the destination of BITOP, whatever its type. An empty result deletes it. */
static void store_bits(struct command_context *c, slice_t bits)
{
    struct key key;
    if (!key_open_write(c, c->argv[2], KEY_ANY, &key)) {
        return;
    }
    resp_u64(c->reply, bits.len);
    if (bits.len == 0) {
        if (key.type != KEY_ABSENT && key_delete(c, &key)) {
            key_event(c, key.name, KEY_ANY, "del");
        }
        return;
    }
    key.type = KEY_STRING;
    key.value = bits;
    key.large = false;
    key.expire_ms = 0;
    if (key_modified(c, &key)) {
        key_event(c, key.name, KEY_STRING, "set");
    }
}

static void bitop_command(struct command_context *c)
{
    static const char *const names[BIT_OPERATIONS] = {"AND", "OR", "XOR", "NOT"};
    enum bit_operation operation = BIT_AND;
    while (operation < BIT_OPERATIONS && !slice_ieq(c->argv[1], names[operation])) {
        operation++;
    }
    bool ok = (operation < BIT_OPERATIONS || command_syntax_error(c)) &&
              (operation != BIT_NOT || c->argc == 4 ||
               command_error(c, "ERR", "BITOP NOT must be called with a single source key."));
    struct buf result = {0};
    uint64_t bytes_per_work = command_limits(c)->combined_bytes_per_work;
    for (uint32_t i = 3; i < c->argc && ok; i++) {
        struct key key;
        ok = key_open_read(c, c->argv[i], KEY_STRING, &key) && string_open_bytes(c, &key) &&
             command_charge(c, SOURCE_KEY_WORK + (result.len + string_length(&key)) / bytes_per_work);
        if (ok && i == 3 && operation != BIT_NOT) {
            string_read(c, &key, 0, string_length(&key), buf_reserve(&result, string_length(&key) + 1));
            result.len = string_length(&key);
        } else if (ok) {
            combine_bits(c, operation, &result, &key);
        }
    }
    if (ok) {
        store_bits(c, buf_slice(&result));
    }
    buf_fini(&result);
}

static const struct command ROWS[] = {
    {"BITOP", -4, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "bitmap",
     "Combines strings bit by bit, stores the result and returns its length.",
     "<AND | OR | XOR | NOT> destkey key [key ...]", "0.6.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 2, -1, 1),
     bitop_command, TRAIT_GROWS},
    {"SETBIT", 4, KEY_WRITE, engine_handle, "bitmap", "Sets one bit of a string and returns its previous value.",
     "key offset value", "0.3.0", FEATURE_ENGINE, ONE_KEY, setbit_command, TRAIT_CACHED | TRAIT_GROWS},
    {"GETBIT", 3, KEY_READ | CMD_FAST, engine_handle, "bitmap", "Returns one bit of a string.", "key offset", "0.3.0",
     FEATURE_ENGINE, ONE_KEY, getbit_command, TRAIT_CACHED},
    {"BITCOUNT", -2, KEY_READ, engine_handle, "bitmap", "Counts the bits that are set.", "key [start end [BYTE | BIT]]",
     "0.3.0", FEATURE_ENGINE, ONE_KEY, bitcount_command, TRAIT_CACHED},
    {"BITPOS", -3, KEY_READ, engine_handle, "bitmap", "Finds the first bit that is set, or clear.",
     "key bit [start [end [BYTE | BIT]]]", "0.3.0", FEATURE_ENGINE, ONE_KEY, bitpos_command, TRAIT_CACHED},
};
const struct command_table bitmaps_rows = COMMAND_TABLE(ROWS);
