/* Implements disk_sharing.h. */
#include "nodes/keyspace/disk_sharing.h"

#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/log/queue_log_bft.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "utils/compare.h"

#include <sys/param.h>

enum {
    RESERVE_DIVISOR = 16,
    /* The shortest log has a current, a next and a recycled segment, and the low mark keeps room for two more. */
    FIXED_SEGMENTS = 5,
    /* Draining may add this fraction of the reserve or of a quota. */
    ALLOWANCE_DIVISOR = 8,
    QUOTA_ALLOWANCE_BYTES_MIN = 1024 * 1024,
    /* Large writes need this long to fill the room above the reserve, and the reserve, at their current pace. */
    FILL_ROOM_MS = 600,
    FILL_RESERVE_MS = 1500,
    FILL_LAGGING_MS = 60 * 1000, /* This replaces both while snapshots fall behind. */
    AGREE_MS = 2000,
    COUNT_CHUNKS_MS = 1000,
};

static const uint64_t RESERVE_BYTES_MAX = UINT64_C(2) << 30;

/* Returns the budget as it would be after a snapshot of every group, so that the length of the log refuses nobody. Its
 * limit and reserve add up to the low mark. It has no limit if the disk's size is unknown, or too small to share. */
static struct tenant_budget disk_budget(const struct node *n)
{
    uint64_t size = n->disk.usable + n->disk.files;
    if (n->cluster_version < FEATURE_TENANTS || n->disk.usable == 0 || size < (FIXED_SEGMENTS + 1) * n->disk.segment) {
        return (struct tenant_budget){0};
    }
    struct tenant_budget b = {.reserve = MIN(size / RESERVE_DIVISOR, RESERVE_BYTES_MAX), .total = n->disk.files};
    uint64_t largest = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted && !g->state_released) {
            const struct group_space *s = &g->space;
            uint64_t next = s->state_estimate != 0 ? s->state_bytes + s->grown_bytes : space_estimate_state(g);
            largest = MAX(largest, next);
            b.total += next + queue_log_young_bytes(queue_machine(g)->log);
        }
    }
    b.total += largest;
    b.limit = size - FIXED_SEGMENTS * n->disk.segment - b.reserve;
    return b;
}

struct chunk_counts {
    const struct queue_sm *sm;
    uint64_t of[DATABASES];
};

static void add_chunks(void *arg, uint64_t topic, uint32_t chunks)
{
    struct chunk_counts *counts = arg;
    const struct topic *t = topic_find(counts->sm, topic);
    if (t != NULL) {
        counts->of[t->database] += chunks;
    }
}

/* Applies the rule to the chunks of PBFT's only group. */
static void share_chunks(struct node *n, const struct queue_machine *m)
{
    struct disk_sharing *s = &n->disk_sharing;
    struct chunk_counts counts = {.sm = m->sm};
    uint64_t most = bound_of(n->opt.bounds, BOUND_CHUNKS), reserve = most / RESERVE_DIVISOR;
    uint32_t lacked = s->lacks_chunks;
    if (n->now_ms < s->count_chunks_ms || reserve == 0 ||
        (lacked == 0 && queue_log_chunks_bound(m->log) < most - reserve)) {
        return;
    }
    queue_log_each_chunk_count(m->log, add_chunks, &counts);
    struct tenant_budget b = tenant_memory_budget(most - reserve, counts.of);
    b.reserve = reserve;
    s->count_chunks_ms = n->now_ms + COUNT_CHUNKS_MS;
    s->lacks_chunks = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        enum tenant_level level = tenant_level(b, counts.of[db], 0, lacked >> db & 1 ? LEVEL_FULL : LEVEL_AMPLE);
        s->lacks_chunks |= (uint32_t)(level == LEVEL_FULL) << db;
    }
}

/* The allowance for draining counts from where the refusal took effect. A database that is far above its limit, because
 * its quota was lowered or another program has filled the disk, can therefore still be drained. */
