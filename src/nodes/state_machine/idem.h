/* Idempotency ids, which clients give their requests so that a retry takes effect only once: the IDEM option of lock
 * commands, and the ID option of messages.
 *
 * An id belongs to the user who sent it. An operation that was encoded before the cluster had FEATURE_SCOPED_IDS names
 * no user. Its id matches the same id of any user, so that a retry is recognised if either it or the original request
 * was encoded before the upgrade. */
#ifndef SYN_NODES_STATE_MACHINE_IDEM_H
#define SYN_NODES_STATE_MACHINE_IDEM_H

#include "utils/buf.h"
#include "utils/map.h"

/* Who sent an id, and for which request. */
struct idem_scope {
    uint64_t user;    /* from idem_user(); 0 if the operation names no user */
    uint64_t request; /* a hash of what was requested; ignored if `user` is 0 */
};

/* An id with its scope, as it is stored and looked up. */
struct idem_key {
    slice_t id; /* empty if the request has no id */
    struct idem_scope scope;
    uint8_t database; /* whose share of the table the id takes; it plays no part in matching */
};

/* The key of a request that has no id. */
#define IDEM_NONE ((struct idem_key){0})
enum { IDEM_SCOPE_BYTES = 16 };

/* Returns the number that stands for a user name in entries and snapshots. It is never 0. */
uint64_t idem_user(slice_t name);

/* Returns true if an id that is stored with the scope `stored` was used for a different request than `wanted`. */
bool idem_is_reused(struct idem_scope stored, struct idem_scope wanted);

/* Finds the item of the map `m` that has the id and the user of `wanted`, or returns NULL. key_of returns an item's
 * key. The items must have been inserted under hash_bytes(hash_key, id). If `wanted` names no user, several items may
 * match; the one with the lowest user number is chosen, so that all replicas agree. */
struct map_node *idem_find(struct map *m, uint64_t hash_key, struct idem_key wanted,
                           struct idem_key (*key_of)(const struct map_node *n));

/* Appends IDEM_SCOPE_BYTES to a snapshot record, or nothing if the scope names no user. */
void idem_scope_put(struct buf *out, struct idem_scope scope);

/* Reads the IDEM_SCOPE_BYTES that idem_scope_put wrote. The reader fails if they name no user. */
struct idem_scope idem_scope_get(struct reader *r);

/* Mixes the scope into the state hash `h`. A scope without a user leaves it unchanged. */
uint64_t idem_scope_hash(uint64_t h, struct idem_scope scope);

#endif
