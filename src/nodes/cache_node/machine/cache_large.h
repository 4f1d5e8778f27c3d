/* A large value is one longer than LIMIT_VALUE_BYTES. It is stored in parts, and its
 * key holds only a reference to it (struct cache_large_ref).
 *
 * The store keeps the value while it is uploaded and while a key refers to it. A reader holds a counted
 * reference, so it sees the same bytes, without copying them, whatever happens to the key. Holders may be on any
 * thread. */
#ifndef SYN_NODES_CACHE_CACHE_LARGE_H
#define SYN_NODES_CACHE_CACHE_LARGE_H

#include "nodes/replicated/string_ops/cache_ops.h"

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

/* Returns true if the store and the node have dropped the value, so that only its readers keep it alive. */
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

/* --- Replaced values (replaced_values.h) */

/* From cluster version 9 on, the store gives up a value at the end of the entry that removed its last key. This returns
 * such a value, or NULL if there is none left. The caller takes over the store's hold. */
struct cache_large *cache_sm_take_replaced(struct cache_sm *m);

/* Holds and returns the value if it is the one that `s` refers to. Otherwise it returns NULL. */
struct cache_large *cache_large_hold_if(struct cache_large *l, const struct cache_large_ref *s);

/* Returns true if the value has more than one hold. */
bool cache_large_has_readers(const struct cache_large *l);

/* Like cache_large_release(), for the hold that cache_sm_take_replaced() returned. The value is gone afterwards. */
bool cache_large_abandon(struct cache_large *l);

/* Records that a reference to the value has left this replica. The mark is not part of the replicated state. */
void cache_large_mark_read(struct cache_large *l);
bool cache_large_was_read(const struct cache_large *l);

/* --- Values that commands create (cache_sm_large_edit.c) */

/* These bits of cache_large_ref.number mark a value that was not uploaded, and one that is changed in place. */
#define CACHE_LARGE_CREATED (UINT64_C(1) << 47)
#define CACHE_LARGE_EDITABLE (UINT64_C(1) << 46)
/* The number of an upload has the database of its key in four bits from this one on. */
enum { CACHE_LARGE_DATABASE_SHIFT = 42 };
/* From FEATURE_OVERDRAFT on, this bit of that number says that the client's user has the access rule `worker`. */
#define CACHE_LARGE_OF_WORKER (UINT64_C(1) << 41)

/* Returns true if a read replies with a placeholder for the value. The next edit would invalidate the placeholder of an
 * editable value, so such a value is copied into the reply, unless it is very long. */
static inline bool cache_large_is_streamed(const struct cache_large_ref *ref)
{
    return !(ref->number & CACHE_LARGE_EDITABLE) || ref->bytes > LIMIT_ELEMENT_BYTES;
}

/* Returns true if the store has all parts of the value that a reference names. */
bool cache_sm_has_large(const struct cache_sm *m, slice_t value);

/* Returns the value that a key's reference names, or NULL. It is borrowed until the key is written. */
const struct cache_large *cache_sm_find_large(const struct cache_sm *m, slice_t value);
struct cache_large *cache_sm_editable_large(struct cache_sm *m, slice_t value);

struct cache_large_ref cache_large_ref_of(const struct cache_large *l);

/* Returns true if several keys refer to the value. */
bool cache_large_is_shared(const struct cache_large *l);

/* Creates an empty value, which the command must fill and store in a key. The memory limit is not checked. */
struct cache_large *cache_sm_create_large(struct cache_sm *m, uint32_t group, bool editable);

/* Appends `len` bytes to a value that the command has created, or zeros if `bytes` is NULL. */
void cache_sm_extend_large(struct cache_sm *m, struct cache_large *l, const uint8_t *bytes, uint64_t len);

/* Gives an empty value the contents of another, whose only key must be written next. This takes constant time unless a
 * snapshot or a reader holds `from`. */
void cache_sm_move_large(struct cache_sm *m, struct cache_large *to, struct cache_large *from);

/* Overwrites existing bytes of a value that the command has created. */
void cache_large_write(struct cache_large *l, uint64_t at, slice_t bytes);

/* Must be called at the end of a unit that has created values. From then on, replies may refer to them. */
void cache_sm_publish_larges(struct cache_sm *m);

#endif
