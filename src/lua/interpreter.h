/* Internal declarations of the engine for users' Lua scripts: the Lua state, the current run (one execution of a
 * script), the libraries, and the conversion between Lua values and RESP3. The "host" executes the commands that a
 * script calls, and "work" is the deterministic measure of CPU time that meter.h counts. */
#ifndef SYN_LUA_INTERPRETER_H
#define SYN_LUA_INTERPRETER_H

#include <lauxlib.h>
#include <lua.h>

#include "lua/image_cache.h"
#include "lua/lua_fields.h"
#include "lua/meter.h"
#include "lua/scripts.h"
#include "lua/state_reset.h"

/* The Lua state and the arena that holds it, with a copy of the arena taken after all libraries were opened. Every run
 * starts by restoring that copy or an image, so all engines on one thread can share this object. */
struct script_memory {
    struct arena_owner arena;
    lua_State *lua;
    struct state_reset reset;
    void *field_names[FIELDS]; /* valid in every image */
    /* The SHA of the image to which state_reset() can return the arena, or an empty string. */
    char image_sha[SCRIPT_SHA_BYTES + 1];
    struct ceiling image_ceiling;
    bool has_grown; /* the arena is larger than SCRIPT_MEMORY_BYTES */
    /* The number of engines that share it. */
    uint32_t users;
};

/* A script engine, with the state of its current run. */
struct scripts {
    struct meter meter;                 /* must be first, for script_running() */
    struct script_memory *memory;       /* NULL until the first script */
    void *(*find_memory)(size_t bytes); /* passed to arena_init(); may be NULL */
    lua_State *lua;
    const struct script_request *request;
    size_t buffer_bytes_max; /* of `text`, and under a ceiling also of the script's reply */
    enum script_abort_reason aborted;
    const struct script_host *host; /* NULL while a script is only compiled */
    uint64_t host_work;             /* extra work that the host reported for the current command */
    uint64_t *command_work;         /* script_request.command_work of the current run */
    uint64_t work_done;             /* the work of all runs so far */
    int resp;                       /* the RESP version chosen by redis.setresp */
    uint64_t random;                /* state of math.random */
    bool drew_random, set_seed;     /* see script_outcome */
    bool has_image;                 /* the run has a script_request.sha, and so follows cluster version 8 */
    struct image_cache images;
    int failed_line; /* the line that raised the error, or 0 if unknown */
    /* The name of the Lua chunk that contains failed_line. */
    char failed_chunk[64];
    struct buf reply; /* the host's reply to the current command */
    /* Scratch space in which library functions build strings. It is used as a stack: each function appends, and
     * truncates it to its previous length when done. */
    struct buf text;
};

/* Returns the engine that is running on this thread. Call it only during a run. */
static inline struct scripts *script_running(void)
{
    return (struct scripts *)(void *)meter;
}

/* Error and status texts are truncated to this length, because RESP parsers limit the length of a line. */
enum { SCRIPT_ERROR_BYTES = 16 * 1024 };

/* Creates a Lua state in m->arena, with all libraries and globals that scripts may use. */
lua_State *libraries_open(struct meter *m);

/* Completes a cycle of the garbage collector in a run with a ceiling, and schedules the next (metered_memory.c). */
void collect_garbage(lua_State *L);

/* Installs the global functions that replace those of Lua's base library. */
void base_open(lua_State *L);

/* These replace functions in the library table on top of the stack: bit.tohex, the pattern functions of `string`, and
 * the random functions of `math` and those with two arguments. */
void bit_open(lua_State *L);
void strings_open(lua_State *L);
void random_open(lua_State *L);
void math_open(lua_State *L);

/* Returns the state of math.random after math.randomseed(seed). */
uint64_t random_seeded(int32_t seed);

/* Creates the global table `redis`. */
void redis_open(lua_State *L);

/* Adds what that table has from cluster version 9 on. It is part of building a script's image, because the initial
 * state determines the addresses that scripts of earlier versions see, and so the fingerprint. */
void redis_extend(lua_State *L);

/* These push the table of the `struct` or `cmsgpack` library, and return 1. */
int luaopen_struct(lua_State *L);
int luaopen_cmsgpack(lua_State *L);

/* Removes the "#!lua" line, if any, from *text, and sets *no_writes from its flags. If the line is invalid, appends a
 * RESP error to `error` and returns false. */
bool shebang_parse(slice_t *text, bool *no_writes, struct buf *error);

/* Compiles `text` as the chunk `name` and pushes the function. On failure it pushes the error message and returns
 * false. It never loads bytecode, because Lua does not verify bytecode, which could corrupt its memory. */
bool script_load(lua_State *L, slice_t text, const char *name);

/* Appends bytes to a string that is being built in the `text` buffer of struct scripts, and charges the run for them.
 * Aborts the script if the buffer would exceed `buffer_bytes_max`. */
void text_add(struct buf *out, const void *bytes, size_t size);

/* Pushes the bytes of `out` from offset `from` on as a Lua string, and removes them from `out`. */
void text_push(lua_State *L, struct buf *out, size_t from);

/* Reads one valid RESP3 value from `r` and pushes it, converted as Redis does for a script that uses RESP version
 * `resp`. */
void resp_to_lua(lua_State *L, struct reader *r, int resp);

/* Pops the top value and appends it to `out` as RESP3. Returns false, leaving partial output, if it exceeds `bytes_max`
 * or SCRIPT_REPLY_DEPTH. Under a ceiling, a table below LIMIT_SCRIPT_REPLY_DEPTH others becomes an error instead. */
bool lua_to_resp(lua_State *L, struct buf *out, size_t bytes_max, int resp);

#endif
