/* Implements the cmsgpack library, which converts between Lua values and MessagePack (github.com/msgpack/msgpack,
 * spec.md). As in Redis 7.0, a number takes its shortest form, a table with the keys 1..n becomes an array, and tables
 * nested deeper than NESTING_MAX become nil. */
#include <float.h>
#include <limits.h>
#include <math.h>

#include "lua/interpreter.h"
#include "lua/metered_libc.h"

enum { NESTING_MAX = 16 };

static void put(struct buf *out, uint8_t head, uint64_t value, int bytes)
{
    uint8_t raw[9] = {head};
    for (int i = 0; i < bytes; i++) {
        raw[1 + i] = (uint8_t)(value >> (8 * (bytes - 1 - i)));
    }
    text_add(out, raw, (size_t)bytes + 1);
}

/* Writes the header of a string, array or map of length `n` in its shortest form. A length below `small` is stored in
 * the type byte `fixed`. `first8` and `first16` are the type bytes for 8-bit and 16-bit lengths; `first8` is 0 if the
 * type has no such form. */
static void put_count(struct buf *out, uint8_t fixed, uint64_t small, uint8_t first8, uint8_t first16, uint64_t n)
{
    if (n < small) {
        put(out, (uint8_t)(fixed | n), 0, 0);
    } else if (n <= UINT8_MAX && first8 != 0) {
        put(out, first8, n, 1);
    } else if (n <= UINT16_MAX) {
        put(out, first16, n, 2);
    } else {
        put(out, (uint8_t)(first16 + 1), n, 4);
    }
}

static void put_integer(struct buf *out, int64_t n)
{
    if (n >= -32 && n <= INT8_MAX) {
        put(out, (uint8_t)n, 0, 0);
        return;
    }
    uint64_t magnitude =
        n >= 0 ? (uint64_t)n : ~(uint64_t)n << 1; /* a negative number needs one more bit for its sign */
    int power = magnitude <= UINT8_MAX ? 0 : magnitude <= UINT16_MAX ? 1 : magnitude <= UINT32_MAX ? 2 : 3;
    put(out, (uint8_t)((n >= 0 ? 0xcc : 0xd0) + power), (uint64_t)n, 1 << power);
}

static void put_number(struct buf *out, double n)
{
    float f = n > FLT_MAX || n < -FLT_MAX ? (float)copysign(INFINITY, n) : (float)n;
    uint32_t bits32;
    uint64_t bits64;
    if (n >= -TWO_TO_63 && n < TWO_TO_63 && (double)(int64_t)n == n) {
        put_integer(out, (int64_t)n);
    } else if (isnan(n)) {
        put(out, 0xcb, 0xfff8ULL << 48, 8); /* one canonical NaN on all processors */
    } else if ((double)f == n) {
        memcpy(&bits32, &f, sizeof bits32);
        put(out, 0xca, bits32, 4);
    } else {
        memcpy(&bits64, &n, sizeof bits64);
        put(out, 0xcb, bits64, 8);
    }
}

/* Returns true if the keys of the table on top of the stack are exactly 1..n. */
static bool is_list(lua_State *L)
{
    double max = 0, n = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1), n++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (key <= 0 || key > INT_MAX || key != metered_floor(key)) {
            lua_pop(L, 2);
            return false;
        }
        max = key > max ? key : max;
    }
    return max == n;
}

static void put_any(lua_State *L, struct buf *out, int level);

static void put_table(lua_State *L, struct buf *out, int level)
{
    if (is_list(L)) {
        size_t n = lua_objlen(L, -1);
        put_count(out, 0x90, 16, 0, 0xdc, n);
        for (size_t i = 1; i <= n; i++) {
            lua_rawgeti(L, -1, (int)i);
            put_any(L, out, level + 1);
        }
        return;
    }
    uint64_t n = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
        n++;
    }
    put_count(out, 0x80, 16, 0, 0xde, n);
    for (lua_pushnil(L); lua_next(L, -2);) {
        lua_pushvalue(L, -2);
        put_any(L, out, level + 1);
        put_any(L, out, level + 1);
    }
}

