/* KNOWN: what a node knows of its cluster beside the log, a few hundred bytes that are replaced as a whole
 * (docs/internals/disk.md, "Known"). */
#ifndef SYN_STORAGE_EMBEDDED_CLUSTER_META_FILE_H
#define SYN_STORAGE_EMBEDDED_CLUSTER_META_FILE_H

#include "storage/files.h"
#include "utils/buf.h"

/* Appends the body to out; nothing when there is no such file. 0, or a negative errno: -EBADMSG when its checksum is
 * wrong. */
int cluster_meta_read(const struct files *f, struct buf *out);
/* Atomic and durable. 0 or a negative errno; the former one stays then. */
int cluster_meta_write(const struct files *f, slice_t body);

#endif
