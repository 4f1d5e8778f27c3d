/* Implements CACHE.RESETFENCE, with which an operator lowers the fencing token that a key remembers. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/execution.h"

/* Lowers the token of the key's guard, if that is of the given resource, and the resource's floor. */
static void reset_fence_command(struct command_context *c)
{
    struct key key;
    uint64_t token;
    if (!digits_u64(c->argv[3], &token)) {
        command_syntax_error(c);
        return;
    }
    if (!key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        return;
    }
    bool lowers = slice_eq(key.guard, c->argv[2]) && key.token > token;
    key.guard = c->argv[2];
    key.token = token;
    if (!lowers || key_modified(c, &key)) {
        resp_int(c->reply, cache_sm_lower_floor(writer_of(c->run)->keys, key.name, c->argv[2], token) || lowers);
    }
}

static const struct command ROWS[] = {
    {"CACHE.RESETFENCE", 4, CMD_WRITE | CMD_ADMIN | CMD_AUDITED | CMD_ALONE | CMD_METRIC(CACHE_WRITE),
     handle_reset_fence, "cache",
     "Lowers the highest FENCE token that a key has recorded for a resource to the given token. Returns 1, or 0 if the "
     "recorded token is not greater.",
     "key resource token", "0.6.0", FEATURE_ENGINE,
     NAMES(1, 1, 1, {.kind = NAME_KEY, .first = 1}, {.kind = NAME_RESOURCE, .first = 2, .no_db_prefix = true}),
     reset_fence_command},
};
const struct command_table reset_fence_rows = COMMAND_TABLE(ROWS);
