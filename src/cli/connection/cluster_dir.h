/* Lets a command find the nodes, the CA and the password of a cluster that `synaxis init` has set up. They come from
 * the directory in SYNAXIS_CLUSTER_DIR, or else from /etc/synaxis (docs/command-line.md, "Finding the cluster"). */
#ifndef SYN_CLI_CONNECTION_CLUSTER_DIR_H
#define SYN_CLI_CONNECTION_CLUSTER_DIR_H

#include "cli/cli_args.h"

/* Decides whether the directory applies to a command whose options name the addresses `nodes`, which may be NULL. It
 * applies unless one of them is not a node of its cluster, which must not get the password. Returns an exit code. */
int cluster_dir_select(const struct cli *c, const char *nodes);
/* Returns the addresses of the nodes, separated by commas, or NULL if the directory does not apply. */
const char *cluster_dir_nodes(void);
/* Returns the directory's file for the setting TLS_CA or REQUIREPASS_FILE. Returns NULL for other settings, if the
 * directory does not apply, and if the variable REQUIREPASS replaces its password. */
const char *cluster_dir_setting(const char *name);

#endif
