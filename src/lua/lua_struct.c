/* Implements Redis 7.0's `struct` library, which packs and unpacks binary data according to a format string. It uses
 * the sizes and the default byte order of x86-64 on every machine. The options are:
 *
 * - `<` and `>` set the byte order, and `!n` the alignment.
 * - b, B, h, H, l, L, T, i<n> and I<n> are integers; f and d are floating-point numbers.
 * - x is a padding byte, s a NUL-terminated string, and c<n> a string of n bytes.
 * - c0 is the whole string when packing. When unpacking, the preceding value gives its length. */
#include <float.h>
#include <limits.h>
#include <math.h>

#include "lua/interpreter.h"

enum { INTEGER_BYTES_MAX = 32, ALIGN_MAX = 8 };

/* A cursor in a format string, with the byte order and the alignment in effect. */
struct format {
    lua_State *L;
    const char *at;
    bool big_endian;
    size_t align;
};

static bool is_decimal_digit(int c)
{
    return c >= '0' && c <= '9';
}
static bool is_lower_case(int c)
{
    return c >= 'a' && c <= 'z';
}

/* Consumes and returns the decimal number at the cursor. Returns `fallback` if there is none. */
static size_t number_at(struct format *f, size_t fallback)
{
    if (!is_decimal_digit(*f->at)) {
        return fallback;
    }
    int n = 0;
    while (is_decimal_digit(*f->at)) {
        int digit = *f->at++ - '0';
        if (n > INT_MAX / 10 || n * 10 > INT_MAX - digit) {
            luaL_error(f->L, "integral size overflow");
        }
        n = n * 10 + digit;
    }
    return (size_t)n;
}

static size_t size_of(struct format *f, char option)
{
    switch (option) {
    case 'b':
    case 'B':
    case 'x':
        return 1;
    case 'h':
    case 'H':
        return 2;
    case 'f':
        return 4;
    case 'l':
    case 'L':
    case 'T':
    case 'd':
        return 8;
    case 'c':
        return number_at(f, 1);
    case 'i':
    case 'I': {
        size_t size = number_at(f, 4);
        if (size > INTEGER_BYTES_MAX) {
            luaL_error(f->L, "integral size %d is larger than limit of %d", (int)size, INTEGER_BYTES_MAX);
        }
        return size;
    }
    default:
        return 0;
    }
}

static size_t padding(const struct format *f, char option, size_t size, size_t at)
{
    size_t align = size < f->align ? size : f->align;
    return size == 0 || option == 'c' ? 0 : (align - (at & (align - 1))) & (align - 1);
}

static void apply_control_option(struct format *f, char option)
{
    if (option == '<' || option == '>') {
        f->big_endian = option == '>';
    } else if (option == '!') {
        f->align = number_at(f, ALIGN_MAX);
        if (f->align == 0 || (f->align & (f->align - 1)) != 0) {
            luaL_error(f->L, "alignment %d is not a power of 2", (int)f->align);
        }
    } else if (option != ' ') {
        luaL_argerror(f->L, 1, lua_pushfstring(f->L, "invalid format option '%c'", option));
    }
}

static bool is_integer(char option)
{
    return strchr("bBhHlLTiI", option) != NULL;
}

static struct format format_of(lua_State *L)
{
    size_t size = 0;
    const char *options = luaL_checklstring(L, 1, &size);
    meter_charge_by_version(0, size * WORK_CALL);
    return (struct format){L, options, false, 1};
}

static void put_bytes(struct buf *out, uint64_t value, size_t size, bool big_endian)
{
    uint8_t raw[INTEGER_BYTES_MAX] = {0};
    for (size_t i = 0; i < size; i++) {
        raw[big_endian ? size - 1 - i : i] = (uint8_t)(i < 8 ? value >> (8 * i) : 0);
    }
    text_add(out, raw, size);
}

/* Converts `n` to a 64-bit integer. C leaves the result undefined for NaN and out-of-range values, so they get x86's
 * result on every processor. */
static uint64_t integer_of(double n)
{
    if (n < 0 || isnan(n)) {
        return n >= -TWO_TO_63 ? (uint64_t)(int64_t)n : 1ULL << 63;
    }
    return n < 0x1p64 ? (uint64_t)n : 0;
}

static uint64_t real_bits(double n, size_t size)
{
    uint64_t bits64 = 0;
    uint32_t bits32 = 0;
    if (size == 8) {
        memcpy(&bits64, &n, sizeof bits64);
        return isnan(n) ? 0xfff8ULL << 48 : bits64;
    }
    float f = fabs(n) > FLT_MAX ? (float)copysign(INFINITY, n) : (float)n;
    memcpy(&bits32, &f, sizeof bits32);
    return isnan(n) ? 0xffc00000 : bits32;
}

/* Packs argument `arg` for the option c or s, and returns the number of bytes added. */
static size_t put_text(lua_State *L, struct buf *out, char option, size_t size, int arg)
{
    size_t length = 0;
    const char *text = luaL_checklstring(L, arg, &length);
    size = size == 0 ? length : size;
    luaL_argcheck(L, length >= size, arg + 1, "string too short");
    text_add(out, text, size);
    if (option == 's') {
        text_add(out, "", 1);
        size++;
    }
    return size;
}

