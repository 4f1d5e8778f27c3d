/* Evicts keys and changes the eviction policies (docs/internals/eviction.md), and lists all internal commands. */
#include "nodes/replicated/commands/internal/internal_commands.h"

#include "nodes/cache_node/machine/cache_sm_eviction.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/cache_node/machine/memory_policy.h"
#include "nodes/replicated/engine/ceiling.h"

enum { DELETION_WORK = 800 };

/* The votes include the overdraft. */
uint64_t eviction_voted_limit(const struct cache_sm *keys)
{
    uint64_t bound = cache_sm_bound(keys);
    return bound > MEMORY_OVERDRAFT_BYTES ? bound - MEMORY_OVERDRAFT_BYTES : 0;
}

/* The quota is checked too, because it may have been raised since the request, which under PBFT any node may send. */
static bool has_shrunk(const struct writer *w, uint32_t database, uint64_t target)
{
    struct cache_sm *store = w->keys;
    if (database == DATABASES) {
        return cache_sm_shrink_to(store, target);
    }
    uint64_t quota = w->engine->policies.quotas.bytes[RESOURCE_KEYS][database];
    return cache_sm_database_bytes(store, database) <= target ||
           cache_sm_quota_excess(store, database, quota / MEMORY_EVICTION_DIVISOR) == 0;
}

/* Evicts the keys in `r` until a database, or for DATABASES the group, has shrunk to `target`. */
static void evict(struct command_context *c, struct reader r, uint32_t database, uint64_t target)
{
    const struct writer *w = writer_of(c->run);
    uint64_t evicted = 0;
    while (!has_shrunk(w, database, target) && reader_left(&r) > 0) {
        uint64_t version = reader_u64(&r);
        slice_t name = reader_bytes(&r);
        struct key key;
        if (!r.ok || (database != DATABASES && database_of(name) != database)) {
            command_syntax_error(c);
            return;
        }
        if (!command_charge(c, DELETION_WORK) || !key_open_read(c, name, KEY_ANY, &key)) {
            return;
        }
        if (key.type == KEY_ABSENT || cache_sm_version(w->keys, name, &key.position) != version ||
            !policy_evicts(key_policy(w->engine, name), key.expire_ms != 0)) {
            continue;
        }
        if (!key_delete(c, &key)) {
            return;
        }
        report_key_evicted(c->run, name);
        evicted++;
    }
    resp_u64(c->reply, evicted);
}

static void evict_keys_command(struct command_context *c)
{
    struct reader r = reader_of(c->argv[1]);
    uint64_t target = reader_u64(&r);
    /* Any node may send this command under PBFT, so the replicas check that memory is really short. */
    if (c->run->env.cluster.bft_members > 0) {
        uint64_t limit = eviction_voted_limit(c->run->env.keys), lowest = limit - limit / MEMORY_EVICTION_DIVISOR;
        target = target > lowest ? target : lowest;
    }
    evict(c, r, DATABASES, target);
}

static void evict_for_quota_command(struct command_context *c)
{
    struct reader r = reader_of(c->argv[1]);
    uint32_t database = reader_u8(&r);
    uint64_t target = reader_u64(&r);
    if (r.ok && database < DATABASES) {
        evict(c, r, database, target);
    } else {
        command_syntax_error(c);
    }
}

static bool decides_policies(const struct execution *x)
{
    return x->env.group == x->env.cluster.layout->groups_of[SERVICE_CACHE].first;
}

/* Returns true if the argument has a maxmemory or quotas although the cluster version has none. */
static bool is_too_new(const struct command_context *c, size_t head_bytes)
{
    size_t most = head_bytes + POLICY_CHANGES_BYTES + (c->run->env.version >= FEATURE_REDIS_7_4 ? sizeof(uint64_t) : 0);
    return c->run->env.version < FEATURE_TENANTS && c->argv[1].len > most;
}

static bool version_allows(const struct command_context *c, const struct policy_table *table)
{
    return table->gateway_copies == 0 || c->run->env.version >= FEATURE_GATEWAY_COPIES;
}

static void change_policies_command(struct command_context *c)
{
    struct policy_table *table = &writer_of(c->run)->engine->policies, changed = *table;
    struct reader r = reader_of(c->argv[1]);
    struct buf encoded = {0};
    if (!decides_policies(c->run) || is_too_new(c, 0) || !policy_table_read_changes(&r, &changed) ||
        !version_allows(c, &changed)) {
        command_syntax_error(c);
        return;
    }
    if (!policy_choices_equal(&changed.configured, &table->configured) ||
        !policy_choices_equal(&changed.overrides, &table->overrides) || changed.key_events != table->key_events ||
        changed.gateway_copies != table->gateway_copies || changed.max_memory != table->max_memory ||
        memcmp(&changed.quotas, &table->quotas, sizeof table->quotas) != 0) {
        /* After a restore, another group's copy can be ahead of this table. The clock makes a change overtake it. */
        changed.version = c->wall_ms > table->version ? c->wall_ms : table->version + 1;
        *table = changed;
        report_policies_changed(c->run);
    }
    policy_table_encode(table, &encoded);
    resp_bulk(c->reply, buf_slice(&encoded));
    buf_fini(&encoded);
}

static void copy_policies_command(struct command_context *c)
{
    struct policy_table *table = &writer_of(c->run)->engine->policies, copy = {0};
    if (decides_policies(c->run) || is_too_new(c, sizeof copy.version) || !policy_table_decode(c->argv[1], &copy) ||
        !version_allows(c, &copy)) {
        command_syntax_error(c);
        return;
    }
    if (copy.version > table->version) {
        *table = copy;
        report_policies_changed(c->run);
    }
    resp_simple(c->reply, "OK");
}

const struct command INTERNAL_ROWS[EVICTION_REQUESTS] = {
    [EVICTION_CHANGE_POLICIES] = {"EVICTION.CHANGE", 2, CMD_WRITE, .exec = change_policies_command},
    [EVICTION_COPY_POLICIES] = {"EVICTION.COPY", 2, CMD_WRITE, .exec = copy_policies_command},
    [EVICTION_EVICT_KEYS] = {"EVICTION.EVICT", 2, CMD_WRITE, .exec = evict_keys_command, .traits = TRAIT_NO_TOUCH},
    [EVICTION_EVICT_FOR_QUOTA] = {"EVICTION.QUOTA", 2, CMD_WRITE, .exec = evict_for_quota_command,
                                  .traits = TRAIT_NO_TOUCH, .cluster_version = FEATURE_TENANTS},
    [EVICTION_VOTE_CEILING] = {CEILING_VOTE_NAME, 2, CMD_WRITE, .exec = ceiling_vote_command,
                               .cluster_version = FEATURE_LONG_COMMANDS},
    [EVICTION_SCRIPT_RULES] = {CEILING_RULES_NAME, 2, CMD_WRITE, .exec = ceiling_rules_command,
                               .cluster_version = FEATURE_SCRIPT_CONTROL},
};

const struct command *internal_command_find(slice_t name, uint32_t cluster_version)
{
    for (const struct command *row = INTERNAL_ROWS; row < INTERNAL_ROWS + EVICTION_REQUESTS; row++) {
        if (slice_eq(name, slice_str(row->name)) && row->cluster_version <= cluster_version) {
            return row;
        }
    }
    return NULL;
}
