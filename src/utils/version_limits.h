/* The limits and prices that depend on the cluster version.
 *
 * Replicas of two releases must apply an entry to the same result, so a command has to stop where the release of its
 * entry's version stopped it. A replica therefore uses the limits of its group's version, and a client's node uses
 * those of the cluster's version. The column of a released version never changes. */
#ifndef SYN_UTILS_VERSION_LIMITS_H
#define SYN_UTILS_VERSION_LIMITS_H

#include "utils/limits.h"
#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* This lets four elements of the largest size fit a unit, with their key. */
enum { FRAMED_UNIT_BYTES = LIMIT_UNIT_BYTES + 64 * 1024 };

/* clang-format off */
/* Each row is X(name, up to version 8, version 9). UINT32_MAX means that the version has no such limit. */
#define VERSION_LIMITS(X) \
    X(key_bytes, 1 << 10, LIMIT_NAME_BYTES)          /* the name of a key or stream */ \
    X(consumer_bytes, 128, LIMIT_NAME_BYTES)         /* the name of a stream's consumer or consumer group */ \
    X(channel_bytes, 2 << 10, LIMIT_CHANNEL_BYTES) \
    X(element_bytes, 1 << 20, LIMIT_ELEMENT_BYTES)   /* an element, a message, a stream entry or an argument */ \
    X(string_bytes, 1 << 20, LIMIT_LARGE_BYTES)      /* a string that is modified in place, or the table of LCS */ \
    X(unit_bytes, 2 << 20, FRAMED_UNIT_BYTES)        /* all arguments of a command or transaction */ \
    X(unit_commands, 10000, UINT32_MAX)              /* the commands of a transaction */ \
    X(reply_bytes, 3 << 20, FRAMED_UNIT_BYTES)       /* the reply to a command or transaction that has not written */ \
    X(mget_bytes, 16 << 20, UINT32_MAX)              /* the reply to MGET in a script */ \
    X(bitfield_operations, 100000, UINT32_MAX) \
    X(handover_bytes, 64 << 20, 8 * LIMIT_ELEMENT_BYTES) /* a group's handovers, which hold each element twice */ \
    X(script_text_bytes, 64 << 10, LIMIT_SCRIPT_TEXT_BYTES) \
    X(loaded_script_bytes, 16 << 20, LIMIT_LOADED_SCRIPT_BYTES) /* the texts of SCRIPT LOAD that a group stores */ \
    X(eval_script_bytes, 4 << 20, LIMIT_EVAL_SCRIPT_BYTES) /* the texts of EVAL that a group stores */ \
    X(missing_scripts, 16, 256)                      /* the SHAs in the body of UNIT_NEEDS_SCRIPTS */ \
    X(default_read_entries, 1000, UINT32_MAX)        /* their default COUNT */ \
    X(read_entries, LIMIT_CLAIM_MESSAGES, UINT32_MAX) /* their highest COUNT, and that of XAUTOCLAIM */ \
    X(inline_pending_rows, 10000, UINT32_MAX)        /* a reply to XPENDING that is not fetched in pages */ \
    X(fetched_list_bytes, 16 << 20, UINT32_MAX)      /* where a list of claimed or pending entries is cut off */ \
    X(message_body_bytes, (32 << 20) - 61, UINT32_MAX) /* in version 8, a chunk less its two heads */

/* What commands are charged (docs/internals/engine.md, "Budgets"). */
#define VERSION_PRICES(X) \
    X(simple_handler_work, 3000, 375)                /* a script's call that uses no data, such as TIME */ \
    X(comparison_work, 16, 2)                        /* one comparison of SORT */ \
    X(number_work_divisor, 1, 8)                     /* a number that SORT parses */ \
    X(trimmed_group_work, 16, 4)                     /* each consumer group of a stream that is trimmed */ \
    X(lcs_pair_work, 4, 2) \
    X(searched_bits_per_work, 8, 128)                /* BITCOUNT and BITPOS */ \
    X(combined_bytes_per_work, 8, 32)                /* BITOP */ \
    X(renumbered_per_work, 4, 2048)                  /* the deleted stream entries that XDEL moves */ \
    X(scan_work_divisor, 1, 2)
/* clang-format on */

struct version_limits {
    /* If true, a transaction or script that has written runs to its end, as in Redis, unless it reaches the work
     * ceiling. Otherwise any of its commands can fail at a limit. */
    bool runs_to_end;
#define X(name, version_8, version_9) uint32_t name;
    VERSION_LIMITS(X)
    VERSION_PRICES(X)
#undef X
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
