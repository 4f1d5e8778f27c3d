/* Runs one script: restores a fresh Lua state, compiles and calls the text, and converts its result or error into the
 * reply that Redis would give. See scripts.h and docs/internals/scripts.md. */
#include <openssl/sha.h>
#include <stdlib.h>

#include "communication/resp.h"
#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#define CHUNK_NAME "@user_script"
/* Scratch buffers larger than REPLY_KEPT_BYTES are freed after a run. Garbage collection starts once the arena holds
 * GARBAGE_BYTES. Most runs allocate less than NURSERY_BYTES. */
enum { REPLY_KEPT_BYTES = 64 * 1024, GARBAGE_BYTES = 1024 * 1024, NURSERY_BYTES = 64 * 1024 };
enum { RESTORED_BYTES_PER_WORK = 32 };

_Thread_local struct meter *meter;
static _Thread_local struct script_memory *shared;

struct script_memory **scripts_of_thread(void)
{
    return &shared;
}

void meter_abort(enum script_abort_reason why)
{
    longjmp(meter->abort_jump, why == SCRIPT_OUT_OF_WORK && meter->reserve > 0 ? SCRIPT_INTERRUPTED : (int)why);
}

static void set_work_left(struct meter *m, int64_t work)
{
    m->left = m->has_ceiling ? work * METER_UNITS_PER_WORK : work;
    m->reserve = 0;
}

void scripts_end_trial(struct scripts *s)
{
    s->meter.left += s->meter.reserve;
    s->meter.reserve = 0;
}

void meter_grow_arena(size_t bytes)
{
    struct scripts *s = script_running();
    size_t limit = s->request->ceiling.memory_bytes, extent = arena_extent(meter->arena);
    size_t wanted = extent + bytes + SCRIPT_MEMORY_BYTES;
    if (bytes > ARENA_BLOCK_BYTES_MAX || arena_capacity(meter->arena) >= limit ||
        !arena_resize(&s->memory->arena, wanted < limit ? wanted : limit)) {
        meter_abort(SCRIPT_OUT_OF_MEMORY);
    }
    s->memory->has_grown = true;
}

struct scripts *scripts_new(void *(*memory)(size_t bytes))
{
    struct scripts *s = xcalloc(1, sizeof *s);
    s->find_memory = memory;
    image_cache_init(&s->images);
    return s;
}

static void acquire_memory(struct scripts *s)
{
    if (shared == NULL) {
        shared = xcalloc(1, sizeof *shared);
        arena_init(&shared->arena, SCRIPT_MEMORY_BYTES, s->find_memory);
        s->meter.arena = shared->arena.arena;
        shared->lua = libraries_open(&s->meter);
        arena_save_image(&shared->arena);
        state_reset_init(&shared->reset, s->meter.arena, shared->lua);
    }
    shared->users++;
    s->memory = shared;
    s->meter.arena = shared->arena.arena;
    s->lua = shared->lua;
}

static void release_memory(struct scripts *s)
{
    if (s->memory != NULL && --s->memory->users == 0) {
        shared = shared == s->memory ? NULL : shared;
        arena_fini(&s->memory->arena);
        free(s->memory);
    }
}

void scripts_free(struct scripts *s)
{
    if (s != NULL) {
        release_memory(s);
        image_cache_fini(&s->images);
        buf_fini(&s->reply);
        buf_fini(&s->text);
        free(s);
    }
}

void scripts_add_work(struct scripts *s, uint64_t work)
{
    s->host_work += work < SCRIPT_WORK || s->meter.has_ceiling ? work : SCRIPT_WORK;
}

int64_t scripts_work_left(const struct scripts *s)
{
    return s->meter.has_ceiling ? (s->meter.left + s->meter.reserve) / METER_UNITS_PER_WORK : s->meter.left;
}

int scripts_resp_version(const struct scripts *s)
{
    return s->resp;
}

uint64_t scripts_work_done(const struct scripts *s)
{
    return s->work_done;
}

void script_sha(slice_t text, char hex[SCRIPT_SHA_BYTES + 1])
{
    unsigned char raw[SHA_DIGEST_LENGTH];
    SHA1(text.len > 0 ? text.ptr : (const uint8_t *)"", text.len, raw);
    for (int i = 0; i < SHA_DIGEST_LENGTH; i++) {
        hex[2 * i] = "0123456789abcdef"[raw[i] >> 4];
        hex[2 * i + 1] = "0123456789abcdef"[raw[i] & 15];
    }
    hex[SCRIPT_SHA_BYTES] = '\0';
}

