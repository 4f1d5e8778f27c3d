/* Reads and writes the file KNOWN, which holds the cluster metadata that a node keeps outside its log. It is typically
 * a few hundred bytes, and is always replaced whole (docs/internals/disk.md, "Known"). */
#ifndef SYN_STORAGE_EMBEDDED_CLUSTER_META_FILE_H
#define SYN_STORAGE_EMBEDDED_CLUSTER_META_FILE_H

#include "storage/files.h"
#include "utils/buf.h"

/* Appends the metadata to `out`, or nothing if the file does not exist. Returns 0 or a negative errno, which is
 * -EBADMSG if the file is damaged. */
int cluster_meta_read(const struct files *f, struct buf *out);
/* Replaces the metadata atomically and durably. Returns 0, or a negative errno if the previous contents may still be in
 * place. */
int cluster_meta_write(const struct files *f, slice_t body);

#endif
