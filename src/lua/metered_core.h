/* Declares wrappers of Lua's core functions that count their work towards a script's limit (meter.h), and the
 * originals. A wrapper has the original's name, and tools/codegen/metered_lua.py renames the original to core_<name>.
 * The struct types are those of lua_internals.h. */
#ifndef SYN_LUA_METERED_CORE_H
#define SYN_LUA_METERED_CORE_H

#include <lauxlib.h>
#include <lua.h>

struct lua_compilation;
struct lua_expression;
struct lua_table;
struct lua_string;
struct lua_value;

/* Lua's own hash covers every byte of a string only below this length. */
enum { LONG_STRING_BYTES = 32 };

/* The allocator for lua_newstate(). It uses the current run's arena, and aborts the run if the arena is full. */
void *metered_lua_alloc(void *unused, void *block, size_t old_bytes, size_t bytes);

/* Each wrapper behaves like Lua's function of the same name, but charges the current run and may abort it. The luaH_set
 * functions raise a Lua error for a read-only library table. */
const struct lua_value *luaH_getstr(struct lua_table *t, struct lua_string *key);
const struct lua_value *luaH_getnum(struct lua_table *t, int key);
const struct lua_value *luaH_get(struct lua_table *t, const struct lua_value *key);
struct lua_value *luaH_set(struct lua_State *L, struct lua_table *t, const struct lua_value *key);
struct lua_value *luaH_setnum(struct lua_State *L, struct lua_table *t, int key);
struct lua_value *luaH_setstr(struct lua_State *L, struct lua_table *t, struct lua_string *key);
int luaH_next(struct lua_State *L, struct lua_table *t, struct lua_value *key);
int luaH_getn(struct lua_table *t);
struct lua_string *luaS_newlstr(struct lua_State *L, const char *bytes, size_t size);
int luaD_precall(struct lua_State *L, struct lua_value *function, int results);
int luaD_poscall(struct lua_State *L, struct lua_value *first);
void luaD_call(struct lua_State *L, struct lua_value *function, int results);
void luaC_step(struct lua_State *L);
void luaK_concat(struct lua_compilation *function, int *list, int other);
void luaK_infix(struct lua_compilation *function, int operation, struct lua_expression *left);

/* Lua's original functions, which the wrappers call. */
extern void core_luaD_call(struct lua_State *L, struct lua_value *function, int results);
extern void core_luaC_step(struct lua_State *L);
extern void core_luaK_concat(struct lua_compilation *function, int *list, int other);
extern void core_luaK_infix(struct lua_compilation *function, int operation, struct lua_expression *left);
extern const struct lua_value *core_luaH_getstr(struct lua_table *t, struct lua_string *key);
extern const struct lua_value *core_luaH_getnum(struct lua_table *t, int key);
extern const struct lua_value *core_luaH_get(struct lua_table *t, const struct lua_value *key);
extern struct lua_value *core_luaH_set(struct lua_State *L, struct lua_table *t, const struct lua_value *key);
extern struct lua_value *core_luaH_setnum(struct lua_State *L, struct lua_table *t, int key);
extern struct lua_value *core_luaH_setstr(struct lua_State *L, struct lua_table *t, struct lua_string *key);
extern int core_luaH_next(struct lua_State *L, struct lua_table *t, struct lua_value *key);
extern int core_luaH_getn(struct lua_table *t);
extern struct lua_string *core_luaS_newlstr(struct lua_State *L, const char *bytes, size_t size);
extern int core_luaD_precall(struct lua_State *L, struct lua_value *function, int results);
extern int core_luaD_poscall(struct lua_State *L, struct lua_value *first);

/* The wrapper and the original of the function that raises every Lua error. */
__attribute__((noreturn)) void luaD_throw(struct lua_State *L, int status);
extern __attribute__((noreturn)) void core_luaD_throw(struct lua_State *L, int status);

/* cjson calls these instead of lua_tolstring and luaL_checklstring. They charge for each byte of the string. */
const char *metered_lua_tolstring(lua_State *L, int index, size_t *size);
const char *metered_luaL_checklstring(lua_State *L, int index, size_t *size);

/* The originals of wrapped functions that lua.h and lauxlib.h declare. */
extern void core_luaL_addlstring(luaL_Buffer *b, const char *bytes, size_t size);
extern void core_luaL_addvalue(luaL_Buffer *b);
extern void core_luaL_pushresult(luaL_Buffer *b);
extern char *core_luaL_prepbuffer(luaL_Buffer *b);
extern int core_lua_checkstack(lua_State *L, int size);
extern int core_lua_pcall(lua_State *L, int arguments, int results, int handler);
extern int core_lua_resume(lua_State *L, int arguments);
extern int core_lua_setmetatable(lua_State *L, int index);

/* Lua's internal function that makes room for `n` more values on the stack. It is not wrapped. */
extern void luaD_growstack(struct lua_State *L, int n);

/* Lua's internal function that rehashes the interned strings into `size` chains, a power of two. It is not wrapped. */
extern void luaS_resize(struct lua_State *L, int size);

/* Lua's internal function that raises a runtime error with a formatted message. It is not wrapped. */
extern __attribute__((noreturn, format(printf, 2, 3))) void luaG_runerror(struct lua_State *L, const char *format, ...);

#endif
