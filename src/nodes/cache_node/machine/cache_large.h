/* A value of more than LIMIT_VALUE_BYTES: parts that came one by one and never change again.
 *
 * Memory has it while a key's value is its stand-in, and for a while before and after. Who reads it holds it meanwhile,
 * whatever becomes of the key: so a value is read as it was, and nobody copies it. Holders may be on any thread. */
#ifndef SYN_NODES_CACHE_CACHE_LARGE_H
#define SYN_NODES_CACHE_CACHE_LARGE_H

#include "nodes/cache_node/ops/cache_ops.h"

struct cache_large;
struct cache_sm;

/* What SET will take: the bytes from `at` on of the value with that number, as the asker counts them; none: it comes no
 * further, and is dropped. Follows the head. */
void cache_put_part(struct buf *out, uint64_t number, uint64_t at, slice_t bytes);

/* Held for the caller; NULL: this memory does not have it, or not yet as a whole. */
struct cache_large *cache_sm_hold_large(struct cache_sm *m, const struct cache_large_ref *s);
slice_t cache_large_bytes(const struct cache_large *l, uint64_t from); /* from there on, up to the end of a part */
bool cache_large_is_gone(
    const struct cache_large *l); /* memory does not have it any more: it is there for its holders alone */
uint64_t cache_sm_idle_larges(const struct cache_sm *m); /* how many no key has: they go by themselves */
/* True: nobody has it any more, and the caller frees it, which takes a while. */
bool cache_large_release(struct cache_large *l);
void cache_large_free(void *l); /* with all that follow it in cache_sm_gone_larges */
/* Those that went since the last call; NULL: none did. The caller frees them, on any thread. */
struct cache_large *cache_sm_gone_larges(struct cache_sm *m);

#endif
