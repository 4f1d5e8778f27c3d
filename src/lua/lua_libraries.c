/* Builds the environment that scripts see: our own libraries, and Lua's without the functions that reach outside the
 * state. It is built once, and every run starts from a copy. So no run sees data of another, and memory use is
 * identical on all replicas. */
#include <lualib.h>

#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "lua/metered_core.h"
#include "utils/assert.h"

int luaopen_bit(lua_State *L);
int luaopen_cjson(lua_State *L);

enum { HOOK_INSTRUCTIONS = 50 };

/* The globals to remove, because Redis lacks them or they use files or standard output. */
static const char *const REMOVED_GLOBALS[] = {"dofile", "getfenv", "loadfile", "newproxy", "print", "setfenv"};

/* Implements os.clock with the work that the script has done, which is the same on every replica. A unit of work
 * approximates a nanosecond. */
static int os_clock(lua_State *L)
{
    const struct scripts *s = script_running();
    meter_charge(WORK_NUMBER_TEXT);
    lua_pushnumber(L, (double)(*s->request->work - scripts_work_left(s)) / 1e9);
    return 1;
}

/* The table `os` of cluster version 9 is made on demand, because the table of globals must keep its layout
 * (state_reset.h). */
static int no_such_global(lua_State *L)
{
    size_t len = 0;
    const char *name = meter->has_ceiling && lua_type(L, 2) == LUA_TSTRING ? lua_tolstring(L, 2, &len) : "";
    if (slice_eq(slice_of(name, len), SLICE_LIT("os"))) {
        lua_createtable(L, 0, 1);
        lua_pushcfunction(L, os_clock);
        lua_setfield(L, -2, "clock");
        return 1;
    }
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'",
                      lua_isstring(L, 2) ? lua_tostring(L, 2) : luaL_typename(L, 2));
}

/* Runs when the memory use of a script without a ceiling passes m->collect_at. The first call for a script starts Lua's
 * incremental collector. Later calls do a full collection, because large objects can fill the arena before the
 * incremental one frees them. */
static void collect(lua_State *L, struct meter *m)
{
    if (!m->gc_running) {
        m->gc_running = m->has_collected = true;
        m->collect_at = SCRIPT_MEMORY_BYTES / 2;
        lua_gc(L, LUA_GCRESTART, 0);
        return;
    }
    meter_charge(arena_used(m->arena) / 4);
    lua_gc(L, LUA_GCCOLLECT, 0);
    size_t used = arena_used(m->arena), half = SCRIPT_MEMORY_BYTES / 2;
    m->collect_at = used < half / 2 ? half : used + (SCRIPT_MEMORY_BYTES - used) / 2;
}

static void on_instructions(lua_State *L, lua_Debug *at)
{
    (void)at;
    meter_charge(HOOK_INSTRUCTIONS * WORK_INSTRUCTION);
    if (arena_used(meter->arena) > meter->collect_at) {
        collect(L, meter);
    }
    if (lua_gethookcount(L) != HOOK_INSTRUCTIONS) {
        lua_sethook(L, on_instructions, LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
    }
}

static void open_library(lua_State *L, const char *name, lua_CFunction open)
{
    lua_pushcfunction(L, open);
    lua_pushstring(L, name);
    lua_call(L, 1, 1);
    if (name[0] != '\0' && lua_istable(L, -1)) {
        lua_setglobal(L, name);
    }
    lua_settop(L, 0);
}

static void patch_library(lua_State *L, const char *name, void (*change)(lua_State *L))
{
    lua_getglobal(L, name);
    change(L);
    lua_settop(L, 0);
}

static int open_all(lua_State *L)
{
    static const luaL_Reg libraries[] = {
        {"", luaopen_base},   {"table", luaopen_table}, {"string", luaopen_string},     {"math", luaopen_math},
        {"bit", luaopen_bit}, {"cjson", luaopen_cjson}, {"cmsgpack", luaopen_cmsgpack}, {"struct", luaopen_struct}};
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        open_library(L, libraries[i].name, libraries[i].func);
    }
    base_open(L);
    redis_open(L);
    patch_library(L, "bit", bit_open);
    patch_library(L, "math", random_open);
    patch_library(L, "math", math_open);
    patch_library(L, "string", strings_open);
    for (size_t i = 0; i < sizeof REMOVED_GLOBALS / sizeof REMOVED_GLOBALS[0]; i++) {
        lua_pushnil(L);
        lua_setglobal(L, REMOVED_GLOBALS[i]);
    }
    /* Create KEYS and ARGV with placeholder values. Each run replaces them. */
    lua_pushboolean(L, 0);
    lua_setglobal(L, "KEYS");
    lua_pushboolean(L, 0);
    lua_setglobal(L, "ARGV");
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, no_such_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, LUA_GLOBALSINDEX);
    return 0;
}

/* Asserts that the struct layouts in lua_internals.h match the linked Lua library. */
static void check_internals(lua_State *L)
{
    lua_createtable(L, 5, 3);
    const struct lua_table *t = lua_topointer(L, -1);
    syn_assert(t->type == LUA_TTABLE && t->log2_nodes == 2 && t->array_size == 5 && t->metatable == NULL);
    lua_pushliteral(L, "a text of 20 letters");
    const char *bytes = lua_tostring(L, -1);
    const struct lua_string *text = (const void *)(bytes - sizeof *text);
    lua_pushnumber(L, 7.5);
    lua_rawset(L, -3);
    syn_assert(text->type == LUA_TSTRING && text->size == 20);
    const struct lua_node *n = &t->nodes[text->hash & 3];
    syn_assert(n->key == (uintptr_t)text && n->key_type == LUA_TSTRING && n->value.as.number == 7.5 && n->next == NULL);
    const struct lua_thread *thread = (const void *)L;
    syn_assert(thread->top == thread->stack + 2 && thread->base == thread->top - 1 && thread->c_calls == 0);
    syn_assert(thread->global->strings_size > 0 && thread->global->strings_used < 4096);
    syn_assert(thread->global->allocate == metered_lua_alloc && thread->global->objects == (const void *)t);
    syn_assert(thread->global->total_bytes % 1024 == (size_t)lua_gc(L, LUA_GCCOUNTB, 0));
    lua_settop(L, 0);
}

/* A run with a ceiling hashes long strings differently, and would not find one that the libraries had interned. */
static void check_strings_are_short(const struct lua_global_state *global)
{
    for (int32_t i = 0; i < global->strings_size; i++) {
        for (const struct lua_string *s = global->strings[i]; s != NULL; s = s->next) {
            syn_assert(s->size < LONG_STRING_BYTES);
        }
    }
}

static int panic(lua_State *L)
{
    (void)L;
    meter_abort(SCRIPT_PANICKED);
}

lua_State *libraries_open(struct meter *m)
{
    m->left = INT64_MAX;
    meter = m;
    int why = setjmp(m->abort_jump);
    syn_assert(why == SCRIPT_NOT_ABORTED);
    lua_State *L = lua_newstate(metered_lua_alloc, NULL);
    syn_assert(L != NULL);
    lua_atpanic(L, panic);
    check_internals(L);
    syn_assert(lua_cpcall(L, (lua_CFunction)(void (*)(void))open_all, NULL) == 0);
    lua_gc(L, LUA_GCCOLLECT, 0);
    lua_gc(L, LUA_GCSTOP, 0);
    check_strings_are_short(((const struct lua_thread *)L)->global);
    lua_sethook(L, on_instructions, LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
    meter = NULL;
    return L;
}
