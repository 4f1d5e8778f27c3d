/* Implements space_need.h. */
#include "nodes/replicated/engine/space_need.h"

#include <string.h>

#include "nodes/replicated/engine/stream_key.h"

static const char *const RELEASES[] = {"LOCK.RELEASE", "QUEUE.ACK", "QUEUE.NACK", "QUEUE.DELETE", NULL};
static const char *const RENEWALS[] = {"LOCK.RENEW", "QUEUE.EXTEND", "HEXPIRE", "HPEXPIRE",
                                       "HEXPIREAT",  "HPEXPIREAT",   "HGETEX",  NULL};

bool command_is_among(const struct command *cmd, const char *const *names)
{
    while (*names != NULL && strcmp(*names, cmd->name) != 0) {
        names++;
    }
    return *names != NULL;
}

struct cache_item stored_item(const struct execution *x, slice_t key)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(x->env.keys, key, x->env.now_ms, &item, &position);
    return item;
}

/* Returns true if the command stores the short value that its key has already, which only renews its
 * expiry. Without an execution, the key is assumed to have it. */
static bool repeats_value(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    static const char *const with_ttl[] = {"SETEX", "PSETEX", NULL};
    uint32_t at = command_is_among(cmd, with_ttl) ? 3 : strcmp(cmd->name, "SET") == 0 && argc > 4 ? 2 : 0;
    if (at == 0 || argv[at].len > SHORT_VALUE_BYTES) {
        return false;
    }
    if (x == NULL) {
        return true;
    }
    struct cache_item item = stored_item(x, argv[1]);
    return item.exists && item.type == 0 && !item.large && slice_eq(item.value, argv[at]);
}

enum space_need command_space_need(const struct execution *x, const struct command *cmd, const slice_t *argv,
                                   uint32_t argc)
{
    if (!(cmd->flags & CMD_WRITE) || cmd->traits & TRAIT_RUNS_SCRIPT) {
        return SPACE_LITTLE;
    }
    if (cmd->traits & TRAIT_EXPIRY_ONLY || command_is_among(cmd, RENEWALS) || repeats_value(x, cmd, argv, argc)) {
        return SPACE_RENEWS;
    }
    return cmd->traits & (TRAIT_FREES | TRAIT_FOR_CONSUMERS) || command_is_among(cmd, RELEASES) ? SPACE_FREES
                                                                                                : SPACE_CONSUMES;
}

uint64_t command_value_bytes(const struct command_context *c)
{
    uint64_t bytes = 0;
    for (uint32_t i = 2; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    return bytes;
}

bool command_may_grow_keys(const struct command *cmd)
{
    static const char *const DELIVERIES[] = {"XREADGROUP", "XCLAIM", "XAUTOCLAIM", NULL};
    return cmd->traits & TRAIT_GROWS || command_is_among(cmd, DELIVERIES);
}

uint32_t unit_acknowledged_databases(const struct execution *x)
{
    uint32_t databases = unit_drained_databases(x);
    struct reader steps = reader_of(x->current.unit->steps);
    for (struct step s; step_next(&steps, &s);) {
        if (s.kind == STEP_COMMAND && (slice_ieq(s.few[0], "XACK") || slice_ieq(s.few[0], "XACKDEL"))) {
            databases |= 1u << database_of(s.few[1]);
        }
    }
    return databases;
}