/* Encodes the value on top of the stack, and pops it. */
static void put_any(lua_State *L, struct buf *out, int level)
{
    luaL_checkstack(L, 5, "in cmsgpack.pack");
    size_t size = 0;
    switch (lua_type(L, -1)) {
    case LUA_TSTRING: {
        const char *text = lua_tolstring(L, -1, &size);
        put_count(out, 0xa0, 32, 0xd9, 0xda, size);
        text_add(out, text, size);
        break;
    }
    case LUA_TNUMBER:
        put_number(out, lua_tonumber(L, -1));
        break;
    case LUA_TBOOLEAN:
        put(out, lua_toboolean(L, -1) ? 0xc3 : 0xc2, 0, 0);
        break;
    case LUA_TTABLE:
        if (level < NESTING_MAX) {
            put_table(L, out, level);
            break;
        }
        __attribute__((fallthrough));
    default:
        put(out, 0xc0, 0, 0);
        break;
    }
    lua_pop(L, 1);
}

static int cmsgpack_pack(lua_State *L)
{
    int n = lua_gettop(L);
    if (n == 0) {
        return luaL_argerror(L, 0, "MessagePack pack needs input.");
    }
    struct buf *out = &script_running()->text;
    size_t from = out->len;
    for (int i = 1; i <= n; i++) {
        luaL_checkstack(L, 1, "in cmsgpack.pack");
        lua_pushvalue(L, i);
        put_any(L, out, 0);
    }
    text_push(L, out, from);
    return 1;
}

/* --- Decoding. The input is untrusted, and malformed input raises a Lua error. */

static uint64_t read_uint(lua_State *L, slice_t *in, size_t bytes)
{
    if (in->len < bytes) {
        luaL_error(L, "Missing bytes in input.");
    }
    uint64_t value = 0;
    for (size_t i = 0; i < bytes; i++) {
        value = value << 8 | in->ptr[i];
    }
    *in = slice_of(in->ptr + bytes, in->len - bytes);
    return value;
}

static void decode_string(lua_State *L, slice_t *in, uint64_t size)
{
    if (in->len < size) {
        luaL_error(L, "Missing bytes in input.");
    }
    lua_pushlstring(L, (const char *)in->ptr, size);
    *in = slice_of(in->ptr + size, in->len - size);
}

static void decode_value(lua_State *L, slice_t *in);

static void decode_array(lua_State *L, slice_t *in, uint64_t n)
{
    luaL_checkstack(L, 2, "in function mp_decode_to_lua_array");
    lua_newtable(L);
    for (uint64_t i = 1; i <= n; i++) {
        lua_pushnumber(L, (double)i);
        decode_value(L, in);
        lua_rawset(L, -3);
    }
}

static void decode_map(lua_State *L, slice_t *in, uint64_t n)
{
    luaL_checkstack(L, 3, "in function mp_decode_to_lua_hash");
    lua_newtable(L);
    for (uint64_t i = 0; i < n; i++) {
        decode_value(L, in);
        decode_value(L, in);
        lua_rawset(L, -3);
    }
}

static void decode_float(lua_State *L, slice_t *in, size_t bytes)
{
    uint64_t raw = read_uint(L, in, bytes);
    uint32_t bits32 = (uint32_t)raw;
    float f;
    double d;
    memcpy(&f, &bits32, sizeof f);
    memcpy(&d, &raw, sizeof d);
    lua_pushnumber(L, bytes == 4 ? (double)f : d);
}

static void decode_signed(lua_State *L, slice_t *in, size_t bytes)
{
    uint64_t raw = read_uint(L, in, bytes), sign = 1ULL << (8 * bytes - 1);
    lua_pushnumber(L, (double)(int64_t)((raw ^ sign) - sign));
}

