/* Decides where `synaxis backup` writes, and does what follows a complete backup: it notifies the nodes and deletes old
 * files. */
#ifndef SYN_CLI_BACKUP_BACKUP_TARGET_H
#define SYN_CLI_BACKUP_BACKUP_TARGET_H

#include "cli/backup/backup_directory.h"
#include "cli/backup/backup_file.h"
#include "cli/cli_ask.h"

/* Returns CLI_OK if the command line names either a file or --dir, and otherwise explains the mistake. */
int backup_target_check(struct cli *c);

/* Opens the file that the command line names, or a dated one in --dir. `settings` is the reply to CLUSTER.BACKUP
 * SETTINGS. `file` borrows its name from `directory`. Returns an exit code, after printing any error. */
int backup_target_open(struct cli *c, slice_t settings, struct backup_directory *directory, struct backup_file *file);

/* Reports a complete backup to the cluster, and then applies --keep. Returns an exit code, after printing any error. A
 * failure to report is only a warning, because the backup is good. */
int backup_target_completed(struct cli *c, struct resp_client *client, bool pbft, struct backup_directory *directory);

#endif
