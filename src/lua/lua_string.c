/* Implements string.find, match, gmatch and gsub (Lua 5.1 reference manual, section 5.4) with the matcher of
 * lua_patterns.h, whose steps count towards the script's work limit. */
#include <limits.h>

#include "lua/interpreter.h"
#include "lua/lua_patterns.h"

static slice_t text_arg(lua_State *L, int index)
{
    size_t size = 0;
    const char *text = luaL_checklstring(L, index, &size);
    return slice_of(text, size);
}

static struct matcher matcher_of(lua_State *L, slice_t text)
{
    return (struct matcher){.L = L, .text = text.ptr, .text_end = text.ptr + text.len};
}

static const uint8_t *match_at(struct matcher *m, const uint8_t *s, const uint8_t *pattern)
{
    m->captured = 0;
    m->depth = 0;
    return pattern_match(m, s, pattern);
}

/* Converts argument 3, a start position that counts from 1 or, if negative, from the end, to an offset within
 * `size`. */
static size_t start_arg(lua_State *L, size_t size)
{
    lua_Integer at = luaL_optinteger(L, 3, 1);
    if (at < 0) {
        at = at < -(lua_Integer)size ? 0 : at + (lua_Integer)size + 1;
    }
    return at <= 0 ? 0 : (size_t)at - 1 > size ? size : (size_t)at - 1;
}

/* Works like memmem() for a needle that is not empty, and charges for the bytes before the match. Skipping to the
 * needle's first byte is much faster if that byte is rare. */
static const uint8_t *find_bytes(const uint8_t *from, const uint8_t *end, slice_t needle)
{
    enum { SKIPPED_BYTES_PER_WORK = 24, RARE_BYTES = 64 };
    for (size_t skipped = RARE_BYTES; skipped >= RARE_BYTES; from++) {
        const uint8_t *first = memchr(from, needle.ptr[0], (size_t)(end - from));
        skipped = (size_t)((first != NULL ? first : end) - from);
        meter_charge(WORK_CALL + (skipped + needle.len) / SKIPPED_BYTES_PER_WORK);
        if (first == NULL || (size_t)(end - first) < needle.len) {
            return NULL;
        }
        if (memcmp(first, needle.ptr, needle.len) == 0) {
            return first;
        }
        from = first;
    }
    const uint8_t *found = memmem(from, (size_t)(end - from), needle.ptr, needle.len);
    meter_charge((size_t)((found != NULL ? found : end) - from) / 2);
    return found;
}

static int find_plain(lua_State *L, slice_t text, slice_t needle, size_t start)
{
    const uint8_t *found = text.ptr + start;
    meter_charge_by_version(WORK_CALL + (text.len - start) / 2 + needle.len, 0);
    if (needle.len > 0) {
        found = meter->has_ceiling ? find_bytes(found, text.ptr + text.len, needle)
                                   : memmem(found, text.len - start, needle.ptr, needle.len);
    }
    if (found == NULL) {
        lua_pushnil(L);
        return 1;
    }
    lua_pushinteger(L, found - text.ptr + 1);
    lua_pushinteger(L, found - text.ptr + (ptrdiff_t)needle.len);
    return 2;
}

static int search(lua_State *L, bool is_find)
{
    slice_t text = text_arg(L, 1), pattern_text = text_arg(L, 2);
    size_t start = start_arg(L, text.len);
    meter_charge_by_version(0, pattern_text.len);
    if (is_find && (lua_toboolean(L, 4) || strpbrk((const char *)pattern_text.ptr, "^$*+?.([%-") == NULL)) {
        return find_plain(L, text, pattern_text, start);
    }
    struct matcher m = matcher_of(L, text);
    bool is_anchored = pattern_text.ptr[0] == '^';
    const uint8_t *pattern = pattern_text.ptr + is_anchored;
    for (const uint8_t *s = text.ptr + start; s <= m.text_end; s++) {
        const uint8_t *end = match_at(&m, s, pattern);
        if (end != NULL && is_find) {
            lua_pushinteger(L, s - text.ptr + 1);
            lua_pushinteger(L, end - text.ptr);
            return 2 + pattern_push_all(&m, NULL, NULL);
        }
        if (end != NULL) {
            return pattern_push_all(&m, s, end);
        }
        if (is_anchored) {
            break;
        }
    }
    lua_pushnil(L);
    return 1;
}

static int string_find(lua_State *L)
{
    return search(L, true);
}
static int string_match(lua_State *L)
{
    return search(L, false);
}

/* The iterator that gmatch returns. Its upvalues are the text, the pattern, and the offset at which to continue. */
static int gmatch_next(lua_State *L)
{
    slice_t text = text_arg(L, lua_upvalueindex(1)), pattern_text = text_arg(L, lua_upvalueindex(2));
    struct matcher m = matcher_of(L, text);
    for (const uint8_t *s = text.ptr + lua_tointeger(L, lua_upvalueindex(3)); s <= m.text_end; s++) {
        const uint8_t *end = match_at(&m, s, pattern_text.ptr);
        if (end != NULL) {
            lua_pushinteger(L, end - text.ptr + (end == s));
            lua_replace(L, lua_upvalueindex(3));
            return pattern_push_all(&m, s, end);
        }
    }
    return 0;
}