/* Decodes a value whose type byte `head` is in the range 0xc0 to 0xdf. */
static void decode_long_form(lua_State *L, slice_t *in, uint8_t head)
{
    switch (head) {
    case 0xc0:
        lua_pushnil(L);
        break;
    case 0xc2:
        lua_pushboolean(L, 0);
        break;
    case 0xc3:
        lua_pushboolean(L, 1);
        break;
    case 0xca:
        decode_float(L, in, 4);
        break;
    case 0xcb:
        decode_float(L, in, 8);
        break;
    case 0xcc:
    case 0xcd:
    case 0xce:
    case 0xcf:
        lua_pushnumber(L, (double)read_uint(L, in, (size_t)1 << (head - 0xcc)));
        break;
    case 0xd0:
    case 0xd1:
    case 0xd2:
    case 0xd3:
        decode_signed(L, in, (size_t)1 << (head - 0xd0));
        break;
    case 0xd9:
    case 0xda:
    case 0xdb:
        decode_string(L, in, read_uint(L, in, (size_t)1 << (head - 0xd9)));
        break;
    case 0xdc:
    case 0xdd:
        decode_array(L, in, read_uint(L, in, (size_t)2 << (head - 0xdc)));
        break;
    case 0xde:
    case 0xdf:
        decode_map(L, in, read_uint(L, in, (size_t)2 << (head - 0xde)));
        break;
    default:
        /* Redis' cmsgpack does not support the bin and ext types either. */
        luaL_error(L, "Bad data format in input.");
    }
}

static void decode_value(lua_State *L, slice_t *in)
{
    luaL_checkstack(L, 1, "in function mp_decode_to_lua_type");
    uint8_t head = (uint8_t)read_uint(L, in, 1);
    if (head < 0x80 || head >= 0xe0) {
        lua_pushnumber(L, (int8_t)head);
    } else if (head < 0x90) {
        decode_map(L, in, head & 15);
    } else if (head < 0xa0) {
        decode_array(L, in, head & 15);
    } else if (head < 0xc0) {
        decode_string(L, in, head & 31);
    } else {
        decode_long_form(L, in, head);
    }
}

/* Decodes up to `max` values from offset `from` of argument 1. The first result is the offset of the next value, or -1
 * at the end of the input. If `max` and `from` are both 0, it returns all values and no offset. */
static int unpack(lua_State *L, int max, int from)
{
    size_t size = 0;
    const char *text = luaL_checklstring(L, 1, &size);
    if (from < 0 || max < 0) {
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", from, (int)size);
    }
    if ((size_t)from > size) {
        return luaL_error(L, "Start offset %d greater than input length %d.", from, (int)size);
    }
    slice_t in = slice_of(text + from, size - (size_t)from);
    bool all = max == 0 && from == 0;
    int n = 0;
    lua_settop(L, 1);
    while (in.len > 0 && (all || n < max)) {
        decode_value(L, &in);
        n++;
    }
    if (all) {
        return n;
    }
    luaL_checkstack(L, 1, "in function mp_unpack_full");
    lua_pushinteger(L, in.len == 0 ? -1 : (lua_Integer)(size - in.len));
    lua_insert(L, 2);
    return n + 1;
}

static int cmsgpack_unpack(lua_State *L)
{
    return unpack(L, 0, 0);
}
static int cmsgpack_unpack_one(lua_State *L)
{
    return unpack(L, 1, luaL_optint(L, 2, 0));
}

static int cmsgpack_unpack_limit(lua_State *L)
{
    int max = luaL_checkint(L, 2);
    return unpack(L, max, luaL_optint(L, 3, 0));
}

int luaopen_cmsgpack(lua_State *L)
{
    static const luaL_Reg functions[] = {{"pack", cmsgpack_pack},
                                         {"unpack", cmsgpack_unpack},
                                         {"unpack_one", cmsgpack_unpack_one},
                                         {"unpack_limit", cmsgpack_unpack_limit},
                                         {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    lua_pushliteral(L, "cmsgpack");
    lua_setfield(L, -2, "_NAME");
    return 1;
}
