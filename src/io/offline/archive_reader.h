/* Reads a continuous archive, which may still be growing or only partly copied (docs/internals/archive.md).
 *
 * A replay loads a base, which is an ordinary backup, opens a reader at that base's segment and indexes, and then
 * repeats a step: archive_next_mark announces a mark, and archive_next_run returns the entries that lead to it. A step
 * is announced only when all of it is present and intact, so a replay can always stop at a mark. */
#ifndef SYN_IO_OFFLINE_ARCHIVE_READER_H
#define SYN_IO_OFFLINE_ARCHIVE_READER_H

#include "communication/archive_codec.h"

/* The files of an archive. */
struct archive_listing {
    struct archive_file *bases; /* The oldest comes first. The caller frees the array. */
    size_t n_bases;
    uint64_t first_segment, last_segment; /* Both are 0 if there is no segment. */
};

/* Lists a directory by its file names alone. Returns false, and appends to `error`, if it cannot be read. */
bool archive_list(const char *dir, struct archive_listing *out, struct buf *error);

/* After any status, archive_next_mark may be called again, and continues if the files have since arrived or been
 * repaired. */
enum archive_status {
    ARCHIVE_OK,
    ARCHIVE_END,        /* Nothing follows yet. */
    ARCHIVE_INCOMPLETE, /* A closed segment is cut short, or one is missing although later ones exist. */
    ARCHIVE_DAMAGED,    /* A segment cannot be read, is corrupt, or belongs to another cluster. */
    ARCHIVE_GAP,        /* The archiver missed entries. Only a later base leads further. */
};

struct archive_reader;

/* Opens a reader at the start of a segment. `applied` has the index that each of the `groups` groups has already
 * reached. If it is NULL, the reader starts at the segment's first mark. `dir` must outlive the reader. */
struct archive_reader *archive_open(const char *dir, uint64_t segment, const uint64_t *applied, uint32_t groups);
/* Frees a reader, which may be NULL. */
void archive_close(struct archive_reader *r);

/* A mark, as archive_next_mark announces it. */
struct archive_step {
    const struct archive_mark *mark; /* It is valid until the next call of archive_next_mark. */
    /* False if some group is already beyond the mark, as happens just after a base. The step's entries must still be
     * applied, but the digests cannot be compared, and the replay cannot end here. */
    bool restorable;
    uint64_t cluster_id, segment;
};

/* Finds the next mark. Entries of the previous step that were not fetched are skipped. A mark may be announced more
 * than once. step->segment is set for every status, and archive_problem describes those after ARCHIVE_END. */
enum archive_status archive_next_mark(struct archive_reader *r, struct archive_step *step);

/* Returns the step's next run, which starts directly after its group's position and is valid until the next call.
 * Returns ARCHIVE_END when the mark is reached, or ARCHIVE_DAMAGED if the file has changed since it was checked. */
enum archive_status archive_next_run(struct archive_reader *r, struct archive_run *run);

/* Returns a message that names the file and its problem. */
const char *archive_problem(const struct archive_reader *r);

#endif
