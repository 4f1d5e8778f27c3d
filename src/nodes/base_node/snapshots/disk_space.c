/* Maintains the figures from which snapshot_policy.h decides when to snapshot a group, and triggers the deletion of
 * files of queue messages that are no longer needed. The snapshots themselves are made in base_node/snapshots.c.
 *
 * Idle groups are checked too, because all groups share one log, and a single old entry keeps it from being trimmed.
 * Log positions count the bytes written since the node started. They may be off by about a block header, which does not
 * matter here. */
#include "nodes/base_node/snapshots/disk_space.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

/* The value at which the count of logged bytes (node.log_offset) starts. It is large so that entries from before the
 * start can be given lower offsets that are still positive. */
#define LOG_START_OFFSET (UINT64_C(1) << 50)

enum {
    BLOCK_BYTES = 512, /* The smallest amount of disk space that a log write uses. */
    CHECK_INTERVAL_MS = 1000,
    LOW_RETRY_MS = 250,
    FAILED_RETRY_MS = 1000,
    /* Unneeded files of queue messages are deleted only once they add up to their group's share of this, unless space
     * is low, because deleting them requires a directory scan. */
    RECLAIM_BYTES_MIN = 16 * 1024 * 1024,
    /* The store counts the disk as full when less than this is free beside its reserve (storage/embedded/free_space.c).
     */
    LOW_MARGIN_BYTES = 32 * 1024 * 1024,
    RATION_SNAPSHOT_BYTES = 1024 * 1024,
    DEAD_DIVISOR = 64, /* A snapshot that makes room for the databases must free this fraction of its size. */
};

uint64_t space_estimate_state(const struct node_group *g)
{
    uint64_t sum = 0;
    services_each (s) {
        sum += (*s)->machine->snapshot_bytes(g->machine[(*s)->id]);
    }
    return sum;
}

/* Estimates by how many bytes the next snapshot will be smaller than the newest one, in proportion to how much the
 * state has shrunk. */
static uint64_t shrunk_bytes(const struct group_space *s, uint64_t estimate)
{
    uint64_t before = s->state_estimate, decrease = before > estimate ? before - estimate : 0;
    while (before >> 20 != 0) {
        before >>= 1;
        decrease >>= 1;
    }
    return before > 0 ? s->state_bytes / before * decrease : 0;
}

/* Estimates by how many bytes the next snapshot will be larger than the newest one, assuming that new data compresses
 * equally well. The overhead of a tiny snapshot does not count, and without a snapshot the result is 0. */
static uint64_t grown_bytes(const struct group_space *s, uint64_t estimate)
{
    enum { PARTS = 1024 };
    if (estimate <= s->state_estimate || s->state_estimate == 0) {
        return 0;
    }
    uint64_t stored_parts = s->state_bytes < s->state_estimate ? s->state_bytes * PARTS / s->state_estimate : PARTS;
    return (estimate - s->state_estimate) * stored_parts / PARTS;
}

void space_init(struct node *n)
{
    n->log_offset = LOG_START_OFFSET;
    n->disk = (struct snapshot_disk){.log_min = n->opt.log_bytes_least, .free_bytes = UINT64_MAX};
}

void space_on_disk_status(struct node *n, uint64_t log, uint64_t free_bytes)
{
    n->disk.log = log;
    n->disk.free_bytes = free_bytes;
}

void space_recovered(struct node_group *g, uint64_t log_bytes, uint64_t stored_bytes)
{
    g->space.stored_bytes_next = stored_bytes;
    g->space.log_from = log_bytes > 0 ? LOG_START_OFFSET - log_bytes : 0;
}

void space_logged(struct node *n, uint64_t bytes)
{
    uint64_t padded = (bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
    n->log_offset += padded;
    full_disk_on_padding(n, padded - bytes);
}

void space_applied(const struct node *n, struct node_group *g)
{
    struct group_space *s = &g->space;
    s->log_from = s->log_from != 0 ? s->log_from : n->log_offset;
    s->log_from_next = s->log_from_next != 0 ? s->log_from_next : n->log_offset;
}

static void set_grown(struct node *n, struct node_group *g, uint64_t bytes)
{
    n->disk.grown += bytes - g->space.grown_bytes;
    g->space.grown_bytes = bytes;
}

static void set_state(struct node *n, struct node_group *g, uint64_t bytes)
{
    n->disk.state += bytes - g->space.state_bytes;
    g->space.state_bytes = bytes;
    g->space.stored_bytes = g->space.stored_bytes_next;
}

static void set_files(struct node *n, struct node_group *g, uint64_t bytes)
{
    n->disk.files += bytes - g->space.file_bytes;
    g->space.file_bytes = bytes;
}

void space_ended(struct node *n, struct node_group *g)
{
    g->space.stored_bytes_next = g->space.state_estimate = 0;
    set_state(n, g, 0);
    set_grown(n, g, 0);
    set_files(n, g, 0);
}

void space_restored(struct node *n, struct node_group *g, uint64_t bytes)
{
    set_state(n, g, bytes);
    set_grown(n, g, 0);
    g->space.state_estimate = space_estimate_state(g);
    g->space.dead_bytes = 0;
}

void space_on_long_entry(struct node_group *g, uint64_t work)
{
    g->space.replay_work += work;
}

void space_snapshot_started(struct node *n, struct node_group *g)
{
    g->space.replay_work = 0;
    g->space.log_from_next = 0;
    g->space.state_estimate_next = space_estimate_state(g);
    g->space.retry_ms = n->disk.low ? n->now_ms + LOW_RETRY_MS : 0;
}

void space_snapshot_failed(const struct node *n, struct node_group *g)
{
    g->save_failed = true;
    g->space.retry_ms = n->now_ms + FAILED_RETRY_MS;
}

void space_transfer_failed(const struct node *n, struct node_group *g)
{
    g->space.receive_retry_ms = n->now_ms + FAILED_RETRY_MS;
}

void space_snapshot_done(struct node *n, struct node_group *g, uint64_t bytes)
{
    g->space.log_from = g->space.log_from_next;
    g->space.state_estimate = g->space.state_estimate_next;
    g->space.dead_bytes = 0;
    set_state(n, g, bytes);
    set_grown(n, g, grown_bytes(&g->space, space_estimate_state(g)));
}

static uint64_t pinned_log_bytes(const struct node *n, const struct node_group *g)
{
    return g->space.log_from != 0 ? n->log_offset - g->space.log_from + 1 : 0;
}

uint64_t space_pinned_log_bytes(const struct node *n)
{
    uint64_t most = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        most = g->hosted && pinned_log_bytes(n, g) > most ? pinned_log_bytes(n, g) : most;
    }
    return most;
}

