/* Implements predictions.h. */
#include "nodes/keyspace/routing/predictions.h"

#include "lua/shebang.h"
#include "nodes/base_node/reads.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/replicated/engine/memory_admission.h"
#include "nodes/replicated/engine/scripting.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/service_calls.h"

/* A unit is assumed to make a change if it needs more work than this, or if more bytes would have to be searched. */
enum { PREDICTION_WORK = 50 * 1000, SEARCHED_BYTES = 64 * 1024 };

/* This must not call cache_sm_has_room(), which makes room and so changes the replicated state. */
static bool is_full(const struct node_group *g, uint32_t database, uint64_t bytes, bool *is_behind)
{
    const struct cache_sm *store = g->hosted && g->leader != 0 ? cache_machine(g) : NULL;
    if (store == NULL || cache_sm_fits(store, database, bytes)) {
        return false;
    }
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    *is_behind |= status.applied < status.last;
    return !cache_sm_room_is_coming(store, database, bytes);
}

/* Returns true if the transaction may turn out to be a consumer's. With topics, an acknowledgement can still follow. */
static bool may_drain(const struct call *c)
{
    uint32_t database = memory_charged_database(c->cmd, c->argv, c->argc, c->conn->db);
    struct queue_usage usage[DATABASES];
    queue_node_usage(c->n, usage); /* The periodic measurement may not include a new topic yet. */
    return usage[database].memory > 0 || access_is_worker(c->conn);
}

bool predict_out_of_memory(struct call *c, bool *is_behind)
{
    if (!(c->cmd->traits & TRAIT_GROWS) || c->cmd->names[0].kind != NAME_KEY) {
        return false;
    }
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    struct group_span groups = engine_groups_of(c);
    bool full = groups.count > 0;
    for (uint32_t i = 0; i < groups.count && full; i++) {
        full = is_full(&c->n->groups[groups.first + i], memory_charged_database(c->cmd, c->argv, c->argc, c->conn->db),
                       bytes, is_behind);
    }
    /* Databases share the memory, so one that evicts can make room for the others. */
    for (uint32_t database = 0; database < POLICY_OF_CLUSTER && full; database++) {
        full = eviction_policy_of(c->n, database) <= POLICY_NOEVICTION;
    }
    return full && !may_drain(c);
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

static bool has_replica(const struct node_group *g)
{
    return g->hosted && !g->state_released;
}

/* Running a script twice would cost too much, so it is assumed to do what it did last time. */
static bool step_changes_nothing(const struct node_group *g, const struct command *cmd, const struct step *s)
{
    if (cmd->exec == evalsha_command && has_replica(g)) {
        const struct stored_script *script = script_table_find(&engine_machine(g)->scripts, s->few[1]);
        return script != NULL &&
               (script->last_run == LAST_RUN_UNKNOWN ? cmd->flags & CMD_READ : script->last_run == LAST_RUN_READ);
    }
    return cmd->flags & CMD_READ && cmd->exec != eval_command && cmd->exec != script_command;
}

static bool scripts_change_nothing(struct node *n, const struct node_group *g, const struct unit *unit)
{
    struct reader steps = reader_of(unit->steps);
    for (struct step s; step_next(&steps, &s);) {
        const struct command *cmd = s.kind == STEP_COMMAND ? engine_find_command(n, s.few[0]) : NULL;
        if (cmd != NULL && !step_changes_nothing(g, cmd, &s)) {
            return false;
        }
    }
    /* MONITOR shows the commands of a script only if this node runs it. */
    return list_empty(&n->doors->monitors);
}

/* Returns true if an entry that this follower has not applied may name one of the length-prefixed keys. A follower
 * learns of a commit later than the writer does, so its replica often lacks a client's previous write. */
static bool may_be_changing(const struct node_group *g, slice_t keys)
{
    uint64_t last = g->leads ? 0 : reads_unapplied_index(g), searched = 0;
    for (uint64_t index = g->applied + 1; index <= last; index++) {
        struct entry e;
        if (!consensus_entry_at(g->consensus, index, &e)) {
            return true;
        }
        for (struct reader r = reader_of(keys); reader_left(&r) > 0;) {
            const uint8_t *argument = r.p; /* An argument in an entry has the same length prefix. */
            size_t len = sizeof(uint32_t) + reader_bytes(&r).len;
            searched += e.payload.len + len;
            if (searched > SEARCHED_BYTES ||
                (e.payload.len >= len && memmem(e.payload.ptr, e.payload.len, argument, len) != NULL)) {
                return true;
            }
        }
    }
    return false;
}

/* Runs the unit on this node's replica, and returns its status. */
static enum unit_status try_unit(struct node *n, struct node_group *g, const struct unit *unit)
{
    struct buf *result = &engine_node(n)->prediction;
    struct node_execution e;
    struct execution *x = node_execution_open(&e, n, g, group_clock_read_ms(n, g));
    x->is_prediction = x->must_be_short = true;
    x->current.unit = unit;
    x->current.work_left = PREDICTION_WORK;
    enum unit_status status = execute_unit(x, &(struct batch){0}, result);
    if (status != UNIT_NEEDS_LOG && may_be_changing(g, buf_slice(&x->keys_read))) {
        status = UNIT_NEEDS_LOG;
    }
    node_execution_close(&e);
    door_buf_used(result);
    return status;
}

bool predict_no_change(struct node *n, uint32_t group, const struct unit *unit)
{
    struct node_group *g = &n->groups[group];
    if (!group_tries_writes(n, g)) {
        return false;
    }
    if (unit->flags & UNIT_SCRIPTS) {
        return scripts_change_nothing(n, g, unit);
    }
    return has_replica(g) && try_unit(n, g, unit) < UNIT_DEFERRED;
}

bool predict_empty_poll(struct node *n, uint32_t group, const struct unit *unit)
{
    struct node_group *g = &n->groups[group];
    return group_tries_polls(n, g) && (!has_replica(g) || try_unit(n, g, unit) != UNIT_NEEDS_LOG);
}

static struct cache_item item_of(const struct node_group *g, slice_t key)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), key, g->applied_time, &item, &position);
    return item;
}

bool predict_other_type(const struct node *n, uint32_t group, slice_t key)
{
    const struct node_group *g = &n->groups[group];
    struct cache_item item = has_replica(g) ? item_of(g, key) : (struct cache_item){0};
    return item.exists && item.type != 0;
}

bool predict_short_values(const struct node *n, uint32_t group, const slice_t *keys, uint32_t count)
{
    const struct node_group *g = &n->groups[group];
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count && has_replica(g); i++) {
        struct cache_item item = item_of(g, keys[i]);
        bytes += item.large ? LIMIT_VALUE_BYTES : item.value.len;
    }
    return has_replica(g) && bytes < bound_of(n->opt.bounds, BOUND_CLIENT_REPLY_BYTES);
}
