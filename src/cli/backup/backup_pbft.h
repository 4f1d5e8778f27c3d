/* Downloads the state of a PBFT cluster for `synaxis backup` (docs/internals/backup.md, "Under PBFT"). */
#ifndef SYN_CLI_BACKUP_BACKUP_PBFT_H
#define SYN_CLI_BACKUP_BACKUP_PBFT_H

#include "cli/backup/backup_file.h"
#include "cli/connection/quorum.h"

/* Where a backup comes from. */
struct backup_source {
    struct cli *c;
    struct resp_client *client;
    struct quorum *quorum; /* NULL without --verify */
};

/* Sends a command whose reply is the same on all correct nodes. With --verify, f+1 nodes must give that reply.
 * Returns an exit code, and prints the reason of a failure. */
int backup_source_ask(const struct backup_source *from, const struct words *w, slice_t *reply);

/* Has the cluster take a snapshot, and appends it to `file`. Returns an exit code, and prints the reason of a
 * failure. */
int backup_pbft_download(const struct backup_source *from, struct backup_file *file);

#endif