bool script_sha_parse(slice_t sha, char hex[SCRIPT_SHA_BYTES + 1])
{
    hex[SCRIPT_SHA_BYTES] = '\0';
    if (sha.len != SCRIPT_SHA_BYTES) {
        return false;
    }
    /* The loop has no branches, so that the compiler vectorizes it. */
    uint8_t invalid = 0;
    memcpy(hex, sha.ptr, SCRIPT_SHA_BYTES);
    for (size_t i = 0; i < SCRIPT_SHA_BYTES; i++) {
        uint8_t digit = (uint8_t)hex[i], lower = digit | 0x20;
        invalid |= ((uint8_t)(digit - '0') > 9) & ((uint8_t)(lower - 'a') > 5);
        hex[i] = (char)lower;
    }
    return invalid == 0;
}

/* The digits of a SHA are evenly distributed, so its first eight are enough. */
uint64_t script_sha_hash(const char *hex)
{
    return hash_u64(le64_get((const uint8_t *)hex));
}

static void note_image(struct script_memory *m, const struct script_image *image)
{
    memcpy(m->image_sha, image->sha, SCRIPT_SHA_BYTES);
    m->image_ceiling = image->ceiling;
}

static void restore_image(struct script_memory *m, const struct script_image *image)
{
    if (memcmp(m->image_sha, image->sha, SCRIPT_SHA_BYTES) != 0 || !ceiling_eq(m->image_ceiling, image->ceiling) ||
        !state_reset(&m->reset, image->bytes)) {
        if (image->arena_capacity > SCRIPT_MEMORY_BYTES) {
            m->has_grown = arena_resize(&m->arena, image->arena_capacity);
        }
        memcpy(m->arena.arena, image->bytes, image->size);
        note_image(m, image);
    }
}

void scripts_check_restore(struct scripts *s, const char *sha)
{
    const struct script_image *image = image_cache_find(&s->images, sha);
    if (image != NULL) {
        restore_image(s->memory, image);
        syn_assert(memcmp(s->meter.arena, image->bytes, image->size) == 0);
    }
}

/* Resets the Lua state and the work counter for a new run. Lua may be called only between this and run_end(), and the
 * caller must first set s->meter.abort_jump, to which an aborted script jumps. `image` may be NULL. */
static void run_begin(struct scripts *s, const struct script_request *request, const struct script_host *host,
                      const struct script_image *image)
{
    syn_assert(meter == NULL);
    if (image != NULL) {
        restore_image(s->memory, image);
    } else {
        arena_restore(&s->memory->arena);
        s->memory->image_sha[0] = '\0';
    }
    s->request = request;
    size_t half = request->ceiling.memory_bytes / 2;
    s->buffer_bytes_max = half < SCRIPT_MEMORY_BYTES     ? SCRIPT_MEMORY_BYTES
                          : half < ARENA_BLOCK_BYTES_MAX ? half
                                                         : ARENA_BLOCK_BYTES_MAX;
    s->meter.libraries_read_only = false;
    s->meter.gc_running = s->meter.has_collected = false;
    s->meter.collect_at = s->meter.has_ceiling ? SIZE_MAX : GARBAGE_BYTES;
    s->meter.growing = NULL;
    s->meter.text_bytes = image != NULL ? image->text_bytes : 0;
    s->has_image = false;
    s->host = host;
    s->resp = 2;
    s->random = random_seeded(0);
    buf_clear(&s->text);
    meter = &s->meter;
}

static void run_end(struct scripts *s)
{
    meter = NULL;
    s->host = NULL;
    s->request = NULL;
    if (s->meter.has_collected || s->memory->has_grown) {
        s->memory->image_sha[0] = '\0';
    }
    if (s->memory->has_grown) {
        arena_resize(&s->memory->arena, SCRIPT_MEMORY_BYTES);
        s->memory->has_grown = false;
    }
    if (s->reply.cap > REPLY_KEPT_BYTES) {
        buf_fini(&s->reply);
    }
    if (s->text.cap > REPLY_KEPT_BYTES) {
        buf_fini(&s->text);
    }
}

static void put_list_global(lua_State *L, enum field name, const slice_t *items, uint32_t n)
{
    lua_createtable(L, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(L, items[i].len > 0 ? (const char *)items[i].ptr : "", items[i].len);
        lua_rawseti(L, -2, (int)i + 1);
    }
    field_set(L, LUA_GLOBALSINDEX, name);
}

/* The error handler that lua_pcall calls when a script fails. Like Redis, it records the script line that raised the
 * error, or that called the C function which did. */
