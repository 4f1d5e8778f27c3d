/* Checks, from the replies to INFO and CONFIG GET, whether a Redis server is suitable for the store and how durable its
 * writes are. */
#ifndef SYN_STORAGE_REDIS_SERVER_CHECK_H
#define SYN_STORAGE_REDIS_SERVER_CHECK_H

#include "utils/buf.h"

/* The server's persistence settings. fsync_known is false if it did not reveal appendfsync. */
struct redis_durability {
    bool aof_enabled, fsync_always, fsync_known;
};

/* Returns the value of the field `name` in an INFO reply, as a slice of `info`. It is empty if there is no such
 * field. */
slice_t redis_info_field(slice_t info, const char *name);
/* Checks the server's version, role and eviction policy in its INFO reply, and sets out->aof_enabled. If the server is
 * unsuitable, returns false and appends the reason and the remedy to `error`. */
bool redis_check_server(slice_t info, struct redis_durability *out, struct buf *error);
/* Sets the fsync fields of `out` from the reply to CONFIG GET appendfsync. */
void redis_parse_appendfsync(slice_t reply, struct redis_durability *out);
/* Appends a warning line to `out` if the server may lose acknowledged writes. */
void redis_durability_warnings(const struct redis_durability *f, struct buf *out);

#endif
