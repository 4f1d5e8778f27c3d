/* Returns a Lua state to a script's image by copying only the parts that a run can write to.
 *
 * Most of an image is strings, compiled code and the libraries' read-only tables. Lua writes to those only when it
 * collects garbage or resizes its table of interned strings, and most runs do neither. */
#ifndef SYN_LUA_STATE_RESET_H
#define SYN_LUA_STATE_RESET_H

#include <lua.h>

#include "lua/arena.h"

enum { STATE_RANGES_MAX = 8, STATE_TABLES_MAX = 24 };

/* The writable parts of the Lua state that have the same place in all images. Places are offsets in the arena. */
struct state_reset {
    struct arena *arena;
    const lua_State *lua;
    struct {
        uint32_t at, bytes;
    } ranges[STATE_RANGES_MAX];
    /* Each table has a byte in which Lua caches the metamethods that the table lacks. */
    uint32_t table_flags[STATE_TABLES_MAX];
    uint32_t n_ranges, n_tables;
};

/* Finds the writable parts of a state that libraries_open() has just returned. It does not change the state. */
void state_reset_init(struct state_reset *r, struct arena *arena, lua_State *L);

/* Enlarges the table of interned strings, so that a typical run does not resize it. It may abort the current run. */
void state_reserve_strings(lua_State *L);

/* Makes the arena equal to `image` again. The arena must have been sealed and equal to `image` before the last run, and
 * that run must not have collected garbage. Returns false, and changes nothing, if the whole image must be copied. */
bool state_reset(const struct state_reset *r, const uint8_t *image);

#endif
