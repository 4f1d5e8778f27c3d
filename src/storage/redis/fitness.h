/* Which Redis servers a store can be in, and what their settings do not promise: from what the server says of itself.
 */
#ifndef SYN_STORAGE_REDIS_FITNESS_H
#define SYN_STORAGE_REDIS_FITNESS_H

#include "utils/buf.h"

struct redis_fitness {
    bool appends, every_write, told;
};

/* What stands behind `name:` in the text that INFO answers; empty: nothing. */
slice_t redis_info(slice_t info, const char *name);
/* False: it is not fit, and error says why and what to do. */
bool redis_is_fit(slice_t info, struct redis_fitness *out, struct buf *error);
/* What CONFIG GET appendfsync answered. */
void redis_note_flushes(slice_t answer, struct redis_fitness *out);
/* What this server may forget, a line each. */
void redis_fitness_warnings(const struct redis_fitness *f, struct buf *out);

#endif
