/* A data directory as struct files that never change it: what is written stays in memory, or in nameless files of
 * another directory, and is gone with the process. */
#ifndef SYN_IO_FILES_OVERLAY_H
#define SYN_IO_FILES_OVERLAY_H

#include "storage/files.h"
#include "storage/store.h"

/* scratch: an open directory for what is written; -1: memory. While it is open no node can start on dir. LOCKED: one
 * runs there. CORRUPT: it is no data directory. FAILED: it cannot be read. error says more. */
enum store_status files_overlay_open(const char *dir, int scratch, struct files *out, struct buf *error);
void files_overlay_close(struct files *f);

#endif
