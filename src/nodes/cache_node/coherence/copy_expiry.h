/* Decides how long the copy of a key with a TTL may be used (docs/internals/cache.md, "Expiry").
 *
 * The key expires by its leader's clock, which may run faster than this node's. A copy therefore has two times: the
 * estimate of the key's expiry, from which TTL is answered, and an earlier refresh time, from which on the home is
 * asked again. Both are milliseconds of the cacher's clock. */
#ifndef SYN_NODES_CACHE_NODE_COHERENCE_COPY_EXPIRY_H
#define SYN_NODES_CACHE_NODE_COHERENCE_COPY_EXPIRY_H

#include "nodes/cache_node/coherence/lines.h"

/* Returns the refresh time for a TTL that began at `from_ms` at the earliest, and ends at `expire_ms`. */
uint64_t copy_refresh_ms(uint64_t from_ms, uint64_t expire_ms);

/* Stores `item` in the line, with the refresh time of a TTL that began at `from_ms` at the earliest. If the line
 * already had a TTL that ends no sooner, its refresh time is not postponed. */
void copy_store(struct lines *s, struct line *l, const struct cache_item *item, uint64_t from_ms);

/* Returns the refresh time of a line that has a TTL. */
static inline uint64_t copy_stored_refresh_ms(const struct line *l)
{
    return le64_get(line_block(l) + l->key_len + LINE_REFRESH_AT);
}

/* Returns true if the line has a TTL, and has reached its refresh time. */
static inline bool copy_needs_refresh(const struct line *l, uint64_t now_ms)
{
    return (l->bits & LINE_DUE) && copy_stored_refresh_ms(l) <= now_ms;
}

#endif
