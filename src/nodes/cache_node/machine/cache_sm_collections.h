/* The collections in a group's store (docs/internals/collections.md).
 *
 * The value of such a key is either the packed form of its collection, or a handle: a zero byte and the u64 ID of a
 * large collection. The store frees a large collection when its handle leaves the key. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_COLLECTIONS_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_COLLECTIONS_H

#include "collections/container.h"

struct cache_sm;
struct released_collections;

/* The cache_item.type of a list. The other kinds follow in their order. */
enum { CACHE_TYPE_LIST = 2, COLLECTION_HANDLE_BYTES = 9 };

/* Returns the bytes that a large collection counts against the memory limit, or 0 if the value is a packed one. */
uint64_t cache_sm_collection_bytes(const struct cache_sm *m, slice_t value);

/* Takes over a large collection, and writes its new handle, which the caller must store in a key in the same entry. */
void cache_sm_add_collection(struct cache_sm *m, struct indexed *take, uint8_t handle[COLLECTION_HANDLE_BYTES]);

/* Returns how far key time, in which the expiry times of fields are stored, is ahead of log time. */
uint64_t cache_sm_downtime(const struct cache_sm *m);

/* Removes and returns what the store has finished with since the last call, or NULL. The caller passes it to
 * cache_collections_free(), which can be slow, on any thread. */
struct released_collections *cache_sm_take_released_collections(struct cache_sm *m);
void cache_collections_free(void *released);

/* Opens the collection that is the value of a key, or an empty one if `value` is empty. The container borrows its data.
 */
void cache_sm_open_collection(const struct cache_sm *m, enum collection_kind kind, slice_t value,
                              struct container *box);

/* Allows such a collection to be changed in place, provided that its key is written in the same entry. */
void cache_sm_will_change_collection(struct cache_sm *m, slice_t value);

#endif
