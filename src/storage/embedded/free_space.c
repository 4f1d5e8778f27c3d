/* How much room the disk has left, and how much of it is kept for what gives room back (docs/internals/disk.md, "Full
 * disk"; W8).
 *
 * A snapshot lets go of the log before it, of backlog files and of the snapshot before it, but it takes room itself. So
 * the disk counts as full while another snapshot of the largest group still fits, and no segment is made of that room.
 */
#include "storage/embedded/embedded_private.h"

static uint64_t largest_snapshot(const struct upkeep_side *s)
{
    uint64_t most = 0;
    for (uint32_t g = 0; g < s->options.groups; g++) {
        most = s->snapshots[g].bytes > most ? s->snapshots[g].bytes : most;
    }
    return most;
}

bool room_is_low(struct upkeep_side *s)
{
    uint64_t segment = segment_next_bytes(s);
    s->reserve = largest_snapshot(s);
    s->room = s->files.room(s->files.ctx);
    s->low =
        s->room < s->reserve + (s->low ? 3 : 2) * segment; /* apart, so that it does not change with every segment */
    return s->low;
}

bool room_for(const struct files *f, uint64_t bytes, uint64_t reserve)
{
    uint64_t room = f->room(f->ctx);
    return room >= bytes && room - bytes >= reserve;
}
