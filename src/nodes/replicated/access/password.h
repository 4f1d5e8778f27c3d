/* Password hashing. Only the hashes of passwords are stored.
 *
 * A hash is either salted Argon2id in the PHC string format ($argon2id$v=19$m=...), or SHA-256 as 64 hexadecimal
 * digits, which Redis' ACL files use. Argon2id takes about 20 ms and 19 MiB, so it must run on a worker thread
 * (EF_WORK). */
#ifndef SYN_NODES_REPLICATED_ACCESS_PASSWORD_H
#define SYN_NODES_REPLICATED_ACCESS_PASSWORD_H

#include "utils/buf.h"

enum { PASSWORD_SALT_BYTES = 16, PASSWORD_HASH_BYTES_MAX = 128 };

/* Returns true if `hash` is well formed in one of the two formats. */
bool password_hash_is_valid(slice_t hash);
/* Returns true if `hash` is an Argon2id hash, which is too slow to check on the event loop. */
bool password_hash_is_slow(slice_t hash);
/* Appends the Argon2id hash of a password to `out`. */
void password_hash(slice_t password, const uint8_t salt[PASSWORD_SALT_BYTES], struct buf *out);
/* Returns true if the password matches `hash`, which may have either format. */
bool password_matches(slice_t password, slice_t hash);
/* Takes as long as checking a password, and has no other effect. Call it for unknown users, so that response times do
 * not reveal which users exist. */
void password_dummy_check(slice_t password);

#endif
