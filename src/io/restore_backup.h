/* `synaxis restore` and `synaxis rescue`: the data directory of a node that begins a cluster with what another one had
 * (docs/internals/backup.md). */
#ifndef SYN_IO_RESTORE_BACKUP_H
#define SYN_IO_RESTORE_BACKUP_H

#include "utils/buf.h"

#include <stdbool.h>

/* settings: flags of `synaxis server`, n of them; the environment counts, too. told gets lines for people, also when it
 * fails: then error has one that says why. Returns the exit code. */
int restore_backup(const char *file, int n, char *const *settings, struct buf *report, struct buf *error);

/* Checks all of the file; one RESP map about it, or an error. */
int inspect_backup(const char *file, struct buf *reply, struct buf *error);
/* From the directory `old` of a node, which stays as it is. go: false: only tells what it has and what may be missing.
 */
int rescue_directory(const char *old, int n, char *const *settings, bool execute, struct buf *report,
                     struct buf *error);

#endif
