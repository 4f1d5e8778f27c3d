/* Replaces some functions of Lua's base library, either to match Redis' changes or because the originals could run for
 * long without counting towards the script's work limit (meter.h). */
#include <limits.h>

#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "lua/metered_core.h"
#include "utils/mutant.h"

/* Lua's own limit on the number of stack slots of one C function. */
enum { VALUES_MAX = 8000 };

struct source {
    slice_t text;
    bool is_code, is_read;
};

static const char *read_source(lua_State *L, void *arg, size_t *size)
{
    (void)L;
    struct source *source = arg;
    /* Lua recognizes bytecode by its first byte. A leading space makes it parse the input as source text instead, so
     * bytecode is never loaded. */
    if (source->is_code && !MUTANT("LUA_BYTECODE")) {
        source->is_code = false;
        *size = 1;
        return " ";
    }
    *size = source->is_read ? 0 : source->text.len;
    source->is_read = true;
    return *size > 0 ? (const char *)source->text.ptr : NULL;
}

/* Lua's compiler scans a whole list of jumps for each new element. Under a ceiling that is charged as it happens
 * (luaK_concat). Otherwise the charge is for the worst case, which is quadratic in the text's length.
 * The garbage collector is stopped while compiling, because it cannot see the compiler's reference to the chunk name
 * and could free it (CVE-2025-49844). */
bool script_load(lua_State *L, slice_t text, const char *name)
{
    enum { WORK_PER_BYTE = 16, SQUARE_SHARE = 128 };
    meter_charge(WORK_PER_BYTE * text.len + (meter->has_ceiling ? 0 : text.len * text.len / SQUARE_SHARE));
    meter->text_bytes += text.len;
    struct source source = {text, text.len > 0 && text.ptr[0] == LUA_SIGNATURE[0], false};
    struct lua_global_state *global = ((struct lua_thread *)L)->global;
    size_t gc_threshold = global->gc_threshold;
    lua_gc(L, LUA_GCSTOP, 0);
    int status = lua_load(L, read_source, &source, name);
    if (meter->has_ceiling) {
        global->gc_threshold = gc_threshold;
    } else if (meter->gc_running) {
        lua_gc(L, LUA_GCRESTART, 0);
    }
    return status == 0;
}

/* Compiles `text` and returns what Lua's load functions return: the function, or nil and an error message. */
static int load_text(lua_State *L, slice_t text, const char *name)
{
    if (script_load(L, text, name)) {
        return 1;
    }
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

static int base_loadstring(lua_State *L)
{
    size_t size = 0;
    const char *text = luaL_checklstring(L, 1, &size);
    return load_text(L, slice_of(text, size), luaL_optstring(L, 2, text));
}

/* Calls the reader function in argument 1 until it returns nil or an empty string, and pushes the concatenated
 * pieces. */
static int join_pieces(lua_State *L)
{
    struct buf *b = &script_running()->text;
    size_t from = b->len, size = 1;
    while (size > 0) {
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        size = 0;
        if (!lua_isnil(L, -1) && !lua_isstring(L, -1)) {
            return luaL_error(L, "reader function must return a string");
        }
        const char *piece = lua_tolstring(L, -1, &size);
        text_add(b, piece, size);
        lua_pop(L, 1);
    }
    text_push(L, b, from);
    return 1;
}

static int base_load(lua_State *L)
{
    const char *name = luaL_optstring(L, 2, "=(load)");
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_pushcfunction(L, join_pieces);
    lua_pushvalue(L, 1);
    if (lua_pcall(L, 1, 1, 0) != 0) {
        lua_pushnil(L);
        lua_insert(L, -2);
        return 2;
    }
    size_t size = 0;
    const char *text = lua_tolstring(L, -1, &size);
    return load_text(L, slice_of(text, size), name);
}

/* Implements Redis' pcall. If the error is a table with an `err` field, as redis.call raises it, the script gets that
 * field's text instead of the table. */
static int base_pcall(lua_State *L)
{
    if (lua_gettop(L) == 0) {
        /* Without arguments, pcall must return an error as in Redis. Calling a boolean produces one. */
        lua_pushboolean(L, 1);
    }
    bool ok = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0) == 0;
    if (!ok && lua_istable(L, -1)) {
        lua_getfield(L, -1, "err");
        if (lua_isstring(L, -1)) {
            lua_replace(L, -2);
        } else {
            lua_pop(L, 1);
        }
    }
    luaL_checkstack(L, 1, "too many results");
    lua_pushboolean(L, ok);
    lua_insert(L, 1);
    return lua_gettop(L);
}

