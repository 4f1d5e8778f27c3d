/* Direct access to a group's key-value store, for the command engine (replicated/engine/key_access.c). All times are
 * log time.
 */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_STORE_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_STORE_H

#include "nodes/cache_node/machine/cache_sm.h"

/* Where a key was found. It saves the second lookup when the key is written before any other. */
struct store_position {
    struct cell *cell;
    uint64_t puts;
};

/* Enclose the writes of one log entry. Reads need neither. */
void cache_sm_begin(struct cache_sm *m, uint64_t index, uint64_t now_ms);
void cache_sm_end(struct cache_sm *m);

/* Reads a key of any type. The item is borrowed until the key is written. */
void cache_sm_read(const struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item,
                   struct store_position *position);

/* Returns true if the key exists at the log time `from_ms`, and it or one of its fields has expired by `to_ms`. */
bool cache_sm_expires_between(const struct cache_sm *m, slice_t key, uint64_t from_ms, uint64_t to_ms);

/* Like cache_sm_read(), for a key that was read before. It saves the lookup if `position` is still valid. */
void cache_sm_read_again(const struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item,
                         const struct store_position *position);

/* Starts loading the memory of at most STORE_PREFETCH_KEYS keys that are about to be read. It changes nothing. */
void cache_sm_prefetch(const struct cache_sm *m, const slice_t *keys, uint32_t n);
enum { STORE_PREFETCH_KEYS = 16 };

/* Returns the version (see cache_sm_get) of a key that has just been read. For an absent key this costs a lookup. */
uint64_t cache_sm_version(const struct cache_sm *m, slice_t key, const struct store_position *position);

enum store_flags {
    STORE_UNBOUNDED = 1, /* The memory limit does not apply. */
    STORE_SLACK = 2,     /* The write may exceed the memory limit by up to STORE_SLACK_BYTES. */
    STORE_MOVED = 4,     /* The key's handle now belongs to another key, and is not released. */
    STORE_FILLED = 8,    /* The value was written under a lease to fill the key. */
    STORE_SHARED = 16,   /* The value is a whole detached string of this key, or of one that is deleted next. */
};
enum { STORE_SLACK_BYTES = 16 * 1024 * 1024 };

/* STORE_CREATED means that the key was absent or had another type. Nothing is written after the last two results. */
enum store_result { STORE_CHANGED, STORE_CREATED, STORE_NO_MEMORY, STORE_PARTS_MISSING };

/* Writes or deletes a key, whose version becomes the entry's index. `position` may be NULL. */
enum store_result cache_sm_write(struct cache_sm *m, slice_t key, const struct cache_item *item,
                                 const struct store_position *position, unsigned flags);

/* From FEATURE_DETACHED_STRINGS on, a longer string is detached when it is written (string_block.h). */
enum { STORE_ATTACHED_BYTES_MAX = 1024 };

/* Returns true if a key that has just been read, and exists, is a detached string. All replicas agree on this. */
bool cache_sm_is_detached(const struct store_position *position);

/* Writes `bytes` at `offset` of a detached string, after padding it with zeros up to their end, and returns the string.
 * The current entry must have written the key, and `position` must be newer than any write. The memory limit is not
 * checked. */
slice_t cache_sm_edit(struct cache_sm *m, const struct store_position *position, uint64_t offset, slice_t bytes);

/* Record and return when a detached string was last edited, on this node's clock, or 0. This is not replicated. */
void cache_sm_note_edit(const struct store_position *position, uint64_t node_ms);
uint64_t cache_sm_edited_ms(const struct cache_sm *m, slice_t key);

/* Deletes all keys of all databases, with their guards and leases, in constant time. */
void cache_sm_clear(struct cache_sm *m);

/* Deletes all keys of one database, but not their guards or leases, and keeps no last values of them. The time depends
 * only on cache_sm_linked_keys(). It needs FEATURE_DATABASE_TABLES. */
void cache_sm_clear_database(struct cache_sm *m, uint32_t database);

/* Counts the keys of a database that have a guard, or refer to a stream, a large collection or a large value. */
uint64_t cache_sm_linked_keys(const struct cache_sm *m, uint32_t database);

/* Returns true if a database other than 0 has a key, a guard or a floor. */
bool cache_sm_uses_other_databases(const struct cache_sm *m);

