/* A matcher for Lua 5.1 patterns (reference manual, section 5.4.1). Every step counts towards the script's work limit
 * (meter.h), because backtracking can take far longer than the length of the text suggests. */
#ifndef SYN_LUA_LUA_PATTERNS_H
#define SYN_LUA_LUA_PATTERNS_H

#include <lua.h>

#include "utils/slice.h"

/* The limits on the captures in a pattern and on the recursion depth of a match. */
enum { CAPTURES_MAX = 32, PATTERN_DEPTH_MAX = 1000 };

/* A captured substring. `size` is negative for a capture that is not closed yet, and for "()", which captures only a
 * position in the text. */
struct capture {
    const uint8_t *at;
    ptrdiff_t size;
};

/* The state of one match against a text. Set `depth` and `captured` to 0 before each attempt. */
struct matcher {
    lua_State *L; /* the state in which pattern errors are raised */
    const uint8_t *text, *text_end;
    int depth, captured;
    struct capture captures[CAPTURES_MAX];
};

/* Matches `pattern` at position `s` of the text, and returns the end of the match or NULL. The pattern ends at its
 * first NUL. A malformed or too complex pattern raises a Lua error. */
const uint8_t *pattern_match(struct matcher *m, const uint8_t *s, const uint8_t *pattern);

/* Pushes capture `i`, counted from 0. If the pattern has no captures, capture 0 is the whole match, [from, to). */
void pattern_push(struct matcher *m, int i, const uint8_t *from, const uint8_t *to);

/* Pushes all captures and returns their number. If there are none, it pushes the whole match, unless `from` is NULL. */
int pattern_push_all(struct matcher *m, const uint8_t *from, const uint8_t *to);

#endif
