/* Implements math.random and math.randomseed with the same sequence as Redis, that of POSIX lrand48. The state advances
 * as x = (x * 0x5DEECE66D + 11) mod 2^48, and its upper 31 bits are the output. */
#include "lua/interpreter.h"
#include "lua/metered_libc.h"

#define MULTIPLIER 0x5DEECE66DULL
#define MODULO_MASK ((1ULL << 48) - 1)

uint64_t random_seeded(int32_t seed)
{
    return ((uint64_t)(uint32_t)seed << 16) | 0x330E;
}

static int math_random(lua_State *L)
{
    struct scripts *s = script_running();
    s->drew_random = true;
    s->random = (s->random * MULTIPLIER + 11) & MODULO_MASK;
    double fraction = (double)((s->random >> 17) % INT32_MAX) / INT32_MAX;
    int n = lua_gettop(L);
    if (n == 0) {
        lua_pushnumber(L, fraction);
        return 1;
    }
    if (n > 2) {
        return luaL_error(L, "wrong number of arguments");
    }
    int from = n == 2 ? luaL_checkint(L, 1) : 1, to = luaL_checkint(L, n);
    luaL_argcheck(L, from <= to, n, "interval is empty");
    lua_pushnumber(L, metered_floor(fraction * (double)((int64_t)to - from + 1)) + from);
    return 1;
}

static int math_randomseed(lua_State *L)
{
    script_running()->random = random_seeded((int32_t)luaL_checkint(L, 1));
    script_running()->set_seed = true;
    return 0;
}

void random_open(lua_State *L)
{
    lua_pushcfunction(L, math_random);
    lua_setfield(L, -2, "random");
    lua_pushcfunction(L, math_randomseed);
    lua_setfield(L, -2, "randomseed");
}
