/* Implements Lua's pattern matching by backtracking (see lua_patterns.h). The pattern is interpreted item by item. At a
 * quantifier or a capture, the rest of the pattern is tried in a recursive call, at most PATTERN_DEPTH_MAX deep. */
#include "lua/lua_patterns.h"

#include <lauxlib.h>

#include "lua/meter.h"

/* OPEN and POSITION are special values of capture.size, for an unfinished capture and for the position capture "()". */
enum { OPEN = -1, POSITION = -2, WORK_ITEM = 4 };

static bool between(uint8_t c, char low, char high)
{
    return c >= (uint8_t)low && c <= (uint8_t)high;
}

static bool is_letter(uint8_t c)
{
    return between(c, 'a', 'z') || between(c, 'A', 'Z');
}
static bool is_punctuation(uint8_t c)
{
    return between(c, '!', '~') && !is_letter(c) && !between(c, '0', '9');
}

/* Returns true if `c` matches %<class>. An upper-case class letter means the complement, and a character that names no
 * class matches itself. */
static bool is_of_class(uint8_t c, uint8_t class)
{
    bool is_in = false;
    switch (class | 32) {
    case 'a':
        is_in = is_letter(c);
        break;
    case 'c':
        is_in = c < 32 || c == 127;
        break;
    case 'd':
        is_in = between(c, '0', '9');
        break;
    case 'l':
        is_in = between(c, 'a', 'z');
        break;
    case 'p':
        is_in = is_punctuation(c);
        break;
    case 's':
        is_in = c == ' ' || between(c, '\t', '\r');
        break;
    case 'u':
        is_in = between(c, 'A', 'Z');
        break;
    case 'w':
        is_in = is_letter(c) || between(c, '0', '9');
        break;
    case 'x':
        is_in = between(c, '0', '9') || between(c, 'a', 'f') || between(c, 'A', 'F');
        break;
    case 'z':
        is_in = c == 0;
        break;
    default:
        return c == class;
    }
    return is_letter(class) ? is_in == between(class, 'a', 'z') : c == class;
}

/* Returns the end of the pattern item at `p`, which is a single character, a class or a set. */
static const uint8_t *item_end(const struct matcher *m, const uint8_t *p)
{
    if (*p == '%') {
        if (p[1] == 0) {
            luaL_error(m->L, "malformed pattern (ends with '%%')");
        }
        return p + 2;
    }
    if (*p != '[') {
        return p + 1;
    }
    p += p[1] == '^' ? 2 : 1;
    for (bool first = true; first || *p != ']'; first = false) { /* a leading ']' is a member of the set */
        if (*p == 0) {
            luaL_error(m->L, "malformed pattern (missing ']')");
        }
        p += *p == '%' && p[1] != 0 ? 2 : 1;
    }
    return p + 1;
}

/* Returns true if `c` is in a set. `set` points at its '[', and `end` just past its ']'. */
static bool is_in_set(uint8_t c, const uint8_t *set, const uint8_t *end)
{
    const uint8_t *last = end - 1;
    bool is_in = set[1] != '^';
    for (const uint8_t *p = set + (is_in ? 1 : 2); p < last;) {
        meter_charge_by_version(1, 2);
        if (*p == '%') {
            if (is_of_class(c, p[1])) {
                return is_in;
            }
            p += 2;
        } else if (p[1] == '-' && p + 2 < last) {
            if (c >= p[0] && c <= p[2]) {
                return is_in;
            }
            p += 3;
        } else if (*p++ == c) {
            return is_in;
        }
    }
    return !is_in;
}

static bool item_matches(const struct matcher *m, const uint8_t *s, const uint8_t *item, const uint8_t *end)
{
    meter_charge_by_version(WORK_ITEM, 2 * WORK_ITEM);
    if (s >= m->text_end) {
        return false;
    }
    switch (*item) {
    case '.':
        return true;
    case '%':
        return is_of_class(*s, item[1]);
    case '[':
        return is_in_set(*s, item, end);
    default:
        return *item == *s;
    }
}

static const uint8_t *match_greedy(struct matcher *m, const uint8_t *s, const uint8_t *item, const uint8_t *end)
{
    const uint8_t *to = s;
    while (item_matches(m, to, item, end)) {
        to++;
    }
    for (; to >= s; to--) {
        const uint8_t *found = pattern_match(m, to, end + 1);
        if (found != NULL) {
            return found;
        }
    }
    return NULL;
}

static const uint8_t *match_lazy(struct matcher *m, const uint8_t *s, const uint8_t *item, const uint8_t *end)
{
    for (;; s++) {
        const uint8_t *found = pattern_match(m, s, end + 1);
        if (found != NULL || !item_matches(m, s, item, end)) {
            return found;
        }
    }
}

static const uint8_t *open_capture(struct matcher *m, const uint8_t *s, const uint8_t *rest, ptrdiff_t size)
{
    if (m->captured >= CAPTURES_MAX) {
        luaL_error(m->L, "too many captures");
    }
    m->captures[m->captured++] = (struct capture){s, size};
    const uint8_t *found = pattern_match(m, s, rest);
    m->captured -= found == NULL;
    return found;
}

static const uint8_t *close_capture(struct matcher *m, const uint8_t *s, const uint8_t *rest)
{
    int i = m->captured - 1;
    while (i >= 0 && m->captures[i].size != OPEN) {
        i--;
    }
    if (i < 0) {
        luaL_error(m->L, "invalid pattern capture");
    }
    m->captures[i].size = s - m->captures[i].at;
    const uint8_t *found = pattern_match(m, s, rest);
    if (found == NULL) {
        m->captures[i].size = OPEN;
    }
    return found;
}