static int on_error(lua_State *L)
{
    struct scripts *s = script_running();
    lua_Debug at;
    bool known = lua_getstack(L, 1, &at) && lua_getinfo(L, "Sl", &at);
    if (known && at.what[0] == 'C') {
        known = lua_getstack(L, 2, &at) && lua_getinfo(L, "Sl", &at);
    }
    s->failed_line = known ? at.currentline : 0;
    snprintf(s->failed_chunk, sizeof s->failed_chunk, "%s", known ? at.source : "");
    return 1;
}

/* Appends the error value on top of the stack as a RESP error. A table contributes its `err` field, and any other value
 * its text. */
static void put_error(struct scripts *s, slice_t text, struct buf *reply)
{
    lua_State *L = s->lua;
    struct buf line = {0};
    if (lua_istable(L, -1)) {
        lua_pushliteral(L, "err");
        lua_rawget(L, -2);
        buf_append_str(&line, lua_isstring(L, -1) ? "" : "ERR unknown error");
    } else {
        buf_append_str(&line, "ERR ");
    }
    if (lua_isstring(L, -1)) {
        const char *message = lua_tostring(L, -1);
        buf_append(&line, message, strnlen(message, SCRIPT_ERROR_BYTES));
    } else if (lua_isboolean(L, -1)) {
        buf_append_str(&line, lua_toboolean(L, -1) ? "true" : "false");
    } else if (line.len == 4) {
        buf_append_str(&line, luaL_typename(L, -1));
    }
    if (s->failed_line != 0) {
        char sha[SCRIPT_SHA_BYTES + 1];
        script_sha(text, sha);
        buf_printf(&line, " script: %s, on %s:%d.", sha, s->failed_chunk, s->failed_line);
    }
    resp_put_line(reply, '-', buf_slice(&line));
    buf_fini(&line);
}

static bool compile(struct scripts *s, slice_t text, struct buf *error)
{
    bool no_writes = false;
    if (!shebang_parse(&text, &no_writes, error)) {
        return false;
    }
    if (script_load(s->lua, text, CHUNK_NAME)) {
        return true;
    }
    resp_error(error, "ERR", "Error compiling script (new function): %s", lua_tostring(s->lua, -1));
    return false;
}

/* Pushes the error handler and the compiled script. */
static bool push_script(struct scripts *s, slice_t text, struct buf *error)
{
    lua_pushcfunction(s->lua, on_error);
    return compile(s, text, error);
}

static void run(struct scripts *s, const struct script_request *request, struct buf *reply)
{
    lua_State *L = s->lua;
    s->has_image = request->sha != NULL;
    put_list_global(L, FIELD_KEYS, request->keys, request->n_keys);
    put_list_global(L, FIELD_ARGV, request->args, request->n_args);
    s->meter.libraries_read_only = true;
    if (request->sha != NULL) {
        s->random = request->seed;
        meter_charge(arena_extent(s->meter.arena) / RESTORED_BYTES_PER_WORK);
    } else if (!push_script(s, request->text, reply)) {
        return;
    }
    if (s->meter.has_ceiling) {
        struct lua_global_state *global = ((struct lua_thread *)L)->global;
        global->gc_threshold = global->total_bytes + GARBAGE_BYTES;
    }
    s->failed_line = 0;
    if (lua_pcall(L, 0, 1, 1) != 0) {
        put_error(s, request->text, reply);
        return;
    }
    size_t from = reply->len;
    if (!lua_to_resp(L, reply, s->meter.has_ceiling ? s->buffer_bytes_max : SCRIPT_REPLY_BYTES, s->resp)) {
        if (s->meter.has_ceiling) {
            meter_abort(SCRIPT_OUT_OF_MEMORY);
        }
        reply->len = from;
        resp_error(reply, "ERR",
                   "the script's reply is larger than %d bytes, or deeper than %d tables; what it wrote stays",
                   SCRIPT_REPLY_BYTES, SCRIPT_REPLY_DEPTH);
    }
}

static void put_abort_error(struct scripts *s, enum script_abort_reason why, slice_t text, struct buf *reply)
{
    s->aborted = why;
    if (why == SCRIPT_INTERRUPTED) {
        return;
    }
    char sha[SCRIPT_SHA_BYTES + 1];
    script_sha(text, sha);
    const char *message = why == SCRIPT_OUT_OF_WORK     ? "it did more work than a script may do"
                          : why == SCRIPT_OUT_OF_MEMORY ? "it needs more memory than a script may have"
                                                        : "Lua has failed";
    const char *setting = why == SCRIPT_OUT_OF_WORK     ? " (WORK_CEILING)"
                          : why == SCRIPT_OUT_OF_MEMORY ? " (SCRIPT_MEMORY)"
                                                        : "";
    resp_error(reply, "ERR", "the script was ended: %s%s. What it wrote stays. script: %s", message,
               s->meter.has_ceiling ? setting : "", sha);
}

