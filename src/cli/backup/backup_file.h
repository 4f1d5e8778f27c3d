/* Writes the output of `synaxis backup` to a file or to standard output. A file is written under a temporary name, and
 * gets its final name only when it is complete. */
#ifndef SYN_CLI_BACKUP_BACKUP_FILE_H
#define SYN_CLI_BACKUP_BACKUP_FILE_H

#include "communication/backup_codec.h"

#include <stdint.h>

/* This is appended to the name of a file while it is being written. The writer holds an flock() on that file. */
#define BACKUP_UNFINISHED ".unfinished"

/* A backup that is being written. */
struct backup_file {
    const char *name; /* borrowed; "-" means standard output */
    char temporary[4200];
    int fd;               /* -1 if not open */
    uint64_t bytes;       /* the number of bytes written so far */
    uint64_t floor_bytes; /* the free space that writes must leave, or 0 */
    bool is_compressed;   /* The header has COMPRESSED_FORMAT. */
    struct backup_digest digest;
    /* A scratch buffer for the record that is being encoded. */
    struct buf record;
    char why[4400]; /* error message after a failure */
};

/* Returns the free bytes above a floor on the file system of `fd`, or INT64_MAX if that reports no size. */
uint64_t backup_disk_room(int fd, uint64_t floor_bytes);

/* Opens NAME.unfinished, or standard output if `name` is "-" and that is not a terminal. Returns false and sets f->why
 * on failure, also if another backup is writing to that name. The caller must call backup_file_close in either case. */
bool backup_file_open(struct backup_file *f, const char *name);
/* Encodes one record and writes it. Returns false and sets f->why on failure. */
bool backup_file_put(struct backup_file *f, const struct backup_record *r);
/* Syncs the file and renames it to its final name. Returns false and sets f->why on failure. */
bool backup_file_finish(struct backup_file *f);
/* Releases the resources of `f`, and deletes the temporary file if the backup was not finished. */
void backup_file_close(struct backup_file *f);

#endif