/* Removes and returns the keys that either clearing has deleted and that no snapshot reads any more, or NULL if there
 * are none. The caller frees them with cache_cleared_free(), on any thread. */
struct cleared *cache_sm_take_cleared(struct cache_sm *m);
void cache_cleared_free(void *all);

/* One page of a scan. The caller sets the first five fields. */
struct store_scan {
    uint64_t cursor;   /* 0 to begin; it becomes the cursor of the next page, or 0 after the last one */
    uint32_t count;    /* about how many keys of the database the page covers */
    uint32_t database; /* DATABASES means all of them */
    uint8_t types;     /* a bit for each cache_item.type that is listed */
    struct buf *keys;  /* receives the keys, each with a length prefix */
    uint32_t found;    /* the number of those keys */
    uint64_t steps;    /* the work that was done, as a number of cells and slots */
};

/* Lists a page of keys. As with Redis' SCAN, a key that exists from the first page to the last is listed, and a page
 * may be empty. All results depend only on the replicated state, and not on the size of this replica's hash table. */
void cache_sm_scan(const struct cache_sm *m, uint64_t now_ms, struct store_scan *scan);

/* Returns true if this many more bytes of a database fit within its limits. `flags` is STORE_SLACK or 0. */
bool cache_sm_has_room(struct cache_sm *m, uint32_t database, uint64_t bytes, unsigned flags);

/* Returns a database's part of cache_sm_usage().bytes, in O(1). A large value counts once for each of its keys. */
uint64_t cache_sm_database_bytes(const struct cache_sm *m, uint32_t database);

/* Returns the bytes by which writing this item would grow its key. `position` may be NULL. */
uint64_t cache_sm_growth(const struct cache_sm *m, slice_t key, const struct cache_item *item,
                         const struct store_position *position);

/* Returns true if the leader will raise the memory limit, or evict keys, when the limit is reached (memory_policy.h).
 */
bool cache_sm_bound_is_provisional(const struct cache_sm *m);

/* Returns true if `bytes` more, which do not fit now, are expected to fit soon: the memory limit is provisional, or
 * expired data takes their place. */
bool cache_sm_room_is_coming(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Returns true if a watched key has changed since log index `index`. `was` holds the CACHE_WAS_* bits of that time. */
bool cache_sm_changed_since(const struct cache_sm *m, slice_t key, uint64_t now_ms, uint64_t index, uint8_t was);

/* Returns true if the key has seen a fencing token of `resource` that is newer than `token`. */
bool cache_sm_is_fenced(const struct cache_sm *m, slice_t key, slice_t resource, uint64_t token);

/* Lowers the floor of `resource` in the database of `key` to `token`. Returns false if it was not higher. */
bool cache_sm_lower_floor(struct cache_sm *m, slice_t key, slice_t resource, uint64_t token);

/* Returns true if `token` is the newest lease to fill the key. */
bool cache_sm_holds_fill(const struct cache_sm *m, slice_t key, uint64_t token);

/* Returns true if `token` is a lease to fill the key, and the key has not been written since it began. Otherwise it
 * appends an error. Before FEATURE_SLOW_FILLS, only the key's newest lease counts. */
bool cache_sm_may_fill(const struct cache_sm *m, slice_t key, uint64_t token, struct buf *out);

/* Ends all leases to fill a key. */
void cache_sm_end_fill(struct cache_sm *m, slice_t key);

/* Ends the newest lease to fill a key, so that the next client gets one at once. Earlier leases stay valid. */
void cache_sm_abandon_fill(struct cache_sm *m, slice_t key);

/* Ends the fill leases of all keys of a database, from FEATURE_SLOW_FILLS on. Returns how many leases it examined. */
uint32_t cache_sm_end_fills_of(struct cache_sm *m, uint32_t database);

/* Frees the uploaded parts of a large value that no key has taken. */
void cache_sm_discard_large(struct cache_sm *m, slice_t reference);

/* Returns a random number that all replicas of the group share, and that clients do not know. */
uint64_t cache_sm_secret(const struct cache_sm *m);

/* Counts work against the group's budget for scripts (cache_sm_scripts_must_wait). */
void cache_sm_charge_scripts(struct cache_sm *m, uint64_t work);

#endif
