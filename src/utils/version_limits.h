/* The limits that depend on the cluster version.
 *
 * Replicas of two releases must apply an entry to the same result, so a command has to stop where the release of its
 * entry's version stopped it. A replica therefore uses the limits of its group's version, and a client's node uses
 * those of the cluster's version. The row of a released version never changes. */
#ifndef SYN_UTILS_VERSION_LIMITS_H
#define SYN_UTILS_VERSION_LIMITS_H

#include "utils/limits.h"
#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct version_limits {
    /* If true, a transaction or script that has written runs to its end, as in Redis, unless it reaches the work
     * ceiling. Otherwise any of its commands can fail at a limit. */
    bool runs_to_end;
    uint32_t key_bytes;      /* the name of a key or stream */
    uint32_t consumer_bytes; /* the name of a stream's consumer or consumer group */
    uint32_t channel_bytes;
    /* An element, a message, a stream entry, or a string that is modified in place or used in a transaction. */
    uint32_t element_bytes;
    uint32_t unit_bytes;    /* all arguments of a command or transaction */
    uint32_t unit_commands; /* the commands of a transaction */
    uint32_t reply_bytes;   /* the reply to a command or transaction that has not written */
    uint32_t script_text_bytes;
    uint32_t loaded_script_bytes, eval_script_bytes; /* the texts that a group stores, of SCRIPT LOAD and of EVAL */
};

extern const struct version_limits LIMITS_OF_VERSION_8, LIMITS_OF_VERSION_9;

/* Returns the limits of a cluster version. Versions before 8 share the limits of version 8. */
static inline const struct version_limits *version_limits(uint32_t cluster_version)
{
    return cluster_version >= 9 ? &LIMITS_OF_VERSION_9 : &LIMITS_OF_VERSION_8;
}

/* Returns how many bytes a key may have, including the database prefix with which `stored` begins. */
size_t stored_key_limit(const struct version_limits *limits, slice_t stored);

/* Evaluates to true if a key, given with its database prefix, is not too long. Only a long key evaluates `limits`. */
#define KEY_FITS(limits, stored) ((stored).len <= LIMIT_KEY_BYTES || (stored).len <= stored_key_limit(limits, stored))

#endif
