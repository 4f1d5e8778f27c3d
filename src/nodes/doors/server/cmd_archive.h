/* The subcommands of CLUSTER.BACKUP that `synaxis backup --follow` sends (docs/internals/archive.md). */
#ifndef SYN_NODES_DOORS_SERVER_CMD_ARCHIVE_H
#define SYN_NODES_DOORS_SERVER_CMD_ARCHIVE_H

#include <stdbool.h>

struct call;

/* Handles MARK, LOG, HOLD, REPORT and RETIRE. Returns false, without replying, for any other subcommand or number of
 * arguments. */
bool archive_handle_subcommand(struct call *c);

#endif
