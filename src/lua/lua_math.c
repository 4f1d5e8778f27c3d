/* Replaces the functions of `math` that take two numbers. Lua's own check both in the arguments of one C call, whose
 * order depends on the processor, and with it the error if both are wrong. */
#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "lua/metered_libc.h"
#include "lua/x86_results.h"

/* Reads both arguments, from right to left on x86-64. */
static void check_numbers(lua_State *L, double *x, double *y)
{
    if (x86_results_apply()) {
        *y = luaL_checknumber(L, 2);
        *x = luaL_checknumber(L, 1);
    } else {
        *x = luaL_checknumber(L, 1);
        *y = luaL_checknumber(L, 2);
    }
}

static int apply(lua_State *L, double (*function)(double, double))
{
    double x, y;
    check_numbers(L, &x, &y);
    lua_pushnumber(L, function(x, y));
    return 1;
}

static int math_atan2(lua_State *L)
{
    return apply(L, metered_atan2);
}

static int math_fmod(lua_State *L)
{
    return apply(L, metered_fmod);
}

static int math_pow(lua_State *L)
{
    return apply(L, metered_pow);
}

static int math_ldexp(lua_State *L)
{
    bool right_to_left = x86_results_apply();
    int power = right_to_left ? luaL_checkint(L, 2) : 0;
    double x = luaL_checknumber(L, 1);
    lua_pushnumber(L, metered_ldexp(x, right_to_left ? power : luaL_checkint(L, 2)));
    return 1;
}

/* The closures are changed in place, because new ones would move the addresses that scripts see. */
void math_open(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"atan2", math_atan2}, {"fmod", math_fmod}, {"pow", math_pow}, {"ldexp", math_ldexp}, {NULL, NULL}};
    for (const luaL_Reg *f = functions; f->name != NULL; f++) {
        lua_getfield(L, -1, f->name);
        ((struct lua_closure *)(uintptr_t)lua_topointer(L, -1))->function = f->func;
        lua_pop(L, 1);
    }
}