/* Wraps Lua's lua_pcall (tools/codegen/metered_lua.py). A library function that an error interrupts leaves its partial
 * string in the engine's `text` buffer. Lua catches errors only here and in lua_resume, so both truncate that
 * buffer. */
int lua_pcall(lua_State *L, int arguments, int results, int handler)
{
    size_t old_len = script_running()->text.len;
    int status = core_lua_pcall(L, arguments, results, handler);
    script_running()->text.len = old_len;
    return status;
}

int lua_resume(lua_State *L, int arguments)
{
    size_t old_len = script_running()->text.len;
    int status = core_lua_resume(L, arguments);
    script_running()->text.len = old_len;
    return status;
}

static int base_unpack(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    int from = luaL_optint(L, 2, 1);
    int to = lua_isnoneornil(L, 3) ? (int)lua_objlen(L, 1) : luaL_checkint(L, 3);
    int64_t n = (int64_t)to - from + 1;
    if (n <= 0) {
        return 0;
    }
    if (script_running()->has_image && n <= VALUES_MAX) {
        /* lua_checkstack would count this function's own arguments against the limit. */
        meter_charge((uint64_t)n * 2);
        const struct lua_thread *thread = (const void *)L;
        if (thread->stack_last - thread->top <= n) {
            luaD_growstack(L, (int)n);
        }
    } else if (n >= VALUES_MAX || !lua_checkstack(L, (int)n)) {
        return luaL_error(L, "too many results to unpack");
    }
    for (int64_t i = from; i <= to; i++) {
        lua_rawgeti(L, 1, (int)i);
    }
    return (int)n;
}

/* Implements collectgarbage. Only "collect" and "count" do anything, because a script that could tune the collector
 * could make it run all the time. */
static int base_collectgarbage(lua_State *L)
{
    static const char *const options[] = {"collect", "count",    "step",       "stop",
                                          "restart", "setpause", "setstepmul", NULL};
    enum { COLLECT, COUNT, STEP };
    switch (luaL_checkoption(L, 1, "collect", options)) {
    case COLLECT:
        if (meter->has_ceiling) {
            collect_garbage(L);
            lua_pushinteger(L, 0);
            return 1;
        }
        meter->has_collected = true;
        meter_charge(arena_used(meter->arena) / 4);
        lua_pushinteger(L, lua_gc(L, LUA_GCCOLLECT, 0));
        return 1;
    case COUNT:
        lua_pushnumber(L, lua_gc(L, LUA_GCCOUNT, 0) + (double)lua_gc(L, LUA_GCCOUNTB, 0) / 1024);
        return 1;
    case STEP:
        lua_pushboolean(L, 0);
        return 1;
    default:
        lua_pushinteger(L, 0);
        return 1;
    }
}

/* Wraps the library's bit.tohex, which is upvalue 1 and mishandles a digit count of INT_MIN (CVE-2024-31449). Adding
 * 2^52 + 2^51 moves the integer into the low 32 bits of the double, which is how the library converts its arguments. */
static int bit_tohex(lua_State *L)
{
    double moved = lua_tonumber(L, 2) + 6755399441055744.0;
    uint64_t bits = 0;
    memcpy(&bits, &moved, sizeof bits);
    if ((uint32_t)bits == 1U << 31) {
        lua_pushinteger(L, -INT_MAX);
        lua_replace(L, 2);
    }
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

void bit_open(lua_State *L)
{
    lua_getfield(L, -1, "tohex");
    lua_pushcclosure(L, bit_tohex, 1);
    lua_setfield(L, -2, "tohex");
}

void base_open(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"load", base_load},     {"loadstring", base_loadstring},         {"pcall", base_pcall},
        {"unpack", base_unpack}, {"collectgarbage", base_collectgarbage}, {NULL, NULL}};
    for (const luaL_Reg *f = functions; f->name != NULL; f++) {
        lua_pushcfunction(L, f->func);
        lua_setglobal(L, f->name);
    }
}