/* Matches %1 to %9, which repeat the text of an earlier capture. Returns the end of the match, or NULL. */
static const uint8_t *match_backreference(const struct matcher *m, const uint8_t *s, uint8_t digit)
{
    int i = digit - '1';
    if (i < 0 || i >= m->captured || m->captures[i].size == OPEN) {
        luaL_error(m->L, "invalid capture index");
    }
    /* For the position capture "()", the size converts to a huge number, so the reference never matches. */
    size_t size = (size_t)m->captures[i].size;
    if ((size_t)(m->text_end - s) < size) {
        return NULL;
    }
    meter_charge(size / 16);
    return memcmp(m->captures[i].at, s, size) == 0 ? s + size : NULL;
}

/* Matches %bxy: the text from an x to the y that balances it. Returns the end of the match, or NULL. */
static const uint8_t *match_balanced(const struct matcher *m, const uint8_t *s, const uint8_t *delimiters)
{
    if (delimiters[0] == 0 || delimiters[1] == 0) {
        luaL_error(m->L, "unbalanced pattern");
    }
    if (s >= m->text_end || *s != delimiters[0]) {
        return NULL;
    }
    for (size_t open = 1; ++s < m->text_end;) {
        meter_charge_by_version(1, 2);
        if (*s == delimiters[1]) {
            if (--open == 0) {
                return s + 1;
            }
        } else if (*s == delimiters[0]) {
            open++;
        }
    }
    return NULL;
}

/* Matches %f[set]: returns true if the byte before `s` is not in the set and the byte at `s` is. The text counts as
 * having a NUL at both ends. */
static bool is_frontier(const struct matcher *m, const uint8_t *s, const uint8_t *set, const uint8_t *end)
{
    uint8_t before = s > m->text ? s[-1] : 0, after = s < m->text_end ? *s : 0;
    return !is_in_set(before, set, end) && is_in_set(after, set, end);
}

/* Matches one item with its quantifier, if any. *s is the position in the text and *p the position in the pattern.
 * Returns true if the caller should continue matching from their new values. Otherwise the outcome is final, and *found
 * is the end of the whole match or NULL. */
static bool match_item(struct matcher *m, const uint8_t **s, const uint8_t **p, const uint8_t **found)
{
    const uint8_t *item = *p, *end = item_end(m, item);
    *found = NULL;
    switch (*end) {
    case '*':
        *found = match_greedy(m, *s, item, end);
        return false;
    case '-':
        *found = match_lazy(m, *s, item, end);
        return false;
    case '+':
        *found = item_matches(m, *s, item, end) ? match_greedy(m, *s + 1, item, end) : NULL;
        return false;
    case '?':
        if (item_matches(m, *s, item, end)) {
            *found = pattern_match(m, *s + 1, end + 1);
        }
        *p = end + 1;
        return *found == NULL;
    default:
        *p = end;
        return item_matches(m, (*s)++, item, end);
    }
}

static const uint8_t *match_rest(struct matcher *m, const uint8_t *s, const uint8_t *p)
{
    const uint8_t *found = NULL;
    while (*p != 0) {
        meter_charge_by_version(WORK_ITEM, 2 * WORK_ITEM);
        if (*p == '(') {
            return p[1] == ')' ? open_capture(m, s, p + 2, POSITION) : open_capture(m, s, p + 1, OPEN);
        }
        if (*p == ')') {
            return close_capture(m, s, p + 1);
        }
        if (*p == '$' && p[1] == 0) {
            return s == m->text_end ? s : NULL;
        }
        if (*p == '%' && (p[1] == 'b' || between(p[1], '0', '9'))) {
            s = p[1] == 'b' ? match_balanced(m, s, p + 2) : match_backreference(m, s, p[1]);
            if (s == NULL) {
                return NULL;
            }
            p += p[1] == 'b' ? 4 : 2;
        } else if (*p == '%' && p[1] == 'f') {
            if (p[2] != '[') {
                luaL_error(m->L, "missing '[' after '%%f' in pattern");
            }
            const uint8_t *end = item_end(m, p + 2);
            if (!is_frontier(m, s, p + 2, end)) {
                return NULL;
            }
            p = end;
        } else if (!match_item(m, &s, &p, &found)) {
            return found;
        }
    }
    return s;
}

const uint8_t *pattern_match(struct matcher *m, const uint8_t *s, const uint8_t *pattern)
{
    if (++m->depth > PATTERN_DEPTH_MAX) {
        luaL_error(m->L, "pattern too complex");
    }
    const uint8_t *found = match_rest(m, s, pattern);
    m->depth--;
    return found;
}

void pattern_push(struct matcher *m, int i, const uint8_t *from, const uint8_t *to)
{
    if (i >= m->captured) {
        if (i > 0) {
            luaL_error(m->L, "invalid capture index");
        }
        lua_pushlstring(m->L, (const char *)from, (size_t)(to - from));
        return;
    }
    const struct capture *c = &m->captures[i];
    if (c->size == OPEN) {
        luaL_error(m->L, "unfinished capture");
    }
    if (c->size == POSITION) {
        lua_pushinteger(m->L, c->at - m->text + 1);
    } else {
        lua_pushlstring(m->L, (const char *)c->at, (size_t)c->size);
    }
}

int pattern_push_all(struct matcher *m, const uint8_t *from, const uint8_t *to)
{
    int n = m->captured == 0 && from != NULL ? 1 : m->captured;
    luaL_checkstack(m->L, n, "too many captures");
    for (int i = 0; i < n; i++) {
        pattern_push(m, i, from, to);
    }
    return n;
}