static enum tenant_level choose_level(struct node *n, uint32_t db, uint32_t refusing_groups, uint64_t reserve)
{
    struct disk_sharing *s = &n->disk_sharing;
    const struct tenant_usage *u = &n->tenants.of[RESOURCE_DISK][db];
    if (u->level < LEVEL_FULL || refusing_groups == 0 || refusing_groups > s->refusing_groups[db]) {
        s->full_at_bytes[db] = u->used;
        s->refusing_groups[db] = refusing_groups;
    }
    if (u->level < LEVEL_FULL) {
        return s->lacks_chunks >> db & 1 ? LEVEL_SCARCE : LEVEL_AMPLE;
    }
    uint64_t of_disk = reserve != 0 ? reserve / ALLOWANCE_DIVISOR : UINT64_MAX;
    uint64_t of_quota = u->quota != 0 ? MAX(u->quota / ALLOWANCE_DIVISOR, QUOTA_ALLOWANCE_BYTES_MIN) : UINT64_MAX;
    return minus_or_zero(u->used, s->full_at_bytes[db]) > MIN(of_disk, of_quota) ? LEVEL_EXHAUSTED : LEVEL_FULL;
}

/* Keeps the log, and the writes that are admitted before a refusal takes effect, from crossing the reserve. */
static void protect_reserve(struct node *n, struct tenant_budget b)
{
    uint64_t room = minus_or_zero(b.limit + b.reserve, b.total);
    n->disk.slack = MAX(room, b.reserve / 4);
    uint64_t pace = minus_or_zero(room, b.reserve) / FILL_ROOM_MS + n->disk.slack / FILL_RESERVE_MS;
    /* If snapshots fall behind, writes slow down before the log needs a segment for which there is no room. */
    if (space_pinned_log_bytes(n) > n->disk.segment * 3 / 4 + minus_or_zero(room, n->disk.segment) / 2) {
        pace = n->disk.slack / FILL_LAGGING_MS + (pace != 0);
    }
    /* A disk that the other replicas outvote is left to fill up, so that it does not slow them down. */
    bool is_paced = !n->space_low && n->now_ms < n->disk_sharing.agreed_ms + AGREE_MS;
    n->disk_sharing.pace_bytes_per_ms = is_paced ? pace : 0;
}

void disk_sharing_measure(struct node *n)
{
    struct tenant_budget b = disk_budget(n);
    uint64_t used[DATABASES] = {0};
    struct queue_usage queues[DATABASES] = {0};
    uint32_t refusing_groups[DATABASES] = {0};
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (!g->hosted || g->state_released) {
            continue;
        }
        queue_sm_add_usage(queue_machine(g)->sm, queues);
        for (uint32_t db = 0; db < DATABASES; db++) {
            used[db] += cache_sm_database_bytes(cache_machine(g), db);
            refusing_groups[db] += recorded_levels(g)->disk[db] >= LEVEL_FULL;
        }
        if (consensus_is_bft(n->opt.protocol)) {
            share_chunks(n, queue_machine(g));
        }
    }
    uint64_t deleted = n->disk.files + n->disk.state;
    for (uint32_t db = 0; db < DATABASES; db++) {
        used[db] += queues[db].disk + n->tenants.of[RESOURCE_LOCKS][db].used;
        b.largest = MAX(b.largest, used[db]);
        deleted = minus_or_zero(deleted, used[db]);
    }
    /* A small database must not become the largest while the files of a deleted backlog still take the room. */
    b.largest = MAX(b.largest, MAX(deleted / 2, b.reserve));
    /* Compression can make a database larger than the total. Raising both sides of the rule does not change it. */
    b.total += b.largest;
    b.limit += b.limit != 0 ? b.largest : 0;
    tenants_update(&n->tenants, RESOURCE_DISK, b, used);
    bool is_agreed = true;
    n->disk_sharing.refused = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        enum tenant_level level = choose_level(n, db, refusing_groups[db], b.reserve);
        n->tenants.of[RESOURCE_DISK][db].level = level;
        n->disk_sharing.refused |= (uint32_t)(refusing_groups[db] > 0) << db;
        is_agreed &= level < LEVEL_FULL || refusing_groups[db] > 0;
    }
    n->disk_sharing.agreed_ms = is_agreed ? n->now_ms : n->disk_sharing.agreed_ms;
    protect_reserve(n, b);
}
