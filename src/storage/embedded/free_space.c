/* Decides when the disk is low on free space (docs/internals/disk.md, "Full disk" and invariant W8).
 *
 * Writing a snapshot frees space, because older log segments, files of queue messages and the previous snapshot can
 * then be deleted. But the snapshot needs space first. Space for one more snapshot of the largest group is therefore
 * reserved: the disk counts as full before that reserve is reached, and log segments never use it. */
#include "storage/embedded/embedded_private.h"

/* Measures the free space, the reserve, and what the log and the snapshots could use. */
static void measure(struct upkeep_side *s)
{
    uint64_t largest = 0, written = 0, held = s->have_spare ? s->spare_bytes : 0, newest = 0;
    for (const struct snapshot *n = s->snapshots; n < s->snapshots + s->options.groups; n++) {
        largest = n->bytes > largest ? n->bytes : largest;
        written += n->writer.fd >= 0 && !n->writer.raw ? n->writer.file_bytes : 0;
        held += n->bytes;
    }
    for (size_t i = 0; i < s->segments.n; i++) {
        held += s->segments.v[i].bytes;
        newest = s->segments.v[i].number;
    }
    held += s->made > newest ? segment_next_bytes(s) : 0;
    /* A snapshot in progress uses the reserve, and must not make the disk count as full. */
    s->reserve = largest > written ? largest - written : 0;
    s->room = s->files.room(s->files.ctx);
    s->usable = s->room <= INT64_MAX ? s->room + held + written : 0;
}

bool room_is_low(struct upkeep_side *s)
{
    uint64_t segment = segment_next_bytes(s);
    measure(s);
    /* The threshold for leaving the low state is higher, so that the state does not flip with every segment.
     * While a snapshot is late, the log may borrow a segment, which that snapshot returns. */
    bool has_borrowed = s->segments.n + s->have_spare > 2;
    s->low = s->room < s->reserve + ((has_borrowed ? 1 : 2) + s->low) * segment;
    return s->low;
}

bool room_for(const struct files *f, uint64_t bytes, uint64_t reserve)
{
    uint64_t room = f->room(f->ctx);
    return room >= bytes && room - bytes >= reserve;
}
