/* The rule for when to snapshot a group.
 *
 * All groups of a node share one log, which can be trimmed only as far as every group has a snapshot. The group to
 * snapshot is therefore the one with the oldest entry, busy or idle, and only once the log is twice as large as the
 * snapshots that would replace it. Snapshots thus write about half a byte per byte of log, at any size, and a log that
 * consists of live data is not rewritten at all. */
#include "nodes/base_node/snapshots/snapshot_policy.h"

#include "utils/compare.h"
#include "utils/mutant.h"

enum {
    /* The log may use at most 1 / SPACE_SHARE of the space available to it (its own size plus the free space), because
     * snapshots need space too. */
    SPACE_SHARE = 4,
    LOG_PER_STATE_BYTE = 2,
    DEAD_BYTES_MIN = 16 * 1024 * 1024, /* While the disk has space, freeing fewer bytes is not worth a snapshot. */
    LOW_BYTES_MIN = 64 * 1024,         /* Even when space is low, freeing fewer bytes is not worth a snapshot. */
    LOW_SHARE = 64, /* When space is low, a snapshot must also free at least 1 / LOW_SHARE of its own size. */
    LOW_LOG_MAX = 8 * 1024 * 1024, /* This much log always needs a snapshot then, before the last segment fills up. */
    HELD_LOG_MINIMUMS = 16,
    HELD_DATA_COPIES = LOG_PER_STATE_BYTE + 2,
};

/* Long commands take few bytes in the log, but much time to replay. They cause a snapshot once their work exceeds that
 * of the snapshot by about ten seconds. */
static const uint64_t REPLAY_WORK_MIN = UINT64_C(10) * 1000 * 1000 * 1000, WORK_PER_STATE_BYTE = 20;

/* Returns the expected size of new snapshots of all groups. */
static uint64_t next_state(const struct snapshot_disk *d)
{
    return d->state + d->grown;
}

uint64_t snapshot_log_bound(const struct snapshot_disk *d)
{
    uint64_t limit = d->free_bytes > UINT64_MAX - d->log ? UINT64_MAX : (d->log + d->free_bytes) / SPACE_SHARE;
    limit = d->slack > 0 ? min_u64(limit, (d->slack + d->segment) / SPACE_SHARE) : limit;
    return min_u64(max_u64(LOG_PER_STATE_BYTE * next_state(d), d->log_min), limit);
}

/* A replica that fetches faster than clients write needs less log than the size of the data, on top of the usual log.
 * One that needs much more would never catch up. */
bool snapshot_log_may_grow(const struct snapshot_disk *d)
{
    return !d->low && !d->is_undecided && d->log < d->free_bytes / 2 &&
           (d->slack == 0 || d->log < d->segment + d->slack / 3) &&
           d->log < HELD_LOG_MINIMUMS * d->log_min + HELD_DATA_COPIES * (next_state(d) + d->files);
}

/* Beside a held snapshot, the disk needs space for the newest one, for its successor while that is written, and for the
 * store's reserve. Each can be as large as the state. */
bool snapshot_must_wait_for_readers(const struct snapshot_disk *d)
{
    return d->free_bytes / 3 < next_state(d) + d->log_min && snapshot_log_may_grow(d);
}

bool snapshot_is_due(const struct snapshot_disk *d, const struct snapshot_group *g)
{
    if (d->low) {
        return !MUTANT("F7") &&
               (g->log >= LOW_LOG_MAX || g->log + g->dead >= max_u64(LOW_BYTES_MIN, g->state / LOW_SHARE));
    }
    if (g->log > 0 && g->work >= REPLAY_WORK_MIN + g->state * WORK_PER_STATE_BYTE) {
        return true;
    }
    uint64_t next = g->state - min_u64(g->state, g->dead);
    return (g->log > 0 && !MUTANT("F6") && g->log >= snapshot_log_bound(d)) || g->dead >= max_u64(DEAD_BYTES_MIN, next);
}
