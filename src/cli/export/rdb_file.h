/* The RDB file that an export writes. It gets its final name only when it is complete. Any failure stops the export. */
#ifndef SYN_CLI_EXPORT_RDB_FILE_H
#define SYN_CLI_EXPORT_RDB_FILE_H

#include "cli/backup/backup_file.h"
#include "cli/import/report.h"
#include "rdb/writer.h"

struct rdb_file {
    struct import_report *report;
    struct backup_file output;
    /* The plain file is built in `fd`. That is output.fd, unless the output is a pipe or is compressed. */
    int fd;
    off_t size;
    bool is_pipe, is_compressed;
    struct buf unwritten;
    uint32_t database, version;
};

/* A value that is being encoded. The beginning of a large one waits in a temporary file without a name. */
struct file_value {
    struct rdb_value rdb;
    FILE *spilled;
};

/* Opens a file, a pipe, or standard output for "-". A name that ends in .gz selects gzip. rdb_file_close() must follow
 * in any case. */
void rdb_file_open(struct rdb_file *f, struct import_report *report, const char *path);

/* Moves the encoded part of a value to the disk, if it is large. */
void rdb_file_spill(struct rdb_file *f, struct file_value *value);

/* Ends a value, and appends it as a key. */
void rdb_file_put(struct rdb_file *f, uint32_t database, slice_t name, uint64_t expires_ms, struct file_value *value);
void file_value_fini(struct file_value *value);

/* Completes and renames the file, or deletes it if the export has stopped. */
void rdb_file_close(struct rdb_file *f);

#endif
