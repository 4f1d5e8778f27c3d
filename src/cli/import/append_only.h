/* Reads the append-only files (AOF) of Redis: a directory with a manifest, or the single file of Redis before 7.0.
 * Functions that return false have stopped the import. */
#ifndef SYN_CLI_IMPORT_APPEND_ONLY_H
#define SYN_CLI_IMPORT_APPEND_ONLY_H

#include "cli/import/snapshot.h"

/* Returns true if a path names a directory or a manifest. */
bool append_only_is_directory(const char *path);
/* Opens the files of such a path, in the order in which Redis loads them. */
bool append_only_open_directory(struct snapshot *s, const char *path);

/* Unpacks the files, finds out which of them are append-only, and checks the form of their commands. It sets
 * s->has_commands, im->final_databases and the files' offsets. */
bool append_only_check(struct snapshot *s);

/* Receives a command, whose arguments it may overwrite, and the offset at which it ends. Returns false to end the pass.
 */
typedef bool (*append_only_handler)(void *arg, slice_t *argv, uint32_t argc, off_t end);
/* Passes the commands between a file's offsets to `handler`. Returns the offset at which an incomplete one begins. */
off_t append_only_read(struct import_report *report, const struct input_file *file, append_only_handler handler,
                       void *arg);

#endif
