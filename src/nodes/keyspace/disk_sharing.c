/* Implements disk_sharing.h. */
#include "nodes/keyspace/disk_sharing.h"

#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/cache_node/memory_sharing.h"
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
    /* This fraction of the reserve is for what full databases hold beyond their limits, and the rest for the others. */
    OVERSHOOT_DIVISOR = 2,
    /* Draining may add at most this fraction of the reserve. */
    ALLOWANCE_DIVISOR = 8,
    /* Large writes need this long to fill the room above the reserve, and the reserve, at their current pace. */
    FILL_ROOM_MS = 600,
    FILL_RESERVE_MS = 1500,
    FILL_LAGGING_MS = 60 * 1000, /* This replaces both while snapshots fall behind. */
    UNIT_BYTES_MIN = 1024 * 1024,
    AMPLE_ROOM_BYTES = 1024 * 1024 * 1024, /* CACHE_MEMORY does not bound messages, which get this much room. */
    AGREE_MS = 2000,
    COUNT_CHUNKS_MS = 1000,
};

static const uint64_t RESERVE_BYTES_MAX = UINT64_C(2) << 30;

/* The disk as it would be after a snapshot of every group, so that the length of the log refuses nobody. */
struct forecast {
    /* Its total assumes that nothing compresses which has been added since the newest snapshots. Its limit and reserve
     * add up to the low mark. It has no limit if the disk's size is unknown, or too small to share. */
    struct tenant_budget budget;
    uint64_t written;  /* the share of that total which the present files account for */
    uint64_t growth;   /* what has been added to all groups since their newest snapshots */
    uint64_t hidden;   /* what the total lacks if the log has overwritten data with data that does not compress */
    bool has_failures; /* The last snapshot of a group could not be written. */
};

/* Returns the size of the backlog files. snapshot_disk.files can be a second old, and a small disk would seem to have
 * shrunk by what was written since. A large one is spared the walk over its many files. */
static uint64_t backlog_file_bytes(const struct node *n)
{
    uint64_t sum = 0;
    bool is_small = n->disk.usable + n->disk.files < RESERVE_BYTES_MAX * RESERVE_DIVISOR;
    for (const struct node_group *g = n->groups; is_small && g < n->groups + n->opt.groups; g++) {
        if (g->hosted && !g->state_released) {
            struct queue_log_reclaimable files;
            queue_log_reclaimable(queue_machine(g)->log, &files);
            sum += minus_or_zero(files.all, queue_log_young_bytes(queue_machine(g)->log));
        }
    }
    return MAX(sum, n->disk.files);
}

/* Also updates snapshot_disk.reserve. */
static struct forecast forecast_disk(struct node *n)
{
    uint64_t files = backlog_file_bytes(n), size = n->disk.usable + files, largest_file = 0, saved = 0;
    struct forecast f = {.budget.reserve = MIN(size / RESERVE_DIVISOR, RESERVE_BYTES_MAX), .written = files};
    n->disk.reserve = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted && !g->state_released) {
            uint64_t growth = space_growth_bytes(g);
            n->disk.reserve = MAX(n->disk.reserve, g->space.stored_bytes + growth);
            largest_file = MAX(largest_file, g->space.stored_bytes);
            f.written += g->space.stored_bytes + queue_log_young_bytes(queue_machine(g)->log);
            f.growth += growth;
            saved += minus_or_zero(g->space.state_bytes, g->space.stored_bytes);
            f.has_failures |= g->save_failed;
        }
    }
    if (n->disk.usable == 0 || size < (FIXED_SEGMENTS + 1) * n->disk.segment) {
        return (struct forecast){0};
    }
    f.budget.total = f.written + f.growth + n->disk.reserve;
    f.budget.limit = size - FIXED_SEGMENTS * n->disk.segment - f.budget.reserve;
    f.written += largest_file;
    f.hidden = 2 * MIN(saved, minus_or_zero(space_pinned_log_bytes(n), f.growth));
    return f;
}

/* Only a snapshot shows how well new data compresses, so snapshots are due once the growth would take half of the room.
 * If the growth outruns them, and the files still leave room, writes wait for them instead of being refused. */
