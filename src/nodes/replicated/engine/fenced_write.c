/* Implements fenced_write.h. */
#include "nodes/replicated/engine/fenced_write.h"

#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/database.h"

#include <string.h>

bool lock_has_passed_on(const struct execution *x, uint32_t database, slice_t resource, uint64_t token,
                        uint64_t *newest)
{
    /* A cached copy only repeats a write that has passed this check in the log. */
    if (x->env.version < FEATURE_FENCE_CHECKS_LOCK || x->line != NULL || x->env.locks == NULL ||
        resource.len > LIMIT_KEY_BYTES) {
        return false;
    }
    uint8_t name[DATABASE_PREFIX_MAX + LIMIT_KEY_BYTES];
    size_t prefix_len = database_prefix(database, name);
    memcpy(name + prefix_len, resource.ptr, resource.len);
    return lock_sm_fenced(x->env.locks, slice_of(name, prefix_len + resource.len), token, newest);
}
