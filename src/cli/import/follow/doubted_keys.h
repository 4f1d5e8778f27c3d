/* Remembers the keys of batches that have committed without a reply. The target may have refused a command in such a
 * batch, so the cut-over compares these keys with the source. Databases are those of the target. */
#ifndef SYN_CLI_IMPORT_FOLLOW_DOUBTED_KEYS_H
#define SYN_CLI_IMPORT_FOLLOW_DOUBTED_KEYS_H

#include "cli/import/import.h"

struct doubted_keys *doubted_keys_new(struct import *im);
void doubted_keys_free(struct doubted_keys *d);

/* Adds a key, unless the import does not select it. */
void doubted_keys_add(struct doubted_keys *d, uint32_t database, slice_t key);
/* Adds new_key, whose value depends on that of `key`, if `key` is in doubt. */
void doubted_keys_spread(struct doubted_keys *d, uint32_t from, slice_t key, uint32_t to, slice_t new_key);

/* Compares the keys, and corrects those that differ or else stops the import. The source must have no writers, and no
 * TTL may be held. */
void doubted_keys_settle(struct doubted_keys *d);

#endif
