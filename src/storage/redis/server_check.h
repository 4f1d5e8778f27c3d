/* Which Redis servers a store can be in, and what their settings do not promise: from what the server says of itself.
 */
#ifndef SYN_STORAGE_REDIS_SERVER_CHECK_H
#define SYN_STORAGE_REDIS_SERVER_CHECK_H

#include "utils/buf.h"

struct redis_durability {
    bool aof_enabled, fsync_always, fsync_known;
};

/* What stands behind `name:` in the text that INFO answers; empty: nothing. */
slice_t redis_info_field(slice_t info, const char *name);
/* False: it is not fit, and error says why and what to do. */
bool redis_check_server(slice_t info, struct redis_durability *out, struct buf *error);
/* What CONFIG GET appendfsync answered. */
void redis_parse_appendfsync(slice_t reply, struct redis_durability *out);
/* What this server may forget, a line each. */
void redis_durability_warnings(const struct redis_durability *f, struct buf *out);

#endif
