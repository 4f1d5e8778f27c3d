/* Defines the limits of each cluster version (version_limits.h). */
#include "utils/version_limits.h"

#include "utils/database.h"

#define COLUMN_8(name, version_8, version_9) .name = (version_8),
#define COLUMN_9(name, version_8, version_9) .name = (version_9),

const struct version_limits LIMITS_OF_VERSION_8 = {.runs_to_end = false,
                                                   VERSION_LIMITS(COLUMN_8) VERSION_PRICES(COLUMN_8)};
const struct version_limits LIMITS_OF_VERSION_9 = {.runs_to_end = true,
                                                   VERSION_LIMITS(COLUMN_9) VERSION_PRICES(COLUMN_9)};

_Static_assert(LIMIT_STORED_KEY_BYTES == LIMIT_NAME_BYTES + DATABASE_PREFIX_MAX, "the longest prefix must fit");

size_t stored_key_limit(const struct version_limits *limits, slice_t stored)
{
    /* Up to version 8, the prefix counts towards the limit. */
    return limits->key_bytes + (limits == &LIMITS_OF_VERSION_8 ? 0 : stored.len - database_name(stored).len);
}
