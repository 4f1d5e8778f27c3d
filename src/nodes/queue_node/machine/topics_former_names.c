/* Keeps a topic from reusing the offsets, and so the message IDs, of a deleted topic of its name
 * (docs/internals/queue.md, "Recreated topics").
 *
 * The names of deleted topics are kept in a Bloom filter. A false positive only makes a new topic start above 0. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "utils/hash.h"

#include <limits.h>

enum { HASHES = 4, FILTER_BITS = FORMER_NAMES_BYTES * CHAR_BIT };

static uint32_t bit_of(slice_t name, uint32_t hash)
{
    return (uint32_t)(hash_u64(hash_bytes(0, name) + hash) % FILTER_BITS);
}

void former_names_add(struct topics *t, slice_t name)
{
    for (uint32_t i = 0; i < HASHES && t->cluster_version >= FEATURE_UNIQUE_OFFSETS; i++) {
        uint32_t bit = bit_of(name, i);
        t->former.names[bit / CHAR_BIT] |= (uint8_t)(1U << bit % CHAR_BIT);
        t->former.has_names = true;
    }
}

static bool may_be_former(const struct topics *t, slice_t name)
{
    bool found = true;
    for (uint32_t i = 0; i < HASHES && found; i++) {
        uint32_t bit = bit_of(name, i);
        found = t->former.names[bit / CHAR_BIT] >> bit % CHAR_BIT & 1;
    }
    return found;
}

uint64_t topics_first_offset(const struct topics *t, slice_t name)
{
    return may_be_former(t, name) ? t->former.end : 0;
}

bool topics_is_dropping(const struct topics *t, slice_t name)
{
    if (!may_be_former(t, name)) {
        return false;
    }
    list_each (it, &t->deleted) {
        if (slice_eq(topic_row_name(CONTAINER_OF(it, struct topic, all)), name)) {
            return true;
        }
    }
    return false;
}