static int struct_pack(lua_State *L)
{
    struct format f = format_of(L);
    struct buf *out = &script_running()->text;
    size_t from = out->len;
    int arg = 2;
    lua_pushnil(L); /* a missing argument reads as nil */
    while (*f.at != '\0') {
        char option = *f.at++;
        size_t size = size_of(&f, option);
        for (size_t n = padding(&f, option, size, out->len - from); n > 0; n--) {
            text_add(out, "", 1);
        }
        if (is_integer(option)) {
            put_bytes(out, integer_of(luaL_checknumber(L, arg++)), size, f.big_endian);
        } else if (option == 'f' || option == 'd') {
            put_bytes(out, real_bits(luaL_checknumber(L, arg++), size), size, f.big_endian);
        } else if (option == 'x') {
            text_add(out, "", 1);
        } else if (option == 'c' || option == 's') {
            put_text(L, out, option, size, arg++);
        } else {
            apply_control_option(&f, option);
        }
    }
    text_push(L, out, from);
    return 1;
}

static uint64_t read_bytes(const uint8_t *at, size_t size, bool big_endian)
{
    uint64_t value = 0;
    for (size_t i = 0; i < size; i++) {
        value = value << 8 | at[big_endian ? i : size - 1 - i];
    }
    return value;
}

static void push_integer(lua_State *L, uint64_t value, size_t size, bool is_signed)
{
    uint64_t sign = ~0ULL << ((size * 8 - 1) & 63);
    if (is_signed && (value & sign) != 0) {
        value |= sign;
    }
    lua_pushnumber(L, is_signed ? (double)(int64_t)value : (double)value);
}

static void push_real(lua_State *L, uint64_t raw, size_t size)
{
    uint32_t bits32 = (uint32_t)raw;
    float f;
    double d;
    memcpy(&f, &bits32, sizeof f);
    memcpy(&d, &raw, sizeof d);
    lua_pushnumber(L, size == 4 ? (double)f : d);
}

static void check_room(lua_State *L, slice_t data, size_t at, size_t size)
{
    luaL_argcheck(L, size <= data.len && at <= data.len - size, 2, "data string too short");
}

/* Pops and returns the previously unpacked value, which is the length for the option c0. */
static size_t pop_length(lua_State *L, slice_t data, size_t at, int *n)
{
    if (*n == 0 || !lua_isnumber(L, -1)) {
        luaL_error(L, "format 'c0' needs a previous size");
    }
    size_t size = integer_of(lua_tonumber(L, -1));
    lua_pop(L, 1);
    --*n;
    check_room(L, data, at, size);
    return size;
}

/* Unpacks one option at offset `at`, pushes its value if it has one, and returns the bytes consumed. *n counts the
 * pushed values. */
static size_t unpack_option(struct format *f, char option, size_t size, slice_t data, size_t at, int *n)
{
    lua_State *L = f->L;
    if (is_integer(option)) {
        push_integer(L, read_bytes(data.ptr + at, size, f->big_endian), size, is_lower_case(option));
    } else if (option == 'f' || option == 'd') {
        push_real(L, read_bytes(data.ptr + at, size, f->big_endian), size);
    } else if (option == 'c') {
        size = size == 0 ? pop_length(L, data, at, n) : size;
        lua_pushlstring(L, (const char *)data.ptr + at, size);
    } else if (option == 's') {
        const uint8_t *end = memchr(data.ptr + at, 0, data.len - at);
        meter_charge(meter->has_ceiling && end != NULL ? 0 : (data.len - at) / 8);
        if (end == NULL) {
            luaL_error(L, "unfinished string in data");
        }
        size = (size_t)(end - data.ptr) - at;
        lua_pushlstring(L, (const char *)data.ptr + at, size++);
    } else {
        if (option != 'x') {
            apply_control_option(f, option);
        }
        return size;
    }
    ++*n;
    return size;
}

static int struct_unpack(lua_State *L)
{
    struct format f = format_of(L);
    size_t length = 0;
    const char *text = luaL_checklstring(L, 2, &length);
    size_t at = (size_t)luaL_optinteger(L, 3, 1);
    int n = 0;
    luaL_argcheck(L, at > 0, 3, "offset must be 1 or greater");
    at--;
    while (*f.at != '\0') {
        char option = *f.at++;
        size_t size = size_of(&f, option);
        at += padding(&f, option, size, at);
        check_room(L, slice_of(text, length), at, size);
        luaL_checkstack(L, 2, "too many results");
        at += unpack_option(&f, option, size, slice_of(text, length), at, &n);
    }
    lua_pushinteger(L, (lua_Integer)at + 1);
    return n + 1;
}

static int struct_size(lua_State *L)
{
    struct format f = format_of(L);
    size_t at = 0;
    while (*f.at != '\0') {
        char option = *f.at++;
        size_t size = size_of(&f, option);
        at += padding(&f, option, size, at);
        luaL_argcheck(L, option != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(L, option != 'c' || size > 0, 1, "option 'c0' has no fixed size");
        if (!is_decimal_digit(option) && !is_lower_case(option | 32)) {
            apply_control_option(&f, option);
        }
        at += size;
    }
    lua_pushinteger(L, (lua_Integer)at);
    return 1;
}

int luaopen_struct(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    return 1;
}
