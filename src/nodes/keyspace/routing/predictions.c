/* Implements predictions.h. */
#include "nodes/keyspace/routing/predictions.h"

#include "lua/shebang.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/engine/execution.h"
#include "nodes/keyspace/engine/scripting.h"
#include "nodes/keyspace/eviction/eviction.h"
#include "nodes/keyspace/machine/engine_machine.h"
#include "nodes/keyspace/routing/route_command.h"

/* This must not call cache_sm_has_room(), which makes room and so changes the replicated state. */
static bool is_full(const struct node_group *g, uint64_t bytes, bool *is_behind)
{
    const struct cache_sm *store = g->hosted && g->leader != 0 ? cache_machine(g) : NULL;
    if (store == NULL || cache_sm_bound(store) == 0 || cache_sm_usage(store).bytes + bytes <= cache_sm_bound(store)) {
        return false;
    }
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    *is_behind |= status.applied < status.last;
    return !cache_sm_room_is_coming(store, bytes);
}

bool predict_out_of_memory(struct call *c, bool *is_behind)
{
    if (!c->n->doors->use_engine || !(c->cmd->traits & TRAIT_GROWS) || c->cmd->names[0].kind != NAME_KEY) {
        return false;
    }
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    struct group_span groups = engine_groups_of(c);
    bool full = groups.count > 0;
    for (uint32_t i = 0; i < groups.count && full; i++) {
        full = is_full(&c->n->groups[groups.first + i], bytes, is_behind);
    }
    /* Databases share the memory, so one that evicts can make room for the others. */
    for (uint32_t database = 0; database < POLICY_OF_CLUSTER && full; database++) {
        full = eviction_policy_of(c->n, database) <= POLICY_NOEVICTION;
    }
    return full;
}

bool predict_read_only_script(struct node *n, const struct command *cmd, slice_t script)
{
    if (cmd->exec == eval_command) {
        return shebang_flags(script) & SHEBANG_NO_WRITES;
    }
    const struct stored_script *s = local_script_find(n, script);
    for (uint32_t i = 0; i < n->opt.groups && s == NULL; i++) {
        s = n->groups[i].hosted ? script_table_find(&engine_machine(&n->groups[i])->scripts, script) : NULL;
    }
    return s != NULL && shebang_flags(s->text) & SHEBANG_NO_WRITES;
}
