/* The archives in the output of `synaxis status`. */
#ifndef SYN_CLI_CLUSTER_ARCHIVE_STATUS_H
#define SYN_CLI_CLUSTER_ARCHIVE_STATUS_H

#include "cli/cluster/cluster_view.h"

/* Returns the line of INFO that describes an archive, or an empty slice if `index` is beyond the last archive. */
slice_t archive_status_line(const struct view *view, uint32_t index);
/* Appends a RESP array with a map for each archive, or null if no member reports archives. Returns their number. */
uint32_t archive_status_put(const struct view *view, struct buf *out);

#endif
