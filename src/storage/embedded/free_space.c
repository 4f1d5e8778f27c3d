/* Decides when the disk is low on free space (docs/internals/disk.md, "Full disk" and invariant W8).
 *
 * Writing a snapshot frees space, because older log segments, files of queue messages and the previous snapshot can
 * then be deleted. But the snapshot needs space first. Space for one more snapshot of the largest group is therefore
 * reserved: the disk counts as full before that reserve is reached, and log segments never use it. */
#include "storage/embedded/embedded_private.h"

static uint64_t largest_snapshot(const struct upkeep_side *s)
{
    uint64_t largest = 0;
    for (uint32_t g = 0; g < s->options.groups; g++) {
        largest = s->snapshots[g].bytes > largest ? s->snapshots[g].bytes : largest;
    }
    return largest;
}

bool room_is_low(struct upkeep_side *s)
{
    uint64_t segment = segment_next_bytes(s);
    s->reserve = largest_snapshot(s);
    s->room = s->files.room(s->files.ctx);
    /* The threshold for leaving the low state is higher, so that the state does not flip with every segment. */
    s->low = s->room < s->reserve + (s->low ? 3 : 2) * segment;
    return s->low;
}

bool room_for(const struct files *f, uint64_t bytes, uint64_t reserve)
{
    uint64_t room = f->room(f->ctx);
    return room >= bytes && room - bytes >= reserve;
}
