/* The log of a node is one queue of all groups' entries: it can only be cut as far as every group has a snapshot. So
 * the group to snapshot is the one that holds its end, busy or idle, and only once the log is as long as the state is
 * large. Then each group is written once while that much is logged: snapshots write at most one byte for a byte of the
 * log, two while the state grows, at any size. */
#include "nodes/base_node/snapshots/snapshot_policy.h"

#include "utils/mutant.h"

enum {
    ROOM_SHARE =
        4, /* the log takes at most this part of what it and the free room are together: snapshots need room, too */
    DEAD_BYTES_MIN = 16 * 1024 * 1024, /* less is not worth a snapshot while the disk has room */
    LOW_BYTES_MIN = 64 * 1024,         /* less is not worth one even when it has none */
    LOW_SHARE = 64,                    /* nor is less than this part of what the snapshot writes */
};

static uint64_t more_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}
static uint64_t less_of(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t snapshot_log_bound(const struct snapshot_disk *d)
{
    uint64_t most = d->free_bytes > UINT64_MAX - d->log ? UINT64_MAX : (d->log + d->free_bytes) / ROOM_SHARE;
    most = d->log_max > 0 ? less_of(most, d->log_max) : most;
    return less_of(more_of(d->state, d->log_min), most);
}

bool snapshot_is_due(const struct snapshot_disk *d, const struct snapshot_group *g)
{
    if (d->low) {
        return !MUTANT("F7") && g->log + g->dead >= more_of(LOW_BYTES_MIN, g->state / LOW_SHARE);
    }
    uint64_t next = g->state - less_of(g->state, g->dead);
    return (g->log > 0 && !MUTANT("F6") && g->log >= snapshot_log_bound(d)) || g->dead >= more_of(DEAD_BYTES_MIN, next);
}
