/* Applies the rule of tenant_rule.h and the quotas to the keys of a group (cache_sm_tenants.h). */
#include "nodes/cache_node/machine/cache_sm_tenants.h"

#include "nodes/cache_node/machine/cache_sm_expiry.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/cache_node/machine/memory_policy.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/machine/policy_table.h"
#include "nodes/state_machine/tenant_rule.h"

enum { QUOTA_OVERDRAFT_BYTES = MEMORY_OVERDRAFT_BYTES / 4 };

void node_memory_put(struct buf *out, const struct node_memory *node)
{
    if (node->limit != 0) {
        buf_put_u64(out, node->limit);
        buf_put_u64(out, node->deficit);
        for (uint32_t i = 0; i < DATABASES; i++) {
            buf_put_u64(out, node->elsewhere[i]);
        }
    }
}

bool node_memory_read(struct reader *r, struct node_memory *node)
{
    *node = (struct node_memory){0};
    if (reader_left(r) == 0) {
        return r->ok;
    }
    node->limit = reader_u64(r);
    node->deficit = reader_u64(r);
    for (uint32_t i = 0; i < DATABASES; i++) {
        node->elsewhere[i] = reader_u64(r);
    }
    return node->limit != 0 && reader_done(r);
}

const struct node_memory *cache_sm_node_memory(const struct cache_sm *m)
{
    return &m->node;
}

uint64_t cache_sm_database_bytes(const struct cache_sm *m, uint32_t database)
{
    return m->databases[database].bytes + m->databases[database].large_bytes + m->larges.uploading[database] +
           m->fills.by_database[database] + sm_database_collections_bytes(m, database) +
           (m->opt.stream_bytes != NULL ? m->opt.stream_bytes(m->opt.other_arg, database) : 0);
}

static uint64_t node_bytes(const struct cache_sm *m, uint32_t database)
{
    return cache_sm_database_bytes(m, database) + m->node.elsewhere[database];
}

static uint64_t excess(uint64_t bytes, uint64_t limit)
{
    return limit != 0 && bytes > limit ? bytes - limit : 0;
}

/* --- Quotas */

uint64_t sm_quota_of(const struct cache_sm *m, uint32_t database)
{
    return m->opt.policies != NULL ? m->opt.policies(m->opt.other_arg)->quotas.bytes[RESOURCE_KEYS][database] : 0;
}

uint64_t cache_sm_quota_excess(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    uint64_t quota = sm_quota_of(m, database);
    return quota != 0 ? excess(node_bytes(m, database) + bytes, quota) : 0;
}

/* As in Redis, a database with a policy is refused only if it is above its quota and has no key to evict. */
static bool evicts_for_quota(const struct cache_sm *m, uint32_t database)
{
    enum eviction_policy policy = policy_table_lookup(m->opt.policies(m->opt.other_arg), database);
    const struct stored_database *db = &m->databases[database];
    return (policy_evicts(policy, false) && db->keys + m->node.elsewhere[database] > 0) ||
           (policy_evicts(policy, true) && (db->due.n > 0 || cache_sm_quota_excess(m, database, 0) == 0));
}

bool cache_sm_quota_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    return cache_sm_quota_excess(m, database, bytes) == 0 ||
           (evicts_for_quota(m, database) && cache_sm_quota_excess(m, database, 0) <= QUOTA_OVERDRAFT_BYTES);
}

/* --- The reserve */

uint64_t sm_node_limit(const struct cache_sm *m)
{
    return m->node.limit != 0 ? m->node.limit : m->bound;
}

uint64_t sm_shortage(const struct cache_sm *m, uint64_t bytes)
{
    return excess(cache_sm_usage(m).bytes + bytes + m->node.deficit, m->bound);
}

/* The rule judges the sizes after the write, so that a small database cannot take the reserve with one large value.
 * The overdrafts of the other databases do not count. */
bool sm_reserve_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    if (m->cluster_version < FEATURE_TENANTS || cache_sm_bound_is_provisional(m)) {
        return false;
    }
    uint64_t used[DATABASES], overdrawn = 0;
    for (uint32_t i = 0; i < DATABASES; i++) {
        uint64_t drawn = i != database ? cache_sm_overdrawn_bytes(m, i) : 0;
        used[i] = node_bytes(m, i) - drawn + (i == database ? bytes : 0);
        overdrawn += drawn;
    }
    uint64_t shortage = sm_shortage(m, bytes);
    if (overdrawn > 0 && overdrawn >= shortage) {
        return true;
    }
    struct tenant_budget budget = tenant_memory_budget(sm_node_limit(m), used);
    budget.total = budget.limit + shortage - overdrawn;
    return used[database] < tenant_limit(budget, used[database], 0);
}

bool sm_bound_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    return excess(cache_sm_usage(m).bytes + bytes, m->bound) == 0 || sm_reserve_admits(m, database, bytes);
}

/* --- Admission */

bool cache_sm_fits(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    return cache_sm_quota_admits(m, database, bytes) && sm_bound_admits(m, database, bytes);
}

bool cache_sm_room_is_coming(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    if (!cache_sm_quota_admits(m, database, bytes)) {
        const struct cache_due *due = &m->databases[database].due;
        bool may_have_expired =
            (due->n > 0 && due->entries[0].at_ms <= m->now_ms) || cache_sm_expiring_hashes(m, database) > 0;
        return evicts_for_quota(m, database) ||
               (may_have_expired && sm_expiry_frees(m, cache_sm_quota_excess(m, database, bytes)));
    }
    return cache_sm_bound_is_provisional(m) || cache_sm_expiry_makes_room(m, bytes);
}

void cache_sm_refuse(const struct cache_sm *m, uint32_t database, uint64_t bytes, struct buf *error)
{
    if (m->cluster_version >= FEATURE_TENANTS) {
        tenant_put_refusal(error, database, RESOURCE_KEYS);
    }
    if (m->opt.refused != NULL) {
        m->opt.refused(m->opt.other_arg, database, bytes);
    }
}
