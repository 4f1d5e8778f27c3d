/* The parts of SCAN that the scans of collections share (scan.c). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_KEYS_SCAN_H
#define SYN_NODES_REPLICATED_COMMANDS_KEYS_SCAN_H

#include "utils/slice.h"

/* Parses a cursor. As in Redis, a negative number wraps around. */
bool scan_parse_cursor(slice_t text, uint64_t *cursor);

/* Returns true if a name matches the pattern of MATCH. `work` is as for glob_match_metered(). */
bool scan_matches(slice_t pattern, slice_t name, int64_t *work);

#endif