bool scripts_is_too_long(slice_t text, uint32_t bytes_max, struct buf *error)
{
    if (text.len > bytes_max) {
        resp_error(error, "ERR", "the script has %zu bytes, at most %u are run", text.len, bytes_max);
    }
    return text.len > bytes_max;
}

/* Compiles the script, and prepares the Lua state for being saved as its image. */
static bool build_image(struct scripts *s, slice_t text, struct buf *error)
{
    int why = setjmp(s->meter.abort_jump);
    if (why != SCRIPT_NOT_ABORTED) {
        put_abort_error(s, (enum script_abort_reason)why, text, error);
        return false;
    }
    fields_intern(s->lua, s->memory->field_names);
    if (s->meter.has_ceiling) {
        redis_extend(s->lua);
    }
    if (!push_script(s, text, error)) {
        return false;
    }
    state_reserve_strings(s->lua);
    arena_seal(s->meter.arena, NURSERY_BYTES);
    return true;
}

/* Begins the run of a request with a SHA, and leaves the Lua state as push_script() does. */
static struct script_outcome begin_compiled(struct scripts *s, const struct script_request *request,
                                            const struct script_host *host, struct buf *error)
{
    const struct script_image *image = image_cache_find(&s->images, request->sha);
    image = image != NULL && ceiling_eq(image->ceiling, request->ceiling) ? image : NULL;
    run_begin(s, request, host, image);
    if (image != NULL) {
        return (struct script_outcome){.compiled = true, .from_image = true, .compile_work = image->compile_work};
    }
    int64_t budget = s->meter.has_ceiling ? request->ceiling.work : SCRIPT_WORK;
    set_work_left(&s->meter, budget);
    meter_charge(WORK_CALL);
    struct script_outcome outcome = {.compiled = build_image(s, request->text, error)};
    outcome.compile_work = (uint64_t)(budget - scripts_work_left(s));
    if (outcome.compiled) {
        struct script_image *added = image_cache_add(&s->images, request->sha, s->meter.arena);
        added->compile_work = MUTANT("LUA_CACHED_WORK") ? 0 : outcome.compile_work;
        added->text_bytes = s->meter.text_bytes;
        added->ceiling = request->ceiling;
        note_image(s->memory, added);
    }
    return outcome;
}

static void try_run(struct scripts *s, const struct script_request *request, struct buf *reply)
{
    size_t from = reply->len;
    const int64_t budget = request->work != NULL ? *request->work : SCRIPT_WORK;
    set_work_left(&s->meter, budget);
    if (request->trial_work > 0 && request->trial_work < budget) {
        s->meter.reserve = (budget - request->trial_work) * METER_UNITS_PER_WORK;
        s->meter.left -= s->meter.reserve;
    }
    s->command_work = request->command_work;
    int why = setjmp(s->meter.abort_jump);
    if (why == SCRIPT_NOT_ABORTED) {
        run(s, request, reply);
    } else {
        reply->len = from;
        put_abort_error(s, (enum script_abort_reason)why, request->text, reply);
    }
    int64_t left = scripts_work_left(s);
    s->work_done += (uint64_t)(budget - left);
    if (request->work != NULL) {
        *request->work = left;
    }
}

struct script_outcome scripts_run(struct scripts *s, const struct script_request *request,
                                  const struct script_host *host, struct buf *reply)
{
    struct script_outcome outcome = {0};
    s->aborted = SCRIPT_NOT_ABORTED;
    s->drew_random = s->set_seed = false;
    if (s->memory == NULL) {
        acquire_memory(s);
    }
    s->meter.has_ceiling = request->ceiling.work > 0;
    if (scripts_is_too_long(request->text, s->meter.has_ceiling ? LIMIT_SCRIPT_TEXT_BYTES : SCRIPT_TEXT_BYTES, reply)) {
        return outcome;
    }
    if (request->sha == NULL) {
        run_begin(s, request, host, NULL);
    } else if (request->work == NULL || *request->work > 0) {
        outcome = begin_compiled(s, request, host, reply);
    } else {
        put_abort_error(s, SCRIPT_OUT_OF_WORK, request->text, reply);
        return (struct script_outcome){.aborted = SCRIPT_OUT_OF_WORK};
    }
    if (request->sha == NULL || (outcome.compiled && host != NULL)) {
        try_run(s, request, reply);
    }
    run_end(s);
    outcome.aborted = s->aborted;
    outcome.drew_random = s->drew_random;
    outcome.set_seed = s->set_seed;
    return outcome;
}
