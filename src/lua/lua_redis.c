/* Implements the `redis` table that Lua scripts see: call, pcall and the helpers of
 * redis.io/docs/interact/programmability/lua-api. The functions for logging, replication and debugging check their
 * arguments and otherwise do nothing. Error texts are those of Redis 7.0. */
#include <openssl/sha.h>

#include "lua/interpreter.h"
#include "lua/lua_internals.h"
#include "utils/text/decimal.h"
#include "utils/assert.h"

/* Scripts check the Redis version to find out which commands exist. From cluster version 9 on, it is that of INFO. */
#define FIRST_VERSION_TEXT "7.2.4"
#define VERSION_TEXT "7.4.0"
enum { FIRST_VERSION_NUMBER = 0x070204, VERSION_NUMBER = 0x070400 };
enum { REPL_AOF = 1, REPL_REPLICA = 2, LOG_LEVELS = 4 };
enum { WORK_COMMAND = 500, FEW_ARGUMENTS = 32 };

static int push_error(lua_State *L, const char *text)
{
    lua_createtable(L, 0, 1);
    lua_pushstring(L, text);
    lua_setfield(L, -2, "err");
    return 1;
}

static int fail(lua_State *L, const char *text)
{
    push_error(L, text);
    return lua_error(L);
}

/* Fills `argv` from the `n` arguments on the stack, and returns false if one is neither a string nor a number. As in
 * Redis, numbers are formatted so that they read back exactly. Each such string replaces its number on the stack, which
 * keeps it alive until the command ends. */
static bool collect_args(lua_State *L, slice_t *argv, int n)
{
    const struct lua_thread *thread = (const void *)L;
    uint64_t bytes = 0;
    for (int i = 1; i <= n; i++) {
        if (thread->base[i - 1].type == LUA_TNUMBER) {
            char text[DECIMAL_TEXT_BYTES];
            meter_charge(WORK_NUMBER_TEXT);
            lua_pushlstring(L, text, decimal_print(text, lua_tonumber(L, i), 'g', 17, false));
            lua_replace(L, i);
        } else if (thread->base[i - 1].type != LUA_TSTRING) {
            return false;
        }
        const struct lua_string *argument = thread->base[i - 1].as.object;
        argv[i - 1] = slice_of(argument + 1, argument->size);
        bytes += argument->size;
    }
    /* The arguments may all be one string, which the command would copy for each of them. */
    if (meter->has_ceiling && bytes > script_running()->buffer_bytes_max) {
        meter_abort(SCRIPT_OUT_OF_MEMORY);
    }
    meter_charge((meter->has_ceiling ? bytes / 64 : bytes / 4) + (uint64_t)n * WORK_CALL);
    return true;
}

/* A command that costs more than the script has left ends the script, because the host may not have finished it. */
static void charge_command(struct scripts *s)
{
    if (s->meter.has_ceiling) {
        meter_charge(WORK_COMMAND / 2 + s->reply.len / 4 + s->host_work * METER_UNITS_PER_WORK);
        return;
    }
    uint64_t work = WORK_COMMAND + s->reply.len / 4 + s->host_work;
    if (s->command_work != NULL && (int64_t)work <= s->meter.left && *s->command_work + work <= SCRIPT_COMMAND_WORK) {
        *s->command_work += work;
        s->work_done += work;
    } else {
        meter_charge(work);
    }
}

enum host_request { HOST_CALL, HOST_PCALL, HOST_CHECK_ACCESS };

static int call_host(lua_State *L, enum host_request request)
{
    bool raises = request != HOST_PCALL, checks = request == HOST_CHECK_ACCESS;
    struct scripts *s = script_running();
    int n = lua_gettop(L);
    const char *error = n == 0 ? "ERR Please specify at least one argument for this redis lib call" : NULL;
    /* A long array is a userdata on the Lua stack, so that it does not leak if the script is aborted. Before cluster
     * version 8 every array is one, and its allocation affects addresses and work. */
    slice_t few[FEW_ARGUMENTS], *argv = few;
    if (error == NULL && (n > FEW_ARGUMENTS || !s->has_image)) {
        argv = lua_newuserdata(L, (size_t)n * sizeof *argv);
    }
    if (error == NULL && !collect_args(L, argv, n)) {
        error = "ERR Lua redis lib command arguments must be strings or integers";
    }
    if (error != NULL) {
        return raises ? fail(L, error) : push_error(L, error);
    }
    buf_clear(&s->reply);
    s->host_work = 0;
    (checks ? s->host->check_access : s->host->call)(s->host->arg, argv, (uint32_t)n, &s->reply);
    charge_command(s);
    if (s->has_image) {
        lua_settop(L, 0); /* Lua limits the stack of a C function, and the reply needs room on it. */
    }
    struct reader r = reader_of(buf_slice(&s->reply));
    resp_to_lua(L, &r, checks ? 3 : s->resp);
    syn_assert(reader_done(&r));
    return raises && s->reply.ptr[0] == '-' ? lua_error(L) : 1;
}

static int redis_call(lua_State *L)
{
    return call_host(L, HOST_CALL);
}
static int redis_pcall(lua_State *L)
{
    return call_host(L, HOST_PCALL);
}

