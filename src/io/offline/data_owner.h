/* Chooses the owner of a data directory that root creates with `synaxis restore` or `synaxis rescue`, so that a service
 * which runs as another user can open it. The files in the directory then get the same owner (files_posix.c). */
#ifndef SYN_IO_OFFLINE_DATA_OWNER_H
#define SYN_IO_OFFLINE_DATA_OWNER_H

#include "utils/buf.h"
#include "utils/config.h"

/* Creates DATA_DIR if it is missing, and gives it to the service's account if it is empty and belongs to root. That
 * account is the owner of `old`, the directory that is being rescued (NULL for a restore). Failing that, it is the user
 * who owns the settings file or is named like its group. `settings` holds n command-line arguments of `synaxis server`.
 *
 * It does nothing unless the process runs as root and the state is in a directory. Errors are ignored: the store
 * reports a directory that it cannot use, and data_owner_report shows who owns it in the end. */
void data_owner_assign(const struct config *c, const char *old, int n, char *const *settings);

/* Appends a line that names the new data directory and its owner, unless the state is in Redis. */
void data_owner_report(const struct config *c, struct buf *out);

#endif
