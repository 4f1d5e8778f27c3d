/* Passwords of users: never kept, only a hash of each. Pure.
 *
 * A hash is Argon2id with a salt, in the form of the PHC string format ($argon2id$v=19$m=...), or SHA-256 as 64
 * hexadecimal digits, which is what Redis' ACL files have. Argon2id takes some 20 ms and 19 MiB: whoever makes or
 * checks one does it on a thread of its own (EF_WORK). */
#ifndef SYN_NODES_ACCESS_PASSWORD_H
#define SYN_NODES_ACCESS_PASSWORD_H

#include "utils/buf.h"

enum { PASSWORD_SALT_BYTES = 16, PASSWORD_HASH_BYTES_MAX = 128 };

bool password_hash_is_valid(slice_t hash);
/* Is it one that takes long? */
bool password_hash_is_slow(slice_t hash);
void password_hash(slice_t password, const uint8_t salt[PASSWORD_SALT_BYTES], struct buf *out);
bool password_matches(slice_t password, slice_t hash);
/* What a check of a wrong password costs, where there is none: nobody learns by the time which users there are. */
void password_dummy_check(slice_t password);

#endif
