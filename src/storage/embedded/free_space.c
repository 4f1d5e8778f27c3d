/* Decides when the disk is low on free space (docs/internals/disk.md, "Full disk" and invariant W8).
 *
 * Writing a snapshot frees space, because older log segments, files of queue messages and the previous snapshot can
 * then be deleted. But the snapshot needs space first. Space for one more snapshot of the largest group is therefore
 * reserved: the disk counts as full before that reserve is reached, and log segments never use it.
 *
 * Other programs respect no reserve. A node with backlog files therefore also owns a file of zeros, the ballast, which
 * counts as free space, and shrinks when a backlog file or a snapshot needs the room. */
#include "storage/embedded/embedded_private.h"

#include "utils/compare.h"

enum { BALLAST_MARGIN_BYTES = 1024 * 1024 }; /* This much stays free for headers and the file system's metadata. */

/* A failure only leaves the node with less room than it could have had, so it is no error. */
static void resize_ballast(struct upkeep_side *s, uint64_t bytes)
{
    const struct files *f = &s->files;
    struct segment_file file = {.fd = f->open(f->ctx, BALLAST_NAME, true)};
    if (file.fd < 0) {
        return;
    }
    if (bytes > s->ballast_bytes && segment_clear(f, &file, s->ballast_bytes, bytes, true) != 0) {
        bytes = s->ballast_bytes;
    }
    /* Some file systems release the blocks only with a sync. */
    if (f->truncate(f->ctx, file.fd, bytes) == 0 && f->sync(f->ctx, file.fd) == 0) {
        s->ballast_bytes = bytes;
    }
    f->close(f->ctx, file.fd);
}

void room_release_ballast(struct upkeep_side *s, uint64_t bytes)
{
    uint64_t missing =
        s->ballast_bytes > 0 ? minus_or_zero(bytes + BALLAST_MARGIN_BYTES, s->files.room(s->files.ctx)) : 0;
    if (missing > 0) {
        resize_ballast(s, minus_or_zero(s->ballast_bytes, missing) / FILES_ALIGN * FILES_ALIGN);
    }
}

void room_refill_ballast(struct upkeep_side *s)
{
    for (uint32_t group = 0; group < s->options.groups && !s->has_backlog; group++) {
        s->has_backlog = s->snapshots[group].attached.len > 0;
    }
    if (s->has_backlog && !s->files.zeroed && s->ballast_bytes < s->options.segment_bytes) {
        uint64_t spare = minus_or_zero(s->files.room(s->files.ctx), UINT64_C(2) * BALLAST_MARGIN_BYTES);
        if (spare >= BALLAST_MARGIN_BYTES) {
            resize_ballast(s, s->ballast_bytes + min_u64(spare / FILES_ALIGN * FILES_ALIGN,
                                                         s->options.segment_bytes - s->ballast_bytes));
        }
    }
}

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
    s->room += s->room <= INT64_MAX ? s->ballast_bytes : 0;
    s->usable = s->room <= INT64_MAX ? s->room + held + written : 0;
}

bool room_is_low(struct upkeep_side *s)
{
    uint64_t segment = segment_next_bytes(s);
    measure(s);
    /* Leaving the low state takes a segment more, so that the state does not flip with every segment. A spare is one.
     * While a snapshot is late, the log may borrow a segment, which that snapshot returns. */
    bool has_borrowed = s->segments.n + s->have_spare > 2;
    uint64_t margin = !s->low ? 0 : s->have_spare && !has_borrowed ? segment / 16 : segment;
    s->low = s->room < s->reserve + (has_borrowed ? 1 : 2) * segment + margin;
    return s->low;
}

bool room_for(const struct files *f, uint64_t bytes, uint64_t reserve)
{
    uint64_t room = f->room(f->ctx);
    return room >= bytes && room - bytes >= reserve;
}
