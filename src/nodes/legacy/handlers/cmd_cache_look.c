/* Commands that look at values: OBJECT, MEMORY USAGE, and LCS, which looks at two, each by itself as MGET does. */
#include "nodes/cache_node/doors/cache_door.h"

#include "communication/resp.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/legacy/handlers/cache_ops_door.h"

#include <stdio.h>

/* The seconds are this node's: they are known here, and go with the op, which knows whether there is such a key. */
static void object_idletime(struct call *c)
{
    char idle[16];
    int n = snprintf(idle, sizeof idle, "%u", cacher_idle_s(cache_here(c->n)->cacher, cache_group(c->n, c->argv[2]), c->argv[2]));
    const slice_t argv[] = {c->argv[0], c->argv[1], c->argv[2], slice_of(idle, (size_t)n)};
    cache_submit(c, argv, 4, NULL, 0);
}

static void handle_cache_object(struct call *c)
{
    bool idle = slice_ieq(c->argv[1], "IDLETIME");
    if (slice_ieq(c->argv[1], "HELP") && c->argc == 2) {
        object_help(c->reply);
    } else if (slice_ieq(c->argv[1], "HELP")) {
        call_error(c, "ERR", "wrong number of arguments for 'object|help' command");
    } else if (idle && c->argc != 3) {
        call_error(c, "ERR", "wrong number of arguments for 'object|idletime' command");
    } else if (c->argc < 3 || cache_key_ok(c, c->argv[2])) { /* of too few words, what is missing is said there */
        idle ? object_idletime(c) : cache_submit(c, c->argv, c->argc, NULL, 0);
    }
}

static void handle_memory(struct call *c)
{
    if (slice_ieq(c->argv[1], "DOCTOR") && c->argc == 2) {
        resp_bulk_str(c->reply, "Nothing to report.");
    } else if (slice_ieq(c->argv[1], "PURGE") && c->argc == 2) {
        resp_simple(c->reply, "OK"); /* the allocator gives back by itself */
    } else if (slice_ieq(c->argv[1], "HELP") && c->argc == 2) {
        memory_help(c->reply);
    } else if (c->argc < 3 || cache_key_ok(c, c->argv[2])) {
        cache_submit(c, c->argv, c->argc, NULL, 0);
    }
}

const struct legacy_row cmd_cache_look_rows[] = {
    {"LCS", -3, CMD_READ | CMD_METRIC(CACHE_READ), cache_join_lcs},
    {"OBJECT", -2, CMD_READ | CMD_ANY_TYPE | CMD_METRIC(CACHE_READ), handle_cache_object},
    {"MEMORY", -2, CMD_READ | CMD_ANY_TYPE, handle_memory},
    {0},
};
