/* Implements outcome_share.h. */
#include "nodes/queue_node/outcome_share.h"

#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "utils/compare.h"

enum {
    MEMORY_DIVISOR_MIN = 2,  /* Outcomes take at most half of a limit on memory, */
    MEMORY_DIVISOR_MAX = 16, /* and keep a sixteenth of it however full the queues are. */
    DISK_DIVISOR = 4,
    DISK_BYTES_MIN = 8 * 1024 * 1024,
    CHUNK_BYTES_ASSUMED = 16 * 1024, /* Under PBFT, outcomes may use so much for each chunk that the state can list. */
    MARGIN_DIVISOR = 32, /* An eviction goes this far below the share, so that the next is not due at once. */
};

struct outcome_usage outcomes_node_usage(const struct node *n, struct outcome_usage out[DATABASES])
{
    struct outcome_usage sum = {0};
    memset(out, 0, DATABASES * sizeof *out);
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        for (uint32_t db = 0; queue_machine(g) != NULL && db < DATABASES; db++) {
            struct outcome_usage use = queue_machine(g)->sm->outcome_usage[db];
            out[db] = (struct outcome_usage){out[db].memory + use.memory, out[db].disk + use.disk};
            sum = (struct outcome_usage){sum.memory + use.memory, sum.disk + use.disk};
        }
    }
    return sum;
}

/* Returns the share of a limit on memory, of which queues use `used`. A limit of 0 stands for none. */
static uint64_t memory_share(uint64_t limit, uint64_t used)
{
    uint64_t room = min_u64(minus_or_zero(limit, used), limit / MEMORY_DIVISOR_MIN);
    return limit > 0 ? max_u64(room, limit / MEMORY_DIVISOR_MAX) : UINT64_MAX;
}

/* Returns the most memory that one database's outcomes may take, so that those of all fit the node's share. Smaller
 * databases thus lose nothing for a larger one. */
static uint64_t memory_ceiling(const struct node *n, const struct outcome_usage use[DATABASES])
{
    uint64_t used = 0, ceiling = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        used += n->tenants.of[RESOURCE_QUEUES][db].used;
    }
    uint64_t share = memory_share(levels_memory_limit(n, RESOURCE_QUEUES), used);
    for (uint64_t former = UINT64_MAX; ceiling != former;) {
        uint64_t left = share, larger = 0;
        for (uint32_t db = 0; db < DATABASES; db++) {
            left -= use[db].memory <= ceiling ? use[db].memory : 0;
            larger += use[db].memory > ceiling;
        }
        former = ceiling;
        ceiling = larger > 0 ? left / larger : UINT64_MAX;
    }
    return ceiling;
}

/* Returns a quarter of the room that a database would have without its outcomes. */
static uint64_t disk_share(const struct node *n, uint32_t db, uint64_t taken)
{
    const struct tenant_usage *u = &n->tenants.of[RESOURCE_DISK][db];
    bool is_measured = u->limit > 0 || u->level != LEVEL_AMPLE;
    uint64_t share = is_measured ? add_sat(minus_or_zero(u->limit, u->used), taken) / DISK_DIVISOR : UINT64_MAX;
    if (consensus_is_bft(n->opt.protocol)) {
        share = min_u64(share, bound_of(n->opt.bounds, BOUND_CHUNKS) * CHUNK_BYTES_ASSUMED);
    }
    return max_u64(share, DISK_BYTES_MIN);
}

/* Returns how much a group may keep of `own`, its part of the node's `total`. */
static uint64_t kept_by_group(uint64_t own, uint64_t total, uint64_t share)
{
    return total > share ? (uint64_t)((unsigned __int128)own * (share - share / MARGIN_DIVISOR) / total) : UINT64_MAX;
}

void outcome_share_duty(struct node *n, struct node_group *g)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    struct leader_entry *entry = &group_queue(g)->eviction;
    if (list_empty(&sm->jobs) || !group_leads(g) || !leader_entry_can_propose(n, g, entry)) {
        return;
    }
    struct outcome_usage use[DATABASES];
    outcomes_node_usage(n, use);
    uint64_t ceiling = memory_ceiling(n, use);
    for (uint32_t db = 0; db < DATABASES; db++) {
        const struct tenant_usage *queues = &n->tenants.of[RESOURCE_QUEUES][db];
        struct outcome_usage own = sm->outcome_usage[db];
        struct outcome_usage kept = {
            kept_by_group(own.memory, use[db].memory, min_u64(ceiling, memory_share(queues->quota, queues->used))),
            kept_by_group(own.disk, use[db].disk, disk_share(n, db, use[db].disk))};
        if (own.memory > kept.memory || own.disk > kept.disk) {
            struct buf op = {0};
            buf_put_u8(&op, SERVICE_QUEUE);
            queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_EVICT, .wall_ms = n->wall_ms});
            queue_put_evict(&op, db, kept);
            leader_entry_propose(n, g, entry, buf_slice(&op));
            buf_fini(&op);
        }
    }
}
