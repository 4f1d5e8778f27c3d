/* Bounds the holds of archives in number, time and bytes (archive_holds.h). */
#include "nodes/base_node/recovery/archive_holds.h"

#include "nodes/base_node/snapshots/snapshot_policy.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* After a hold has ended for lack of space, the store has this long to trim the log before the next one ends. */
enum { EVICTION_INTERVAL_MS = 2000 };

static void end_hold(struct archive_hold *hold)
{
    free(hold->stored);
    *hold = (struct archive_hold){0};
}

bool archive_holds_renew(struct archive_holds *h, uint64_t archive_id, const uint64_t *stored, uint32_t groups,
                         uint64_t now_ms)
{
    struct archive_hold *hold = NULL;
    for (struct archive_hold *s = h->slots; s < h->slots + ARCHIVE_HOLDS_MAX; s++) {
        hold = (s->stored != NULL ? s->archive_id == archive_id : hold == NULL) ? s : hold;
    }
    if (hold == NULL) {
        return false;
    }
    end_hold(hold);
    *hold = (struct archive_hold){archive_id, now_ms + ARCHIVE_HOLD_MS, xcalloc(groups, sizeof *stored), 0};
    for (uint32_t g = 0; g < groups; g++) {
        hold->stored[g] = stored[g];
        hold->progress += stored[g];
    }
    /* Once one archiver has reached a restarted node, the others soon will. */
    if (h->restarted_until_ms > now_ms + ARCHIVE_RESTART_GRACE_MS) {
        h->restarted_until_ms = now_ms + ARCHIVE_RESTART_GRACE_MS;
    }
    return true;
}

/* Makes the hold that keeps the most entries expire. */
static void evict_slowest(struct archive_holds *h, uint64_t now_ms)
{
    struct archive_hold *slowest = h->slots;
    for (struct archive_hold *s = h->slots; s < h->slots + ARCHIVE_HOLDS_MAX; s++) {
        slowest = s->stored != NULL && (slowest->stored == NULL || s->progress < slowest->progress) ? s : slowest;
    }
    *(h->restarted ? &h->restarted_until_ms : &slowest->until_ms) = now_ms;
    h->next_eviction_ms = now_ms + EVICTION_INTERVAL_MS;
}

bool archive_holds_expire(struct archive_holds *h, const struct snapshot_disk *disk, uint64_t now_ms)
{
    if (!archive_holds_any(h)) {
        return false;
    }
    if (!snapshot_log_may_grow(disk)) {
        archive_holds_clear(h);
        return true;
    }
    if (h->restarted_until_ms == 0) {
        h->restarted_until_ms = now_ms + ARCHIVE_HOLD_MS;
    }
    /* A slow archive gives way before the log reaches the limit at which followers lose their holds too. */
    struct snapshot_disk soon = *disk;
    soon.log += soon.log / 4;
    if (!snapshot_log_may_grow(&soon) && now_ms >= h->next_eviction_ms) {
        evict_slowest(h, now_ms);
    }
    bool ended = h->restarted && now_ms >= h->restarted_until_ms;
    h->restarted = h->restarted && !ended;
    for (struct archive_hold *s = h->slots; s < h->slots + ARCHIVE_HOLDS_MAX; s++) {
        if (s->stored != NULL && now_ms >= s->until_ms) {
            end_hold(s);
            ended = true;
        }
    }
    return ended;
}

uint64_t archive_holds_floor(const struct archive_holds *h, uint32_t group)
{
    uint64_t floor = h->restarted ? 0 : UINT64_MAX;
    for (const struct archive_hold *s = h->slots; s < h->slots + ARCHIVE_HOLDS_MAX; s++) {
        floor = s->stored != NULL && s->stored[group] < floor ? s->stored[group] : floor;
    }
    return floor;
}

bool archive_holds_any(const struct archive_holds *h)
{
    return archive_holds_floor(h, 0) != UINT64_MAX;
}

void archive_holds_clear(struct archive_holds *h)
{
    for (uint32_t i = 0; i < ARCHIVE_HOLDS_MAX; i++) {
        end_hold(&h->slots[i]);
    }
    h->restarted = false;
}
