/* Reads and writes the table fields that the engine itself uses in almost every run.
 *
 * From cluster version 8 on, their names are interned once, in each script's image. Runs of earlier versions intern a
 * name whenever they use it, because that determines their addresses and their work. */
#ifndef SYN_LUA_LUA_FIELDS_H
#define SYN_LUA_LUA_FIELDS_H

#include <lua.h>
#include <stdbool.h>

enum field {
    FIELD_KEYS,
    FIELD_ARGV,
    FIELD_OK,
    FIELD_ERR,
    FIELD_DOUBLE,
    FIELD_BIG_NUMBER,
    FIELD_VERBATIM_STRING,
    FIELD_FORMAT,
    FIELD_STRING,
    FIELD_MAP,
    FIELD_SET,
    FIELDS
};

/* Interns the names, protects them from the garbage collector, and stores their addresses in `names`. These are the
 * same in every image, provided that nothing else is allocated first. */
void fields_intern(lua_State *L, void *names[FIELDS]);

/* Pops a value and stores it in a field of the table at `index`, which is LUA_GLOBALSINDEX or -2. The table must have
 * no __newindex metamethod. */
void field_set(lua_State *L, int index, enum field field);

/* Pushes a field of the table on top of the stack and returns true, if the field has the Lua type `type`. Otherwise it
 * leaves the stack unchanged. */
bool field_get(lua_State *L, enum field field, int type);

#endif