static void measure_growth(struct node *n, const struct forecast *f)
{
    const struct tenant_budget *b = &f->budget;
    bool is_due = b->limit != 0 && f->growth > MAX(minus_or_zero(b->limit + b->reserve, b->total), b->reserve / 2) / 2;
    n->disk_sharing.snapshot_growth_bytes = is_due ? f->growth / n->opt.groups : 0;
    n->disk.is_undecided = !f->has_failures && b->total + f->hidden >= b->limit && f->written + b->reserve < b->limit;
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
    uint64_t drawn = minus_or_zero(u->used, s->full_at_bytes[db]);
    s->full_at_bytes[db] = MIN(s->full_at_bytes[db], u->used);
    uint64_t overdraft = MIN(of_disk, tenant_overdraft(s->full_at_bytes[db]));
    return drawn > overdraft ? LEVEL_OVERDRAWN : drawn > overdraft / 2 ? LEVEL_HALF_DRAWN : LEVEL_FULL;
}

/* Keeps the log, and the writes that are admitted before a refusal takes effect, from crossing the reserve. */
static void protect_reserve(struct node *n, const struct forecast *f)
{
    struct tenant_budget b = f->budget;
    uint64_t room = minus_or_zero(b.limit + b.reserve, b.total + f->hidden);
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

/* Divides the room among the groups that hold data, which may all grow at once, and the next snapshot of one of them.
 * The smaller databases' half of the reserve is left out, and a quarter of the rest covers what groups add before they
 * pause, and the age of their limits. */
static void limit_growth(struct node *n, const struct forecast *f)
{
    uint64_t parts = 1, reserve = f->budget.reserve;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        const struct level_machine *m = g->hosted && !g->state_released ? g->machine[SERVICE_LEVELS] : NULL;
        g->space.metered_bytes = m != NULL ? m->built_bytes : 0;
        parts += m != NULL && g->space.state_bytes + g->space.file_bytes + space_growth_bytes(g) >= UNIT_BYTES_MIN;
    }
    uint64_t room = MAX(minus_or_zero(n->disk.slack, reserve / OVERSHOOT_DIVISOR), reserve / 4);
    uint64_t bytes = MAX(room / 4 * 3 / MIN(MAX(parts, 2), DATABASES), UNIT_BYTES_MIN);
    bool is_provisional = n->disk.is_undecided || (n->disk_sharing.snapshot_growth_bytes != 0 && !f->has_failures);
    bool is_needed = reserve != 0 && !n->space_low && room / 2 < MAX(memory_sharing_limit(n), AMPLE_ROOM_BYTES);
    n->disk_sharing.unit_bytes = is_needed ? bytes / 2 * 2 + is_provisional : 0;
}

/* A snapshot can show that a database has long been beyond its limit. Whatever the largest one holds beyond it when it
 * becomes full is therefore overshoot, even if it has not grown since the last measurement. */
static void reopen_overshoot(struct tenant_table *t, const uint64_t used[DATABASES])
{
    uint32_t largest = 0;
    for (uint32_t db = 1; db < DATABASES; db++) {
        largest = used[db] > used[largest] ? db : largest;
    }
    if (t->of[RESOURCE_DISK][largest].level < LEVEL_FULL) {
        t->overshoot[RESOURCE_DISK][largest] = t->of[RESOURCE_DISK][largest].used;
    }
}

void disk_sharing_measure(struct node *n)
{
    struct forecast f = forecast_disk(n);
    measure_growth(n, &f);
    struct tenant_budget b = f.budget;
    b.total = n->disk.is_undecided ? f.written : b.total;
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
    /* The rule is total < limit + reserve * (1 - use / largest). Compression can make a database's use larger than the
     * total, which the rule does not expect, so the largest use is added to both the total and the limit. */
    uint64_t hidden = n->disk.is_undecided ? 0 : f.hidden;
    b.total += b.largest + hidden;
    b.limit += b.limit != 0 ? b.largest : 0;
    n->tenants.disk_overshoot_max = b.reserve / OVERSHOOT_DIVISOR;
    /* forecast.hidden is added to the total and to the reserve, so it counts fully only against the largest database.
     */
    b.reserve = b.reserve - n->tenants.disk_overshoot_max + hidden;
    reopen_overshoot(&n->tenants, used);
    tenants_update(&n->tenants, RESOURCE_DISK, b, used);
    bool is_agreed = true;
    n->disk_sharing.refused = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        enum tenant_level level = choose_level(n, db, refusing_groups[db], f.budget.reserve);
        n->tenants.of[RESOURCE_DISK][db].level = level;
        n->disk_sharing.refused |= (uint32_t)(refusing_groups[db] > 0) << db;
        is_agreed &= level < LEVEL_FULL || refusing_groups[db] > 0;
    }
    n->disk_sharing.agreed_ms = is_agreed ? n->now_ms : n->disk_sharing.agreed_ms;
    protect_reserve(n, &f);
    limit_growth(n, &f);
}
