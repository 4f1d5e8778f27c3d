/* Keeps keys from expiring in the target while it follows the source.
 *
 * A replica must not expire a key by itself, because a command that renews or modifies the key may still be on its way.
 * The source sends DEL when the key does expire. A TTL that is about to end is therefore held, which means that it is
 * extended by many years, and the cut-over restores it. Longer TTLs keep their true values, so that the cut-over does
 * not have to rewrite every key.
 *
 * The TTLs of hash fields are always held, and all by the same amount. Some servers replicate HPEXPIREAT with its
 * condition, so only the target knows which of the fields it has changed.
 *
 * Deadlines are on the clock of now_ms(), and databases are those of the target. */
#ifndef SYN_CLI_IMPORT_FOLLOW_HELD_TTLS_H
#define SYN_CLI_IMPORT_FOLLOW_HELD_TTLS_H

#include "cli/import/import.h"

/* The result writes through im->batch. */
struct held_ttls *held_ttls_new(struct import *im);
void held_ttls_free(struct held_ttls *h);

/* These record the deadline of a key, or of a field in it. They return the TTL in milliseconds, which the caller must
 * queue before the next held_ttls_commit(). */
uint64_t held_ttls_set(struct held_ttls *h, uint32_t database, slice_t key, uint64_t deadline_ms);
uint64_t held_ttls_set_field(struct held_ttls *h, uint32_t database, slice_t key, uint64_t deadline_ms);
/* Records that a key was copied with its TTLs. The command that does so must have been queued or applied. */
void held_ttls_copy(struct held_ttls *h, uint32_t from, slice_t key, uint32_t to, slice_t new_key);

/* These drop the record of a deleted or replaced key, or those of a database. They only save memory and work: a record
 * has no effect on a key that has lost its TTL. */
void held_ttls_forget(struct held_ttls *h, uint32_t database, slice_t key);
void held_ttls_forget_database(struct held_ttls *h, uint32_t database);

/* Returns true if expiry would explain that the source deletes this key, or with `field` one of its fields. */
bool held_ttls_may_expire(struct held_ttls *h, uint32_t database, slice_t key, bool field);

/* Holds the TTLs that have come close to their end, and commits the batch. It must be called regularly, and stops the
 * import if it comes too late for a key. Returns false if the import has stopped. */
bool held_ttls_commit(struct held_ttls *h);
/* Restores all held TTLs. No TTL is held after that. */
void held_ttls_release(struct held_ttls *h);

#endif
