/* Wraps the functions with which Lua interns strings, builds them and collects garbage (metered_core.h). The originals
 * take quadratic time or keep much garbage when a script has hundreds of megabytes, so a run with a ceiling replaces
 * them. */
#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "lua/metered_core.h"
#include "lua/metered_libc.h"
#include "utils/hash.h"

/* WORK_TEXT is the charge for each string in a chain. Each is elsewhere in memory, so a step is slow. */
enum { WORK_TEXT = 4, HASHED_BYTES_PER_WORK = 2 };

/* --- Interning */

/* Interns a string under a hash of all its bytes. Lua's own hash samples about 32 of them, so jobs that differ only in
 * their ID would share one chain, here and in every table that has them as keys. */
__attribute__((noinline)) static struct lua_string *intern_long_string(lua_State *L, const char *bytes, size_t size)
{
    struct lua_global_state *global = ((struct lua_thread *)L)->global;
    meter_charge(WORK_CALL + size / HASHED_BYTES_PER_WORK);
    uint32_t hash = (uint32_t)hash_bytes(0, slice_of(bytes, size));
    struct lua_string **chain = &global->strings[hash & ((uint32_t)global->strings_size - 1)];
    /* No string in the chain is awaiting the sweep, because collect_garbage() always completes its cycle. */
    for (struct lua_string *s = *chain; s != NULL; s = s->next) {
        meter_charge(WORK_TEXT);
        if (s->hash == hash && s->size == size && metered_memcmp(s + 1, bytes, size) == 0) {
            return s;
        }
    }
    struct lua_string *s = metered_malloc(sizeof *s + size + 1);
    global->total_bytes += sizeof *s + size + 1;
    *s = (struct lua_string){.next = *chain,
                             .type = LUA_TSTRING,
                             .marked = global->current_white & LUA_WHITE_MARKS,
                             .hash = hash,
                             .size = size};
    char *text = metered_memcpy(s + 1, bytes, size);
    text[size] = '\0';
    *chain = s;
    if (++global->strings_used > (uint32_t)global->strings_size) {
        luaS_resize(L, global->strings_size * 2);
    }
    return s;
}

/* Meters string creation. Lua interns all strings in one hash table, newest first in each chain, and compares a new
 * string with its whole chain. */
struct lua_string *luaS_newlstr(struct lua_State *L, const char *bytes, size_t size)
{
    enum { LARGE_BYTES = 4096, CACHED_STRINGS = 64 * 1024, WORK_CACHE_MISS = 64 };
    if (size >= LONG_STRING_BYTES && meter->has_ceiling) {
        return intern_long_string(L, bytes, size);
    }
    struct lua_string *text = core_luaS_newlstr(L, bytes, size);
    const struct lua_global_state *all = ((const struct lua_thread *)L)->global;
    uint64_t hops = 0;
    const struct lua_string *at = all->strings[text->hash & ((uint32_t)all->strings_size - 1)];
    const struct lua_string *end = at == text ? NULL : text;
    while (at != end) {
        at = at->next;
        hops++;
    }
    /* A table of strings that exceeds the processor's caches makes every step much slower. */
    bool is_slow = all->strings_size > CACHED_STRINGS && meter->has_ceiling;
    meter_charge(is_slow ? (hops + 1) * WORK_CACHE_MISS : WORK_CALL + hops * WORK_TEXT);
    if (size >= LARGE_BYTES && arena_used(meter->arena) > meter->collect_at) {
        /* Garbage is collected in the instruction hook, which normally runs every 50 instructions. Run it at the next
         * one, because a few more large strings could fill the arena. */
        lua_sethook(L, lua_gethook(L), LUA_MASKCOUNT, 1);
    }
    return text;
}

/* --- The string buffers of Lua's libraries
 *
 * Lua moves a full buffer to its stack, and concatenates the pieces there again and again. Under a ceiling they go to
 * the engine's `text` instead, and `lvl` counts their bytes. */

static void spill(luaL_Buffer *b, const char *bytes, size_t size)
{
    text_add(&script_running()->text, bytes, size);
    b->lvl += (int)size;
}

static void flush(luaL_Buffer *b)
{
    spill(b, b->buffer, (size_t)(b->p - b->buffer));
    b->p = b->buffer;
}

/* Even an empty append is charged, because a library may loop for a long time without adding anything. */
void luaL_addlstring(luaL_Buffer *b, const char *bytes, size_t size)
{
    if (!meter->has_ceiling) {
        meter_charge(WORK_CALL + size);
        core_luaL_addlstring(b, bytes, size);
    } else if (size <= sizeof b->buffer - (size_t)(b->p - b->buffer)) {
        meter_charge(WORK_CALL + size / 16);
        memcpy(b->p, bytes, size);
        b->p += size;
    } else {
        flush(b);
        spill(b, bytes, size);
    }
}

char *luaL_prepbuffer(luaL_Buffer *b)
{
    meter_charge_by_version(LUAL_BUFFERSIZE, 2 * LUAL_BUFFERSIZE);
    if (!meter->has_ceiling) {
        return core_luaL_prepbuffer(b);
    }
    flush(b);
    return b->buffer;
}

void luaL_addvalue(luaL_Buffer *b)
{
    if (!meter->has_ceiling) {
        core_luaL_addvalue(b);
        return;
    }
    size_t size = 0;
    const char *bytes = lua_tolstring(b->L, -1, &size);
    luaL_addlstring(b, bytes, size);
    lua_pop(b->L, 1);
}

void luaL_pushresult(luaL_Buffer *b)
{
    if (!meter->has_ceiling || b->lvl == 0) {
        core_luaL_pushresult(b);
        return;
    }
    struct buf *text = &script_running()->text;
    flush(b);
    text_push(b->L, text, text->len - (size_t)b->lvl);
}

/* --- Collecting garbage */

/* The next cycle starts when the memory in use has doubled, or sooner near the ceiling. The distance stays in
 * proportion to the live memory, so that all cycles together take linear time. */
void collect_garbage(lua_State *L)
{
    enum { WORK_STEP = 1000, DISTANCE_MIN = 1024 * 1024 };
    struct lua_global_state *global = ((struct lua_thread *)L)->global;
    meter->has_collected = true;
    do {
        meter_charge(WORK_STEP);
        core_luaC_step(L);
    } while (global->gc_state != LUA_GC_PAUSED);
    size_t live = arena_used(meter->arena), distance = (script_running()->request->ceiling.memory_bytes - live) / 4;
    /* A table is marked in one step, however large it is. */
    meter_charge(live / 16);
    distance = distance > live ? live : distance < live / 16 ? live / 16 : distance;
    global->gc_threshold = global->total_bytes + (distance > DISTANCE_MIN ? distance : DISTANCE_MIN);
}

/* Lua's incremental collector takes a step of the same size after any allocation, so large strings would outrun it. */
void luaC_step(lua_State *L)
{
    meter->has_ceiling ? collect_garbage(L) : core_luaC_step(L);
}
