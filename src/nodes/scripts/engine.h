/* What the parts of the engine share: one Lua state, the run that it is in, and how values go between Lua and RESP3. */
#ifndef SYN_NODES_SCRIPTS_ENGINE_H
#define SYN_NODES_SCRIPTS_ENGINE_H

#include <lauxlib.h>
#include <lua.h>

#include "nodes/scripts/meter.h"
#include "nodes/scripts/scripts.h"

/* The state and what it was when all libraries were open. Each run begins with that, so all engines that one thread
 * uses have the same memory. */
struct script_memory {
    struct arena_owner arena;
    lua_State *lua;
    uint32_t users;
};

struct scripts {
    struct meter meter;                 /* first: script_running finds the rest by it */
    struct script_memory *memory;       /* NULL: no script has come yet */
    void *(*find_memory)(size_t bytes); /* or NULL */
    lua_State *lua;
    const struct script_host *host; /* of this run; NULL while a text is only compiled */
    uint64_t host_work;             /* that it says its command was, beyond the usual */
    uint64_t work_done;             /* in all runs */
    int resp;                       /* what redis.setresp chose */
    uint64_t random;                /* state of math.random */
    int failed_line;                /* 0: no error, or none of the script's lines */
    char failed_chunk[64];
    struct buf reply; /* of the host */
    struct buf text;  /* strings that functions make; each leaves it as long as it was */
};
static inline struct scripts *script_running(void)
{
    return (struct scripts *)(void *)meter;
}

enum {
    SCRIPT_SHA_BYTES = 40,
    SCRIPT_ERROR_BYTES = 16 * 1024 /* of its words; readers of RESP want an end of a line */
};
void script_sha(slice_t text, char hex[SCRIPT_SHA_BYTES + 1]);

/* lua_libraries.c: everything that a script finds, in a new state in the meter's arena. */
lua_State *libraries_open(struct meter *m);
/* Functions of the base library that are not Lua's own; strings' patterns; random numbers; formats. Each adds to the
 * table on top, or to the globals. */
void base_open(lua_State *L);
void bit_open(lua_State *L);
void strings_open(lua_State *L);
void random_open(lua_State *L);
uint64_t random_seeded(int32_t seed);
void redis_open(lua_State *L);
int luaopen_struct(lua_State *L);
int luaopen_cmsgpack(lua_State *L);

/* Takes the line #!lua, if there is one, from the text. False: `error` has one RESP error. */
bool shebang_parse(slice_t *text, bool *no_writes, struct buf *error);

/* Compiles text and leaves a function, or a message with false. Only text: Lua trusts bytecode, which can do anything
 * to it. */
bool script_load(lua_State *L, slice_t text, const char *name);

/* A text that a function makes, in scripts.text; text_push takes what lies there from `from` on, and makes it a string
 * on top of the stack. */
void text_add(struct buf *out, const void *bytes, size_t size);
void text_push(lua_State *L, struct buf *out, size_t from);

/* resp_convert.c. One RESP3 value at r becomes one value on top of the stack, as Redis gives it to a script of that
 * protocol.
 */
void resp_to_lua(lua_State *L, struct reader *r, int resp);
/* The value on top leaves the stack and is appended. False: it is too large or too deep, and `out` has a part of it. */
bool lua_to_resp(lua_State *L, struct buf *out, size_t bytes_max, int resp);

#endif
