/* Applies commands to the target exactly once, whichever of its nodes fail.
 *
 * Commands wait in lanes. There is one for each database, or one for each Raft group of a sharded database. A lane is
 * sent as one transaction, which also advances a counter in the lane's position key. After a lost reply, that key tells
 * whether the transaction has committed. Every attempt watches the key, so an abandoned attempt that arrives late
 * cannot commit after another one has. */
#ifndef SYN_CLI_IMPORT_FOLLOW_WRITE_BATCH_H
#define SYN_CLI_IMPORT_FOLLOW_WRITE_BATCH_H

#include "cli/import/import.h"

/* Asks the target how it is sharded. The result is valid even if that stops the import. */
struct write_batch *write_batch_new(struct import *im);
void write_batch_free(struct write_batch *b);

/* Returns the connection to a database of the target. Callers may read through it. */
struct import_server *write_batch_server(struct write_batch *b, uint32_t database);
/* Returns the lane of a key. The commands of one lane are applied in order. If the reply to the next commit is
 * lost, the key is added to im->doubted. */
struct lane *write_batch_lane(struct write_batch *b, uint32_t database, slice_t key);

/* Queues a command. If the target refuses it, the import stops. */
void lane_add(struct lane *lane, const slice_t *argv, uint32_t argc);
/* Queues a command whose reply goes to `handler`. If the transaction fails as a whole, the import stops. If it commits
 * but its replies are lost, the handler receives UNCERTAIN. */
void lane_add_handled(struct lane *lane, import_handler handler, void *owner, const slice_t *argv, uint32_t argc);

/* Counts a queued command that may take long, so that a transaction stays far below the target's WORK_CEILING. */
void write_batch_count_slow_command(struct write_batch *b);
/* Returns true if the queued commands amount to `batches` batches of the preferred size. */
bool write_batch_is_full(const struct write_batch *b, uint32_t batches);
/* Applies the queued commands. If the import has stopped, it discards them and returns false. */
bool write_batch_commit(struct write_batch *b);
/* Returns false if a commit has ended without a known outcome. Nothing may be queued after that. */
bool write_batch_is_usable(const struct write_batch *b);

/* Deletes the staging keys that earlier imports have left in a database, and its selected keys if im->owns it. */
void write_batch_empty_database(struct write_batch *b, uint32_t database);
/* Stops the import if another one has taken over the database since it was emptied. */
void write_batch_check_claim(struct write_batch *b, uint32_t database);
/* Deletes the staging keys of a database, other than the batch's own position keys. */
void write_batch_delete_staging_keys(struct write_batch *b, uint32_t database);
/* Deletes the position keys, and stops the import if one has disappeared. Nothing may be queued after that. */
void write_batch_finish(struct write_batch *b);

#endif