static int string_gmatch(lua_State *L)
{
    text_arg(L, 1);
    text_arg(L, 2);
    lua_settop(L, 2);
    lua_pushinteger(L, 0);
    lua_pushcclosure(L, gmatch_next, 3);
    return 1;
}

/* Appends gsub's replacement string (argument 3), with %0 to %9 expanded to the match and its captures. */
static void add_template(struct matcher *m, struct buf *out, const uint8_t *from, const uint8_t *to)
{
    slice_t template = text_arg(m->L, 3);
    meter_charge(template.len);
    for (size_t i = 0; i < template.len; i++) {
        uint8_t c = template.ptr[i];
        if (c != '%') {
            text_add(out, &c, 1);
            continue;
        }
        c = template.ptr[++i]; /* a trailing '%' yields the terminating NUL, as in Lua */
        if (c < '0' || c > '9') {
            text_add(out, &c, 1);
        } else if (c == '0') {
            text_add(out, from, (size_t)(to - from));
        } else {
            pattern_push(m, c - '1', from, to);
            slice_t captured = text_arg(m->L, -1);
            text_add(out, captured.ptr, captured.len);
            lua_pop(m->L, 1);
        }
    }
}

/* Appends gsub's replacement for the match [from, to). Argument 3 is a string, a table or a function. */
static void add_replacement(struct matcher *m, struct buf *out, const uint8_t *from, const uint8_t *to)
{
    lua_State *L = m->L;
    int type = lua_type(L, 3);
    if (type == LUA_TSTRING || type == LUA_TNUMBER) {
        add_template(m, out, from, to);
        return;
    }
    if (type == LUA_TTABLE) {
        pattern_push(m, 0, from, to);
        lua_gettable(L, 3);
    } else {
        lua_pushvalue(L, 3);
        lua_call(L, pattern_push_all(m, from, to), 1);
    }
    if (!lua_toboolean(L, -1)) {
        text_add(out, from, (size_t)(to - from));
    } else if (lua_isstring(L, -1)) {
        slice_t value = text_arg(L, -1);
        text_add(out, value.ptr, value.len);
    } else {
        luaL_error(L, "invalid replacement value (a %s)", luaL_typename(L, -1));
    }
    lua_pop(L, 1);
}

static int string_gsub(lua_State *L)
{
    slice_t text = text_arg(L, 1), pattern_text = text_arg(L, 2);
    int type = lua_type(L, 3), max = luaL_optint(L, 4, text.len < INT_MAX ? (int)text.len + 1 : INT_MAX), n = 0;
    luaL_argcheck(L, type == LUA_TNUMBER || type == LUA_TSTRING || type == LUA_TFUNCTION || type == LUA_TTABLE, 3,
                  "string/function/table expected");
    struct matcher m = matcher_of(L, text);
    struct buf *out = &script_running()->text;
    size_t start = out->len;
    bool is_anchored = pattern_text.ptr[0] == '^';
    const uint8_t *s = text.ptr;
    while (n < max) {
        const uint8_t *end = match_at(&m, s, pattern_text.ptr + is_anchored);
        if (end != NULL) {
            n++;
            add_replacement(&m, out, s, end);
        }
        if (end != NULL && end > s) {
            s = end;
        } else if (s < m.text_end) {
            text_add(out, s++, 1);
        } else {
            break;
        }
        if (is_anchored) {
            break;
        }
    }
    text_add(out, s, (size_t)(m.text_end - s));
    text_push(L, out, start);
    lua_pushinteger(L, n);
    return 2;
}

void text_add(struct buf *out, const void *bytes, size_t size)
{
    meter_charge(WORK_CALL + size / 16);
    if (out->len + size > script_running()->buffer_bytes_max) {
        meter_abort(SCRIPT_OUT_OF_MEMORY);
    }
    buf_append(out, bytes, size);
}

void text_push(lua_State *L, struct buf *out, size_t from)
{
    lua_pushlstring(L, out->len > from ? (const char *)out->ptr + from : "", out->len - from);
    out->len = from;
}

void strings_open(lua_State *L)
{
    static const luaL_Reg functions[] = {{"find", string_find},    {"match", string_match}, {"gmatch", string_gmatch},
                                         {"gfind", string_gmatch}, {"gsub", string_gsub},   {NULL, NULL}};
    for (const luaL_Reg *f = functions; f->name != NULL; f++) {
        lua_pushcfunction(L, f->func);
        lua_setfield(L, -2, f->name);
    }
    lua_pushnil(L);
    /* Remove string.dump, because it produces bytecode, which scripts may not load. */
    lua_setfield(L, -2, "dump");
}
