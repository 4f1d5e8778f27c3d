/* The files that an import reads, and the temporary files of imports and exports. */
#ifndef SYN_CLI_IMPORT_FILES_H
#define SYN_CLI_IMPORT_FILES_H

#include "cli/import/report.h"

#include <limits.h>
#include <sys/types.h>

/* A file holds an RDB snapshot, commands, or a snapshot that is followed by commands. */
struct input_file {
    int fd;
    char name[PATH_MAX]; /* for messages */
    bool lacks_snapshot;
    /* If the file is append-only, its complete commands and transactions lie between these offsets. */
    bool is_append_only;
    off_t commands_from, commands_end;
};

struct input_files {
    struct input_file *list;
    uint32_t n, cap;
    bool has_manifest; /* the files are those of an append-only directory */
};

/* Opens a file, or standard input for "-", and appends it to the list. Returns false and sets errno on failure. */
bool input_files_add(struct input_files *files, const char *path);
void input_files_close(struct input_files *files);
/* Replaces a pipe or a gzip file by a temporary file with its plain contents, which can be read several times. On
 * failure it stops the import and returns false. */
bool input_file_unpack(struct import_report *report, struct input_file *file);

/* Returns TMPDIR or its default. */
const char *import_temporary_directory(void);
/* Creates a file without a name in that directory. Returns -1 and sets errno on failure. */
int import_temporary_file(void);
/* Stops the import because a temporary file cannot be written, which errno explains. Returns false. */
bool import_stop_at_temporary_file(struct import_report *report);
/* Writes all bytes at *at, and advances that. Returns false and sets errno on failure. */
bool import_write_at(int fd, off_t *at, slice_t bytes);

#endif
