/* Defines the limits of each cluster version (version_limits.h). */
#include "utils/version_limits.h"

#include "utils/database.h"

enum {
    KIB = 1024,
    MIB = 1024 * KIB,
    FRAMING_BYTES = 64 * KIB, /* This lets four elements of the largest size fit a unit, with their key. */
};

const struct version_limits LIMITS_OF_VERSION_8 = {
    .runs_to_end = false,
    .key_bytes = KIB,
    .consumer_bytes = 128,
    .channel_bytes = 2 * KIB,
    .element_bytes = MIB,
    .unit_bytes = 2 * MIB,
    .unit_commands = 10 * 1000,
    .reply_bytes = 3 * MIB,
    .script_text_bytes = 64 * KIB,
    .loaded_script_bytes = 16 * MIB,
    .eval_script_bytes = 4 * MIB,
};

const struct version_limits LIMITS_OF_VERSION_9 = {
    .runs_to_end = true,
    .key_bytes = LIMIT_NAME_BYTES,
    .consumer_bytes = LIMIT_NAME_BYTES,
    .channel_bytes = LIMIT_CHANNEL_BYTES,
    .element_bytes = LIMIT_ELEMENT_BYTES,
    .unit_bytes = LIMIT_UNIT_BYTES + FRAMING_BYTES,
    .unit_commands = UINT32_MAX,
    .reply_bytes = LIMIT_UNIT_BYTES + FRAMING_BYTES,
    .script_text_bytes = LIMIT_SCRIPT_TEXT_BYTES,
    .loaded_script_bytes = LIMIT_LOADED_SCRIPT_BYTES,
    .eval_script_bytes = LIMIT_EVAL_SCRIPT_BYTES,
};

_Static_assert(LIMIT_STORED_KEY_BYTES == LIMIT_NAME_BYTES + DATABASE_PREFIX_MAX, "the longest prefix must fit");

size_t stored_key_limit(const struct version_limits *limits, slice_t stored)
{
    /* Up to version 8, the prefix counts towards the limit. */
    return limits->key_bytes + (limits == &LIMITS_OF_VERSION_8 ? 0 : stored.len - database_name(stored).len);
}
