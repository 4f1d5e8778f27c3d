/* Implements the access to the engine's own table fields (lua_fields.h). */
#include "lua/lua_fields.h"

#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "lua/metered_core.h"

static const char *const NAMES[FIELDS] = {[FIELD_KEYS] = "KEYS",
                                          [FIELD_ARGV] = "ARGV",
                                          [FIELD_OK] = "ok",
                                          [FIELD_ERR] = "err",
                                          [FIELD_DOUBLE] = "double",
                                          [FIELD_BIG_NUMBER] = "big_number",
                                          [FIELD_VERBATIM_STRING] = "verbatim_string",
                                          [FIELD_FORMAT] = "format",
                                          [FIELD_STRING] = "string",
                                          [FIELD_MAP] = "map",
                                          [FIELD_SET] = "set"};

void fields_intern(lua_State *L, void *names[FIELDS])
{
    for (int i = 0; i < FIELDS; i++) {
        struct lua_string *name = luaS_newlstr(L, NAMES[i], strlen(NAMES[i]));
        name->marked |= LUA_FIXED_MARK;
        names[i] = name;
    }
}

void field_set(lua_State *L, int index, enum field field)
{
    const struct scripts *s = script_running();
    if (!s->has_image) {
        lua_setfield(L, index, NAMES[field]);
        return;
    }
    struct lua_value *value = ((struct lua_thread *)L)->top++;
    value[0] = value[-1];
    value[-1] = (struct lua_value){.as.object = s->memory->field_names[field], .type = LUA_TSTRING};
    lua_rawset(L, index == LUA_GLOBALSINDEX ? index : index - 1);
}

bool field_get(lua_State *L, enum field field, int type)
{
    const struct scripts *s = script_running();
    struct lua_thread *thread = (struct lua_thread *)L;
    if (s->has_image) {
        *thread->top = *luaH_getstr(thread->top[-1].as.object, s->memory->field_names[field]);
        thread->top++;
    } else {
        lua_pushstring(L, NAMES[field]);
        lua_rawget(L, -2);
    }
    bool found = thread->top[-1].type == type;
    thread->top -= !found;
    return found;
}
