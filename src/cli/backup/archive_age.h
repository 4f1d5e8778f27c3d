/* Measures an archive's history without trusting a wall clock (docs/internals/archive.md, "Time"). */
#ifndef SYN_CLI_BACKUP_ARCHIVE_AGE_H
#define SYN_CLI_BACKUP_ARCHIVE_AGE_H

#include "communication/archive_codec.h"

/* Returns for how long a segment was written, without pauses and steps of the clock. `wall_ms` holds the time of its
 * last mark, or 0 if that is unknown, and receives the time of its first. */
uint64_t archive_segment_span_ms(int dir, const struct archive_file *segment, uint64_t *wall_ms);

#endif
