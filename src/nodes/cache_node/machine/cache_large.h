/* A large value is one longer than LIMIT_VALUE_BYTES. It is stored as immutable parts that arrive one by one, and its
 * key holds only a reference to it (struct cache_large_ref).
 *
 * The store keeps the value while a key refers to it, and for a limited time before and after. A reader holds a counted
 * reference, so it sees the same bytes, without copying them, whatever happens to the key. Holders may be on any
 * thread. */
#ifndef SYN_NODES_CACHE_CACHE_LARGE_H
#define SYN_NODES_CACHE_CACHE_LARGE_H

#include "nodes/cache_node/ops/cache_ops.h"

struct cache_large;
struct cache_sm;

/* Encodes the body of a CACHE_ENTRY_PART, which follows the header that cache_put_head() writes. The uploading node
 * identifies the value by `number`, and `bytes` are its contents from offset `at` on. Empty `bytes` cancel the upload
 * and drop its parts. */
void cache_put_part(struct buf *out, uint64_t number, uint64_t at, slice_t bytes);

/* Returns the value that `s` refers to, which the caller must release with cache_large_release(). Returns NULL if this
 * replica does not have the complete value. */
struct cache_large *cache_sm_hold_large(struct cache_sm *m, const struct cache_large_ref *s);

/* Returns the bytes from offset `from` to the end of the part that contains it. `from` must be within the value. The
 * bytes are valid while the value is held. */
slice_t cache_large_bytes(const struct cache_large *l, uint64_t from);

/* Returns true if the store has dropped the value, so that only its remaining holders keep it alive. */
bool cache_large_is_gone(const struct cache_large *l);

/* Returns the number of large values that no key refers to. They are dropped after a timeout. */
uint64_t cache_sm_idle_larges(const struct cache_sm *m);

/* Releases one hold on the value. Returns true if it was the last: the caller must then call cache_large_free(), which
 * can be slow. */
bool cache_large_release(struct cache_large *l);

/* Frees a struct cache_large, or the whole list that cache_sm_take_released_larges() returned. Accepts NULL. */
void cache_large_free(void *l);

/* Removes and returns the list of values that the store has finished with since the last call, or NULL if there are
 * none. The caller frees it with cache_large_free(), on any thread. */
struct cache_large *cache_sm_take_released_larges(struct cache_sm *m);

#endif
