/* Implements BITFIELD and BITFIELD_RO, which treat a string as an array of integers of any width. As in Redis, the
 * highest bit of an integer comes first. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/string_value.h"

#include "utils/array.h"
#include "utils/number.h"

enum { OPERATION_WORK = 300 };

enum field_action { FIELD_GET, FIELD_SET, FIELD_INCRBY };
enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };

struct field_operation {
    enum field_action action;
    enum overflow overflow;
    bool is_signed;
    uint32_t bits;
    uint64_t offset; /* in bits */
    int64_t operand; /* the new value or the increment */
};

struct field_operations {
    struct field_operation *items;
    uint32_t n, cap;
    uint64_t written_bytes; /* the length that the string needs for the writes; 0 if there are none */
};

/* --- Arguments */

static bool parse_type(struct command_context *c, slice_t arg, struct field_operation *op)
{
    int64_t bits = 0;
    op->is_signed = arg.len > 0 && arg.ptr[0] == 'i';
    bool valid = arg.len > 0 && (op->is_signed || arg.ptr[0] == 'u') &&
                 number_parse(slice_of(arg.ptr + 1, arg.len - 1), &bits) && bits >= 1 && bits <= 63 + op->is_signed;
    op->bits = (uint32_t)bits;
    return valid || command_error(c, "ERR",
                                  "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported "
                                  "but i64 is.");
}

/* An offset that begins with '#' counts fields instead of bits. */
static bool parse_offset(struct command_context *c, slice_t arg, struct field_operation *op)
{
    bool in_fields = arg.len > 0 && arg.ptr[0] == '#';
    int64_t offset = 0;
    bool valid = number_parse(in_fields ? slice_of(arg.ptr + 1, arg.len - 1) : arg, &offset) && offset >= 0 &&
                 string_bit_offset_fits(c, (uint64_t)offset);
    op->offset = (uint64_t)offset * (in_fields ? op->bits : 1);
    return (valid && string_bit_offset_fits(c, op->offset)) ||
           command_error(c, "ERR", "bit offset is not an integer or out of range");
}

static bool parse_overflow(struct command_context *c, slice_t arg, enum overflow *overflow)
{
    *overflow = slice_ieq(arg, "SAT") ? OVERFLOW_SAT : slice_ieq(arg, "FAIL") ? OVERFLOW_FAIL : OVERFLOW_WRAP;
    return *overflow != OVERFLOW_WRAP || slice_ieq(arg, "WRAP") ||
           command_error(c, "ERR", "Invalid OVERFLOW type specified");
}

/* Parses the GET, SET or INCRBY at argv[*at], and advances *at beyond it. */
static bool parse_operation(struct command_context *c, uint32_t *at, struct field_operation *op)
{
    const slice_t *args = c->argv + *at;
    op->action = slice_ieq(args[0], "GET") ? FIELD_GET : slice_ieq(args[0], "SET") ? FIELD_SET : FIELD_INCRBY;
    *at += op->action == FIELD_GET ? 3 : 4;
    if (*at > c->argc || (op->action == FIELD_INCRBY && !slice_ieq(args[0], "INCRBY"))) {
        return command_syntax_error(c);
    }
    return parse_type(c, args[1], op) && parse_offset(c, args[2], op) &&
           (op->action == FIELD_GET || command_int(c, args[3], &op->operand));
}

static bool parse_operations(struct command_context *c, struct field_operations *ops)
{
    struct field_operation op = {.overflow = OVERFLOW_WRAP};
    for (uint32_t at = 2; at < c->argc;) {
        if (at + 1 < c->argc && slice_ieq(c->argv[at], "OVERFLOW")) {
            if (!parse_overflow(c, c->argv[at + 1], &op.overflow)) {
                return false;
            }
            at += 2;
            continue;
        }
        if (!parse_operation(c, &at, &op)) {
            return false;
        }
        if (ops->n == command_limits(c)->bitfield_operations) {
            return command_error(c, "LIMIT", "the command has more than %u operations: nothing was done, split it",
                                 command_limits(c)->bitfield_operations);
        }
        *array_push(ops->items, ops->n, ops->cap) = op;
        uint64_t end = op.action != FIELD_GET ? (op.offset + op.bits + 7) / 8 : 0;
        ops->written_bytes = end > ops->written_bytes ? end : ops->written_bytes;
    }
    return true;
}

/* --- Fields */

/* Returns the number that the field's type makes of the lowest bits of `raw`. */
static int64_t truncate_to_field(const struct field_operation *op, uint64_t raw)
{
    uint64_t mask = UINT64_MAX >> (64 - op->bits);
    bool negative = op->is_signed && (raw >> (op->bits - 1) & 1);
    return (int64_t)(negative ? raw | ~mask : raw & mask);
}

/* Bits beyond the end of the string are 0. */
static int64_t read_field(slice_t value, const struct field_operation *op)
{
    uint64_t raw = 0;
    for (uint64_t at = op->offset; at < op->offset + op->bits; at++) {
        raw = raw << 1 | (at / 8 < value.len && (value.ptr[at / 8] & 0x80 >> at % 8) != 0);
    }
    return truncate_to_field(op, raw);
}

static void write_field(uint8_t *value, const struct field_operation *op, int64_t number)
{
    uint64_t raw = (uint64_t)number;
    for (uint64_t at = op->offset + op->bits; at-- > op->offset; raw >>= 1) {
        uint8_t mask = (uint8_t)(0x80 >> at % 8);
        value[at / 8] = (uint8_t)(raw & 1 ? value[at / 8] | mask : value[at / 8] & ~mask);
    }
}

