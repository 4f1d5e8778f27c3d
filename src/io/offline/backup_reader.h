/* Reads a backup file (docs/internals/backup.md, "File format"). Functions with an int result return 0, or an exit code
 * with a message in the reader's `error`. */
#ifndef SYN_IO_OFFLINE_BACKUP_READER_H
#define SYN_IO_OFFLINE_BACKUP_READER_H

#include "communication/backup_codec.h"
#include "storage/store.h"

#include <limits.h>
#include <stdio.h>

struct node;

struct backup_reader {
    FILE *in;
    char name[PATH_MAX];
    struct buf *error;
    struct backup_digest digest;
    struct buf record;
    struct backup_record r; /* the record that was read last */
    uint64_t at;            /* file offset of the next record */
    uint32_t groups, cluster_version;
    uint64_t began_ms, wall_ms; /* the Unix times at which the backup began and ended */
    uint64_t highest;           /* the highest index of a snapshot */
    /* For each group, the file offset of its last BACKUP_GROUP record. A group has several such records if the backup
     * had to restart the download of its snapshot, and only the last one counts. */
    uint64_t *newest;
    uint64_t *index; /* the index of each group's snapshot */
    bool is_verified;
    struct buf creation_settings, members; /* the old cluster's fixed settings, and its members' names */
};

/* Opens `file`, verifies all of it, and fills in the fields that describe it. Call backup_reader_close in any case. */
int backup_reader_open(struct backup_reader *s, const char *file, struct buf *error);
void backup_reader_close(struct backup_reader *s);

/* Writes the snapshot of each group g for which wanted[g] is true to `store`, as if a peer had sent it. */
int backup_reader_import(struct backup_reader *s, struct store *store, const bool *wanted);

/* Loads the snapshot of a PBFT backup into the node. Queue messages are written to `store`. */
int backup_reader_load_parts(struct backup_reader *s, struct store *store, struct node *n);

#endif
