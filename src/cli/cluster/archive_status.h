/* The archives in the output of `synaxis status`. */
#ifndef SYN_CLI_CLUSTER_ARCHIVE_STATUS_H
#define SYN_CLI_CLUSTER_ARCHIVE_STATUS_H

#include "cli/cluster/cluster_view.h"

/* Appends a RESP array with a map for each archive, or null if no member reports archives. Returns their number. */
uint32_t archive_status_put(const struct view *view, struct buf *out);

#endif