static int redis_acl_check_cmd(lua_State *L)
{
    return script_running()->host->check_access != NULL ? call_host(L, HOST_CHECK_ACCESS)
                                                        : fail(L, "ERR this host has no access rules");
}

static int reply_of(lua_State *L, const char *field)
{
    if (lua_gettop(L) != 1 || lua_type(L, 1) != LUA_TSTRING) {
        return push_error(L, "ERR wrong number or type of arguments");
    }
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, field);
    return 1;
}

static int redis_status_reply(lua_State *L)
{
    return reply_of(L, "ok");
}

/* Implements redis.error_reply. The text's first word is the error code, and a text of only one word gets the code ERR.
 * A leading '-' and trailing line breaks are removed. */
static int redis_error_reply(lua_State *L)
{
    if (lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING) {
        const char *text = lua_tostring(L, 1);
        text += text[0] == '-';
        size_t size = strlen(text);
        meter_charge_by_version(0, size);
        while (size > 0 && (text[size - 1] == '\n' || text[size - 1] == '\r')) {
            size--;
        }
        lua_pushstring(L, strchr(text, ' ') != NULL ? "" : "ERR ");
        lua_pushlstring(L, text, size);
        lua_concat(L, 2);
        lua_replace(L, 1);
    }
    return reply_of(L, "err");
}

static int redis_sha1hex(lua_State *L)
{
    if (lua_gettop(L) != 1) {
        return fail(L, "ERR wrong number of arguments");
    }
    size_t len = 0;
    const char *text = lua_tolstring(L, 1, &len);
    meter_charge(WORK_COMMAND + len * 2);
    char hex[SCRIPT_SHA_BYTES + 1];
    script_sha(slice_of(text, len), hex);
    lua_pushstring(L, hex);
    return 1;
}

static int redis_log(lua_State *L)
{
    if (lua_gettop(L) < 2) {
        return fail(L, "ERR redis.log() requires two arguments or more.");
    }
    if (!lua_isnumber(L, -lua_gettop(L))) {
        return fail(L, "ERR First argument must be a number (log level).");
    }
    lua_Integer level = lua_tointeger(L, 1);
    return level < 0 || level >= LOG_LEVELS ? fail(L, "ERR Invalid debug level.") : 0;
}

static int redis_setresp(lua_State *L)
{
    if (lua_gettop(L) != 1) {
        return fail(L, "ERR redis.setresp() requires one argument.");
    }
    lua_Integer resp = lua_tointeger(L, 1);
    if (resp != 2 && resp != 3) {
        return fail(L, "ERR RESP version must be 2 or 3.");
    }
    script_running()->resp = (int)resp;
    return 0;
}

static int redis_set_repl(lua_State *L)
{
    if (lua_gettop(L) != 1) {
        return fail(L, "ERR redis.set_repl() requires two arguments.");
    }
    lua_Integer flags = lua_tointeger(L, 1);
    return (flags & ~(lua_Integer)(REPL_AOF | REPL_REPLICA)) != 0
               ? fail(L, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
               : 0;
}

static int redis_replicate_commands(lua_State *L)
{
    lua_pushboolean(L, 1);
    return 1;
}

static int redis_breakpoint(lua_State *L)
{
    lua_pushboolean(L, 0);
    return 1;
}

static int redis_debug(lua_State *L)
{
    (void)L;
    return 0;
}

void redis_open(lua_State *L)
{
    static const luaL_Reg functions[] = {{"call", redis_call},
                                         {"pcall", redis_pcall},
                                         {"error_reply", redis_error_reply},
                                         {"status_reply", redis_status_reply},
                                         {"sha1hex", redis_sha1hex},
                                         {"log", redis_log},
                                         {"setresp", redis_setresp},
                                         {"set_repl", redis_set_repl},
                                         {"replicate_commands", redis_replicate_commands},
                                         {"breakpoint", redis_breakpoint},
                                         {"debug", redis_debug},
                                         {NULL, NULL}};
    static const struct {
        const char *name;
        int value;
    } numbers[] = {{"LOG_DEBUG", 0},
                   {"LOG_VERBOSE", 1},
                   {"LOG_NOTICE", 2},
                   {"LOG_WARNING", 3},
                   {"REPL_NONE", 0},
                   {"REPL_AOF", REPL_AOF},
                   {"REPL_SLAVE", REPL_REPLICA},
                   {"REPL_REPLICA", REPL_REPLICA},
                   {"REPL_ALL", REPL_AOF | REPL_REPLICA},
                   {"REDIS_VERSION_NUM", FIRST_VERSION_NUMBER}};
    luaL_register(L, "redis", functions);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        lua_pushinteger(L, numbers[i].value);
        lua_setfield(L, -2, numbers[i].name);
    }
    lua_pushliteral(L, FIRST_VERSION_TEXT);
    lua_setfield(L, -2, "REDIS_VERSION");
    lua_pop(L, 1);
}

void redis_extend(lua_State *L)
{
    lua_getglobal(L, "redis");
    lua_pushcfunction(L, redis_acl_check_cmd);
    lua_setfield(L, -2, "acl_check_cmd");
    lua_pushinteger(L, VERSION_NUMBER);
    lua_setfield(L, -2, "REDIS_VERSION_NUM");
    lua_pushliteral(L, VERSION_TEXT);
    lua_setfield(L, -2, "REDIS_VERSION");
    lua_pop(L, 1);
}