/* Computes the number that a SET or INCRBY stores. Returns false if it overflows under OVERFLOW FAIL. */
static bool compute_field(const struct field_operation *op, int64_t old, int64_t *number)
{
    int64_t max = (int64_t)((UINT64_C(1) << (op->bits - op->is_signed)) - 1), min = op->is_signed ? -max - 1 : 0, sum;
    bool wrapped = __builtin_add_overflow(op->action == FIELD_SET ? 0 : old, op->operand, &sum);
    if (!wrapped && sum >= min && sum <= max) {
        *number = sum;
        return true;
    }
    /* Redis takes a negative value for an unsigned field as a very large one. */
    bool too_high = op->operand > 0 || (op->action == FIELD_SET && !op->is_signed);
    *number = op->overflow == OVERFLOW_WRAP ? truncate_to_field(op, (uint64_t)sum) : too_high ? max : min;
    return op->overflow != OVERFLOW_FAIL;
}

/* Runs an operation on bytes that contain its field if it writes, and appends its result. */
static void run_operation(const struct field_operation *op, uint8_t *bytes, size_t len, struct buf *reply)
{
    int64_t old = read_field(slice_of(bytes, len), op), number;
    if (op->action == FIELD_GET) {
        resp_int(reply, old);
    } else if (compute_field(op, old, &number)) {
        write_field(bytes, op, number);
        resp_int(reply, op->action == FIELD_SET ? old : number);
    } else {
        resp_null(reply);
    }
}

/* Runs the operations without copying the string, which is `len` bytes long afterwards. */
static void run_in_place(struct command_context *c, const struct field_operations *ops, struct key *key, uint64_t len)
{
    bool has_begun = false;
    resp_array(c->reply, ops->n);
    for (uint32_t i = 0; i < ops->n; i++) {
        struct field_operation op = ops->items[i];
        uint8_t before[sizeof(uint64_t) + 1], after[sizeof before];
        uint64_t at = op.offset / 8, size = (op.offset % 8 + op.bits + 7) / 8;
        op.offset %= 8;
        string_read(c, key, at, size, before);
        memcpy(after, before, size);
        run_operation(&op, after, size, c->reply);
        bool changes = memcmp(before, after, size) != 0;
        if (!has_begun && (changes || len > string_length(key))) {
            has_begun = string_begin_edit(c, key, len, 0);
            if (!has_begun) {
                return;
            }
            key_event(c, key->name, KEY_STRING, "setbit");
        }
        if (changes) {
            string_overwrite(c, key, at, slice_of(after, size));
        }
    }
}

static void read_fields(struct command_context *c, const struct field_operations *ops)
{
    struct key key;
    if (key_open_read(c, c->argv[1], KEY_STRING, &key) && string_open_bytes(c, &key)) {
        run_in_place(c, ops, &key, string_length(&key));
    }
}

/* As in Redis, the string grows to cover all writes, even those that fail. */
static void write_fields(struct command_context *c, const struct field_operations *ops)
{
    struct key key;
    if (!key_open_write(c, c->argv[1], KEY_STRING, &key) || !string_may_edit(c, &key, ops->written_bytes)) {
        return;
    }
    size_t len = ops->written_bytes > string_length(&key) ? ops->written_bytes : string_length(&key);
    if (string_edits_in_place(c, &key, len)) {
        run_in_place(c, ops, &key, len);
        return;
    }
    if (!command_charge(c, len / 4)) {
        return;
    }
    uint8_t *bytes = xcalloc(len, 1);
    if (key.value.len > 0) {
        memcpy(bytes, key.value.ptr, key.value.len);
    }
    resp_array(c->reply, ops->n);
    for (uint32_t i = 0; i < ops->n; i++) {
        run_operation(&ops->items[i], bytes, len, c->reply);
    }
    if (!slice_eq(key.value, slice_of(bytes, len))) {
        key.type = KEY_STRING;
        key.value = slice_of(bytes, len);
        if (key_modified(c, &key)) {
            key_event(c, key.name, KEY_STRING, "setbit");
        }
    }
    free(bytes);
}

static void bitfield_command(struct command_context *c)
{
    struct field_operations ops = {0};
    if (parse_operations(c, &ops) && command_charge(c, (uint64_t)ops.n * OPERATION_WORK)) {
        if (ops.written_bytes == 0) {
            read_fields(c, &ops);
        } else if (c->cmd->flags & CMD_WRITE) {
            write_fields(c, &ops);
        } else {
            command_error(c, "ERR", "BITFIELD_RO only supports the GET subcommand");
        }
    }
    free(ops.items);
}

static const struct command ROWS[] = {
    {"BITFIELD", -2, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "bitmap",
     "Reads, sets and increments integers within a string.",
     "key [GET encoding offset | SET encoding offset value | INCRBY encoding offset increment | OVERFLOW <WRAP | SAT | "
     "FAIL> ...]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, bitfield_command, TRAIT_CACHED | TRAIT_GROWS},
    {"BITFIELD_RO", -2, KEY_READ | CMD_FAST | CMD_MANY_ARGS, engine_handle, "bitmap", "Reads integers within a string.",
     "key [GET encoding offset ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY, bitfield_command, TRAIT_CACHED},
};
const struct command_table bitfield_rows = COMMAND_TABLE(ROWS);
