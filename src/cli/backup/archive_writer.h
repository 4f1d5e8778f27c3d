/* Writes the segments of an archive (docs/internals/archive.md).
 *
 * A function that fails returns false and sets `why`. The writer then returns to its last mark, and can be used again,
 * for example once the disk has space. */
#ifndef SYN_CLI_BACKUP_ARCHIVE_WRITER_H
#define SYN_CLI_BACKUP_ARCHIVE_WRITER_H

#include "communication/archive_codec.h"

struct archive_writer {
    const char *path; /* borrowed */
    int dir, lock, fd;
    struct archive_head head; /* The header of the open segment or, if `fd` is -1, of the next one. */
    struct archive_mark mark; /* The last durable mark. Its cluster ID is 0 if the archive has none. */
    /* The archive cannot continue from `mark`, because it is new, or has lost or missed entries. */
    bool needs_chain;
    uint64_t written[ARCHIVE_GROUPS_MAX];    /* Each group's last entry, including those after the mark. */
    uint32_t last_entry[ARCHIVE_GROUPS_MAX]; /* The checksums of those entries, as in a mark. */
    uint64_t bytes, marked_bytes;            /* The open segment's size now, and after the mark. */
    uint64_t opened_ms, first_entry_ms;      /* by now_ms(); the latter is 0 if the segment has no entries */
    bool has_marked_entries;                 /* The open segment may have entries before its last mark. */
    bool must_close;      /* A reader may have seen a mark that was lost, so the segment must not grow again. */
    uint64_t saved_bytes; /* What compression has saved since the owner last reset this. */
    struct buf record;
    char why[4400];
};

/* Calls `visit` for each file of the archive whose directory is open as `dir`. Returns false if it cannot be read. */
bool archive_each_file(int dir, void (*visit)(void *arg, const struct archive_file *file), void *arg);

/* Creates the directory if it is missing, locks it, and finds the last mark, without changing a segment. The caller
 * must call archive_writer_fini even if this fails. */
bool archive_writer_open(struct archive_writer *w, const char *path);
void archive_writer_fini(struct archive_writer *w);

/* Returns true if the path no longer leads to the directory that this writer has locked. */
bool archive_writer_is_displaced(const struct archive_writer *w);

/* Starts a segment at this mark that does not continue the previous one. */
bool archive_writer_begin_chain(struct archive_writer *w, const struct archive_mark *mark);

/* Appends the record of a run, which must directly follow its group's last entry. */
bool archive_writer_put_run(struct archive_writer *w, const struct archive_run *run, slice_t record);

/* Appends a mark whose indexes equal `written`, and makes it durable. It closes the segment if that is due. */
bool archive_writer_put_mark(struct archive_writer *w, const struct archive_mark *mark);

/* Closes the open segment, if there is one, after its last mark. */
bool archive_writer_close_segment(struct archive_writer *w);

#endif
