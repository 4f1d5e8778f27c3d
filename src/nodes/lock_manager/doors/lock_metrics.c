/* Reports lock statistics for INFO and /metrics. INFO sums over all groups that have a replica on this node. /metrics
 * sums over the groups that this node leads, so that a sum over all nodes counts each lock once. */
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/lock_manager/doors/lock_door.h"
#include "nodes/lock_manager/machine/lock_switch.h"
#include "nodes/state_machine/counts.h"

static void sum_locks(const struct node *n, struct lock_sm_stats *sum)
{
    *sum = (struct lock_sm_stats){0};
    struct lock_sm_stats stats;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        lock_group_stats(n, &n->groups[i], &stats);
        counts_add(sum, &stats, sizeof stats);
    }
}

/* Returns the rest of the period without grants after a promotion, rounded up to seconds. */
static uint64_t pause_seconds(const struct node *n)
{
    uint64_t longest_ms = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        uint64_t until_ms = group_takes_part(n, g) ? lock_sm_paused_until_ms(lock_machine(g)) : 0;
        uint64_t now_ms = group_log_now(n, g), left_ms = until_ms > now_ms ? until_ms - now_ms : until_ms != 0;
        longest_ms = left_ms > longest_ms ? left_ms : longest_ms;
    }
    return (longest_ms + 999) / 1000;
}

void lock_metrics(struct node *n, struct buf *out)
{
    (void)out;
    struct lock_sm_stats sum = {0}, stats;
    const struct lock_sm_stats *counted = &locks_of_node(n)->counted;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        locks_collect_stats(n, g, g->counts_metrics);
        lock_group_stats(n, g, &stats);
        bytes += stats.bytes;
        if (group_is_acting_leader(n, g)) {
            counts_add(&sum, &stats, sizeof stats);
        }
    }
    struct metrics *m = &n->metrics;
    metrics_set_at(m, METRIC_ACTIVE_LOCKS, METRIC_LOCK_SHARED, sum.held_shared);
    metrics_set_at(m, METRIC_ACTIVE_LOCKS, METRIC_LOCK_EXCLUSIVE, sum.held_exclusive);
    metrics_set(m, METRIC_LOCK_RESOURCES, sum.resources);
    metrics_set(m, METRIC_LOCK_WAITERS, sum.waiters);
    metrics_set(m, METRIC_LOCK_PAUSE_SECONDS, pause_seconds(n));
    metrics_set(m, METRIC_SESSIONS, sum.sessions);
    metrics_set(m, METRIC_LOCK_GRANTS_TOTAL, counted->grants);
    metrics_set(m, METRIC_LOCK_RELEASES_TOTAL, counted->releases);
    metrics_set(m, METRIC_LOCK_TIMEOUTS_TOTAL, counted->timeouts);
    metrics_set(m, METRIC_LOCK_DEADLOCKS_TOTAL, counted->deadlocks);
    metrics_set(m, METRIC_LOCK_EXPIRATIONS_TOTAL, counted->expirations);
    metrics_set(m, METRIC_LOCK_FORCED_TOTAL, counted->forced);
    metrics_set(m, METRIC_LOCK_STALE_TOTAL, counted->stale);
    metrics_set(m, METRIC_LOCK_STATE_BYTES, bytes);
}

void lock_info(struct node *n, struct buf *b)
{
    struct lock_sm_stats sum;
    sum_locks(n, &sum);
    buf_printf(b,
               "# Locks\r\nlocks_shared:%llu\r\nlocks_exclusive:%llu\r\nlock_waiters:%llu\r\nsessions:%llu\r\n"
               "lock_grants:%llu\r\nlock_deadlocks:%llu\r\nlock_expirations:%llu\r\n",
               (unsigned long long)sum.held_shared, (unsigned long long)sum.held_exclusive,
               (unsigned long long)sum.waiters, (unsigned long long)sum.sessions, (unsigned long long)sum.grants,
               (unsigned long long)sum.deadlocks, (unsigned long long)sum.expirations);
    buf_printf(b, "lock_pause_seconds:%llu\r\n", (unsigned long long)pause_seconds(n));
}
