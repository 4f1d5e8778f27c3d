/* The names and the format of the files in a continuous archive (docs/internals/archive.md). */
#ifndef SYN_COMMUNICATION_ARCHIVE_CODEC_H
#define SYN_COMMUNICATION_ARCHIVE_CODEC_H

#include "utils/buf.h"

enum { ARCHIVE_GROUPS_MAX = 1024, ARCHIVE_NAME_BYTES = 80, ARCHIVE_RECORD_MAX = 16 * 1024 * 1024 };

/* If two marks are further apart, the archiver was away, and the times between them cannot be restored. */
enum { ARCHIVE_PAUSE_MS = 10000 };

enum archive_kind { ARCHIVE_BASE, ARCHIVE_SEGMENT, ARCHIVE_OPEN_SEGMENT };

/* What a file's name says. */
struct archive_file {
    enum archive_kind kind;
    uint64_t segment; /* The segment's number. For a base, it is the segment in which a replay starts. */
    uint64_t wall_ms; /* For a base, the time of a mark that can be restored from it, as can all later ones. */
};

/* Writes the name of a file. */
void archive_name(const struct archive_file *file, char name[ARCHIVE_NAME_BYTES]);
/* Returns false if archive_name does not produce this name. */
bool archive_parse_name(const char *name, struct archive_file *file);

/* A point to which a cluster can be restored. */
struct archive_mark {
    uint64_t wall_ms; /* The mark contains nothing that was applied after this Unix time of the cluster. */
    uint64_t cluster_id;
    uint32_t cluster_version;
    /* The planned switch, or zeros. The mark contains all that was applied before the switch reached this state. */
    uint64_t switch_id, switch_standby;
    uint8_t switch_state;
    uint32_t groups;
    uint64_t index[ARCHIVE_GROUPS_MAX], digest[ARCHIVE_GROUPS_MAX]; /* Each group's applied index and group_digest. */
    uint32_t last_entry[ARCHIVE_GROUPS_MAX]; /* The CRC-32C of the entry at that index, or 0 if it is not known. */
    /* In a partial mark, the groups that had no leader are behind: they stay where the previous mark has them. */
    bool is_partial, is_behind[ARCHIVE_GROUPS_MAX];
};

/* Consecutive committed entries of one group, in the encoding of consensus.h. */
struct archive_run {
    uint32_t group, count;
    uint64_t first;
    slice_t entries;
    slice_t notes; /* What the replica noted about these entries (deletion_notes.h). It may also cover skipped ones. */
};

/* Removes a run's entries up to and including `index`. The run must be valid. */
void archive_run_skip(struct archive_run *run, uint64_t index);

/* Returns the CRC-32C of the last entry of a valid run. */
uint32_t archive_run_last_entry(struct archive_run run);

/* The first record of a segment. */
struct archive_head {
    uint64_t archive_id; /* A random number, which names the archive's hold. */
    uint64_t segment;
    uint64_t chain; /* The first segment after the last gap, or the archive's first. */
    bool is_compressed;
};

enum archive_record {
    ARCHIVE_RECORD_HEAD = 'H',
    ARCHIVE_RECORD_RUN = 'L',
    ARCHIVE_RECORD_MARK = 'M',
    ARCHIVE_RECORD_END = 'E',
    ARCHIVE_RECORD_SHORT = 0, /* The file ends before the record does. */
    ARCHIVE_RECORD_BAD = 1,
};

/* Each of these functions appends one record. */
void archive_put_head(struct buf *out, const struct archive_head *head);
void archive_put_run(struct buf *out, const struct archive_run *run);
void archive_put_mark(struct buf *out, const struct archive_mark *mark);
void archive_put_end(struct buf *out);

/* These functions decode one whole record, and return false if it is damaged or of another type. A run borrows from
 * the record. The payloads of its entries are not examined. */
bool archive_get_run(slice_t record, struct archive_run *run);
bool archive_get_mark(slice_t record, struct archive_mark *mark);

/* Decodes a segment's records. The caller sets the first three fields, zeroes the rest, and finally frees `record`. */
struct archive_scan {
    int64_t (*read)(void *file, void *bytes, size_t n, uint64_t offset); /* It works like pread(2). */
    void *file;
    uint64_t segment; /* The number that the header must have. */
    uint64_t offset;  /* The position of the next record. The caller may move it back to an earlier record. */
    /* The contents of the last record of each type. The run's bytes are valid until the next call. */
    struct archive_head head;
    struct archive_run run;
    struct archive_mark mark;
    const char *why; /* A static description of a short or bad record. */
    struct buf record;
};

/* Reads and checks the next record. The offset advances unless the record is short or bad. */
enum archive_record archive_scan_next(struct archive_scan *scan);
/* Returns true if nothing follows but entries that no mark covers yet. It reads only the records' lengths. */
bool archive_scan_is_at_tail(const struct archive_scan *scan);

#endif
