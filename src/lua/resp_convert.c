/* Converts values between Lua and RESP3. It follows the tables in redis.io/docs/interact/programmability/lua-api ("Data
 * type conversion"), and Redis 7.0's behaviour in cases that they do not cover. The commands that a script calls always
 * reply in RESP3, but the script sees the RESP2 equivalent unless it has called redis.setresp(3). */
#include "communication/resp.h"
#include "lua/interpreter.h"
#include "utils/assert.h"
#include "utils/limits.h"

static void push_slice(lua_State *L, slice_t s)
{
    lua_pushlstring(L, s.len > 0 ? (const char *)s.ptr : "", s.len);
}

static void push_in_table(lua_State *L, enum field field, slice_t s)
{
    lua_createtable(L, 0, 1);
    push_slice(L, s);
    field_set(L, -2, field);
}

/* Reads `n` values and pushes them as a Lua array. Under RESP2, maps and sets are converted this way too. */
static void push_list(lua_State *L, struct reader *r, uint32_t n, int resp)
{
    lua_createtable(L, (int)n, 0);
    for (uint32_t i = 1; i <= n; i++) {
        resp_to_lua(L, r, resp);
        lua_rawseti(L, -2, (int)i);
    }
}

static void push_map(lua_State *L, struct reader *r, uint32_t n, bool is_set)
{
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, (int)n);
    for (uint32_t i = 0; i < n; i++) {
        resp_to_lua(L, r, 3);
        if (is_set) {
            lua_pushboolean(L, 1);
        } else {
            resp_to_lua(L, r, 3);
        }
        if (lua_isnil(L, -2)) {
            lua_pop(L, 2);
        } else {
            lua_rawset(L, -3);
        }
    }
    field_set(L, -2, is_set ? FIELD_SET : FIELD_MAP);
}

static void push_double(lua_State *L, const struct resp_value *v)
{
    lua_createtable(L, 0, 1);
    lua_pushnumber(L, v->real);
    field_set(L, -2, FIELD_DOUBLE);
}

static void push_verbatim(lua_State *L, slice_t s)
{
    /* In a verbatim string, a three-letter format such as "txt" and a colon precede the text `s`. */
    enum { FORMAT = 3 };
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, 2);
    push_slice(L, s);
    field_set(L, -2, FIELD_STRING);
    push_slice(L, slice_of(s.ptr - FORMAT - 1, FORMAT));
    field_set(L, -2, FIELD_FORMAT);
    field_set(L, -2, FIELD_VERBATIM_STRING);
}

static void push_text(lua_State *L, const struct resp_value *v, int resp)
{
    if (resp == 2 || v->type == RT_BULK) {
        push_slice(L, v->str);
    } else if (v->type == RT_DOUBLE) {
        push_double(L, v);
    } else if (v->type == RT_VERBATIM) {
        push_verbatim(L, v->str);
    } else {
        push_in_table(L, FIELD_BIG_NUMBER, v->str);
    }
}

/* The recursion is bounded, because each level keeps a table on the Lua stack, whose size is limited. */
void resp_to_lua(lua_State *L, struct reader *r, int resp)
{
    struct resp_value v;
    syn_assert(resp_next(r, &v));
    luaL_checkstack(L, 6, "in an answer");
    switch (v.type) {
    case RT_INT:
        lua_pushnumber(L, (double)v.num);
        break;
    case RT_SIMPLE:
        push_in_table(L, FIELD_OK, v.str);
        break;
    case RT_ERROR:
        push_in_table(L, FIELD_ERR, v.str);
        break;
    case RT_NULL:
        resp == 2 ? lua_pushboolean(L, 0) : lua_pushnil(L);
        break;
    case RT_BOOL:
        resp == 2 ? lua_pushnumber(L, (double)v.num) : lua_pushboolean(L, (int)v.num);
        break;
    case RT_BULK:
    case RT_DOUBLE:
    case RT_VERBATIM:
    case RT_BIG:
        push_text(L, &v, resp);
        break;
    case RT_ARRAY:
    case RT_PUSH:
        push_list(L, r, v.count, resp);
        break;
    case RT_SET:
        resp == 2 ? push_list(L, r, v.count, resp) : push_map(L, r, v.count, true);
        break;
    case RT_MAP:
        resp == 2 ? push_list(L, r, v.count * 2, resp) : push_map(L, r, v.count, false);
        break;
    case RT_NONE:
        SYN_UNREACHABLE();
    }
}

/* The state of a conversion from Lua to RESP3. `out` must not grow beyond the length `end`. */
struct writer {
    lua_State *L;
    struct buf *out;
    size_t end;
    int resp, depth;
};

static bool put_any(struct writer *w);

static slice_t text_at(lua_State *L, int index)
{
    size_t n = 0;
    const char *s = lua_tolstring(L, index, &n);
    return slice_of(s, n);
}

/* Charges for `more` bytes of the reply, and returns true if there is room for them. */
static bool fits(const struct writer *w, size_t more)
{
    meter_charge_by_version(0, more);
    return w->out->len + more + 32 <= w->end;
}

static bool put_line(struct writer *w, char type)
{
    slice_t s = text_at(w->L, -1);
    s.len = strnlen((const char *)s.ptr,
                    meter->has_ceiling ? s.len : SCRIPT_ERROR_BYTES); /* Redis also truncates it at a NUL */
    if (!fits(w, s.len)) {
        return false;
    }
    size_t at = w->out->len;
    resp_put_line(w->out, type == '(' ? '+' : type, s);
    w->out->ptr[at] = (uint8_t)type;
    return true;
}

