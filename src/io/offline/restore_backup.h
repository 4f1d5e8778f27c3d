/* Creates the first data directory of a new cluster from the data of an old one, for `synaxis restore` and `synaxis
 * rescue` (docs/internals/backup.md). */
#ifndef SYN_IO_OFFLINE_RESTORE_BACKUP_H
#define SYN_IO_OFFLINE_RESTORE_BACKUP_H

#include "utils/buf.h"
#include "utils/key_sink.h"
#include "utils/restore_options.h"

#include <stdbool.h>

/* Creates a data directory from a backup file or an archive, and returns the exit code. `report` receives text for the
 * operator. On failure, `error` receives a one-line message. */
int restore_backup(const struct restore_options *options, struct buf *report, struct buf *error);

/* Works like restore_backup with options->check, but reads no settings, and passes the restored keys to `sink`. */
int dump_backup_keys(const struct restore_options *options, const struct key_sink *sink, struct buf *report,
                     struct buf *error);

/* Verifies a whole backup file, and appends a RESP map that describes it to `reply`, or a message to `error`. Returns
 * the exit code. */
int inspect_backup(const char *file, struct buf *reply, struct buf *error);
/* Creates a data directory from the directory of a surviving node, which is not changed. If `execute` is false,
 * it only reports what the node has and what may be missing. Of the options, it uses the source, the settings
 * and lock_pause_ms. The other parameters and the result are those of restore_backup. */
int rescue_directory(const struct restore_options *options, bool execute, struct buf *report, struct buf *error);

#endif