uint64_t space_growth_bytes(const struct node_group *g)
{
    uint64_t estimate = space_estimate_state(g);
    return estimate > g->space.state_estimate ? estimate - g->space.state_estimate : 0;
}

uint64_t space_headroom_bytes(const struct node *n)
{
    uint64_t reserve = n->disk.reserve;
    if (n->space_low || n->disk.free_bytes < reserve + LOW_MARGIN_BYTES) {
        return 0;
    }
    return n->disk.free_bytes > INT64_MAX ? UINT64_MAX : n->disk.free_bytes - reserve - LOW_MARGIN_BYTES;
}

bool space_can_hold_log(const struct node *n)
{
    return snapshot_log_may_grow(&n->disk);
}

/* Returns true if so many obsolete bytes in every group would take half of the room that the databases have left. */
static bool crowds_databases(const struct node *n, uint64_t bytes)
{
    return n->disk.slack > 0 && bytes * n->opt.groups > n->disk.slack / 2;
}

bool space_wants_snapshot(const struct node *n, const struct node_group *g)
{
    if (!floor_allows_snapshot(n, g)) {
        return false;
    }
    struct snapshot_group use = {.log = pinned_log_bytes(n, g),
                                 .state = g->space.state_bytes,
                                 .dead = g->space.dead_bytes,
                                 .work = g->space.replay_work};
    bool refills_ration = n->ration.log_bytes >= 2 * RATION_SNAPSHOT_BYTES && use.log >= RATION_SNAPSHOT_BYTES;
    bool makes_room = crowds_databases(n, use.dead) && use.dead >= use.state / DEAD_DIVISOR;
    uint64_t growth = n->disk_sharing.snapshot_growth_bytes;
    bool measures_growth = use.log != 0 && (n->disk.is_undecided || (growth != 0 && space_growth_bytes(g) >= growth));
    return n->now_ms >= g->space.retry_ms && (refills_ration || makes_room || measures_growth ||
                                              snapshot_is_due(&n->disk, &use) || processors_want_snapshot(n, g));
}

static bool is_writing_own_snapshot(const struct node_group *g)
{
    return g->snap.making && !g->snap.written && g->receiver == NULL;
}

bool space_take_snapshot_turn(struct node *n, const struct node_group *g)
{
    if (g->applied == g->snapshot_index || is_writing_own_snapshot(&n->groups[n->disk.writer]) ||
        (snapshot_is_held(&g->holds, g->snapshot_index) && snapshot_must_wait_for_readers(&n->disk))) {
        return false;
    }
    n->disk.writer = g->id;
    return true;
}

void space_pass_snapshot_turn(struct node *n, const struct node_group *g)
{
    for (uint32_t i = 1; i < n->opt.groups && n->disk.writer == g->id; i++) {
        struct node_group *next = &n->groups[(g->id + i) % n->opt.groups];
        if (next->hosted && next->checkpoints == NULL && !next->snap.making && space_wants_snapshot(n, next) &&
            space_take_snapshot_turn(n, next)) {
            snapshot_request(n, next);
            group_touch(n, next);
        }
    }
}

void space_duty(struct node *n, struct node_group *g)
{
    struct group_space *s = &g->space;
    if (n->now_ms >= s->next_check_ms || n->disk.low) {
        uint64_t reclaimable = 0, pinned = 0, all = 0;
        s->next_check_ms = n->now_ms + CHECK_INTERVAL_MS;
        queue_reclaimable_bytes(g, &reclaimable, &pinned, &all);
        set_files(n, g, all);
        /* The policy's minimum applies to each group, which would let a node with many groups keep too much. */
        if (pinned >= s->state_bytes + 2 * RECLAIM_BYTES_MIN / n->opt.groups && pinned < RECLAIM_BYTES_MIN) {
            pinned = RECLAIM_BYTES_MIN;
        }
        s->dead_bytes = pinned + shrunk_bytes(s, space_estimate_state(g));
        if (reclaimable >= (n->disk.low ? 1 : RECLAIM_BYTES_MIN / n->opt.groups) || crowds_databases(n, reclaimable)) {
            queue_keep_files(n, g);
        }
    }
    if (s->log_from != 0) {
        set_grown(n, g, grown_bytes(s, space_estimate_state(g)));
    }
    snapshot_holds_update(n, g);
    if (space_wants_snapshot(n, g) || g->receiver != NULL) {
        group_touch(n, g);
    }
}