static bool put_text(struct writer *w)
{
    slice_t s = text_at(w->L, -1);
    if (!fits(w, s.len)) {
        return false;
    }
    resp_bulk(w->out, s);
    return true;
}

/* Writes the table on top of the stack as a RESP3 map of its pairs, or as a set of its keys. */
static bool put_pairs(struct writer *w, bool is_set)
{
    lua_State *L = w->L;
    uint32_t n = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
        n++;
    }
    if (!fits(w, 0)) {
        return false;
    }
    is_set ? resp_set(w->out, n) : resp_map(w->out, n);
    for (lua_pushnil(L); lua_next(L, -2);) {
        lua_pushvalue(L, -2);
        bool ok = put_any(w);
        if (ok && !is_set) {
            lua_pushvalue(L, -1);
            ok = put_any(w);
        }
        if (!ok) {
            return false;
        }
        lua_pop(L, 1);
    }
    return true;
}

static bool put_verbatim(struct writer *w)
{
    lua_State *L = w->L;
    char format[4] = "   ";
    field_get(L, FIELD_FORMAT, LUA_TSTRING);
    slice_t kind = text_at(L, -1);
    memcpy(format, kind.ptr, kind.len < 3 ? kind.len : 3);
    lua_pop(L, 1);
    field_get(L, FIELD_STRING, LUA_TSTRING);
    slice_t s = text_at(L, -1);
    if (!fits(w, s.len)) {
        return false;
    }
    resp_verbatim(w->out, format, s);
    return true;
}

static bool is_verbatim(lua_State *L)
{
    bool found = false;
    if (field_get(L, FIELD_FORMAT, LUA_TSTRING)) {
        lua_pop(L, 1);
        found = field_get(L, FIELD_STRING, LUA_TSTRING);
        lua_pop(L, found ? 1 : 0);
    }
    return found;
}

static bool put_list(struct writer *w)
{
    lua_State *L = w->L;
    uint32_t n = 0;
    for (bool more = true; more; lua_pop(L, 1)) {
        lua_rawgeti(L, -1, (int)n + 1);
        more = !lua_isnil(L, -1);
        n += more;
    }
    if (!fits(w, 0)) {
        return false;
    }
    resp_array(w->out, n);
    for (uint32_t i = 1; i <= n; i++) {
        lua_rawgeti(L, -1, (int)i);
        if (!put_any(w)) {
            return false;
        }
    }
    return true;
}

/* Writes the table on top of the stack. A field such as `err`, `ok` or `map` selects its RESP type, and the first of
 * those tested below wins. A table with none of them is an array. */
static bool put_table(struct writer *w)
{
    lua_State *L = w->L;
    if (field_get(L, FIELD_ERR, LUA_TSTRING)) {
        return put_line(w, '-');
    }
    if (field_get(L, FIELD_OK, LUA_TSTRING)) {
        return put_line(w, '+');
    }
    if (field_get(L, FIELD_DOUBLE, LUA_TNUMBER)) {
        resp_double(w->out, lua_tonumber(L, -1));
        return fits(w, 0);
    }
    if (field_get(L, FIELD_BIG_NUMBER, LUA_TSTRING)) {
        return put_line(w, '(');
    }
    if (field_get(L, FIELD_VERBATIM_STRING, LUA_TTABLE)) {
        if (is_verbatim(L)) {
            return put_verbatim(w);
        }
        lua_pop(L, 1);
    }
    if (field_get(L, FIELD_MAP, LUA_TTABLE)) {
        return put_pairs(w, false);
    }
    if (field_get(L, FIELD_SET, LUA_TTABLE)) {
        return put_pairs(w, true);
    }
    return put_list(w);
}

static bool put_any(struct writer *w)
{
    lua_State *L = w->L;
    int top = lua_gettop(L) - 1;
    bool ok = fits(w, 0) && lua_checkstack(L, 8);
    if (ok) {
        switch (lua_type(L, -1)) {
        case LUA_TSTRING:
            ok = put_text(w);
            break;
        case LUA_TNUMBER:
            resp_int(w->out, (int64_t)lua_tointeger(L, -1));
            break;
        case LUA_TBOOLEAN:
            if (w->resp == 3) {
                resp_bool(w->out, lua_toboolean(L, -1));
            } else if (lua_toboolean(L, -1)) {
                resp_int(w->out, 1);
            } else {
                resp_null(w->out);
            }
            break;
        case LUA_TTABLE:
            if (w->depth == LIMIT_SCRIPT_REPLY_DEPTH) {
                resp_put_line(w->out, '-', SLICE_LIT("ERR reached lua stack limit"));
                break;
            }
            ok = w->depth < SCRIPT_REPLY_DEPTH || meter->has_ceiling;
            w->depth++;
            ok = ok && put_table(w);
            w->depth--;
            break;
        default:
            resp_null(w->out);
            break;
        }
    }
    lua_settop(L, top);
    return ok;
}

bool lua_to_resp(lua_State *L, struct buf *out, size_t bytes_max, int resp)
{
    struct writer w = {L, out, out->len + bytes_max, resp, 0};
    return put_any(&w);
}
