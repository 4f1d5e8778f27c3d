/* Patterns of Lua 5.1 (reference manual, section 5.4.1), matched with all work paid: what a pattern does can grow
 * beyond any text's length. */
#ifndef SYN_NODES_SCRIPTS_LUA_PATTERNS_H
#define SYN_NODES_SCRIPTS_LUA_PATTERNS_H

#include <lua.h>

#include "utils/slice.h"

enum { CAPTURES_MAX = 32, PATTERN_DEPTH_MAX = 1000 };

struct capture {
    const uint8_t *at;
    ptrdiff_t size;
};
struct matcher {
    lua_State *L; /* raises errors of the pattern */
    const uint8_t *text, *text_end;
    int depth, captured;
    struct capture captures[CAPTURES_MAX];
};

/* pattern ends with a zero, as Lua's strings do; so it has none inside. Returns the end of the match that begins at s,
 * or NULL. */
const uint8_t *pattern_match(struct matcher *m, const uint8_t *s, const uint8_t *pattern);
/* Capture i as a value on the stack; without any, 0 is the whole match. */
void pattern_push(struct matcher *m, int i, const uint8_t *from, const uint8_t *to);
int pattern_push_all(struct matcher *m, const uint8_t *from, const uint8_t *to); /* from NULL: only what has brackets */

#endif
