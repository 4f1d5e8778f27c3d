/* Reads the UTC offsets of a time zone from the system's tzdata, for schedules (docs/internals/schedules.md). */
#ifndef SYN_CLIENT_TIME_ZONE_H
#define SYN_CLIENT_TIME_ZONE_H

#include "utils/buf.h"

enum { TIME_ZONE_NAME_BYTES = 128 };

/* Returns true if `name` is UTC, which needs no data, or an installed zone that means the same on every machine. */
bool time_zone_exists(const char *name);

/* Appends a JSON array in which the zone's offsets alternate with the Unix times at which they change, in milliseconds,
 * for 400 days on either side of around_ms. Returns false if the zone does not exist. */
bool time_zone_put_offsets(struct buf *out, const char *name, int64_t around_ms);

#endif
