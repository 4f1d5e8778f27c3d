/* What `synaxis backup` and its option --follow need of each other. */
#ifndef SYN_CLI_BACKUP_BACKUP_COMMAND_H
#define SYN_CLI_BACKUP_BACKUP_COMMAND_H

#include "cli/cli_ask.h"

/* Writes a backup of the cluster with this ID to `path`, without showing progress. Returns an exit code, after printing
 * any error. It fails rather than leave less than `floor_bytes` free, and may run on any thread. */
int backup_write_base(struct cli *c, struct resp_client *client, const char *path, uint64_t cluster_id,
                      uint64_t floor_bytes);

/* Archives continuously into the directory that the command line names, until a signal or a refusal ends that. Returns
 * an exit code, after printing any error. */
int archive_follow(struct cli *c, struct resp_client *client);

#endif
