/* Routes commands in a cluster whose streams are in the queue's groups, apart from all other keys
 * (docs/internals/engine.md, "Node types"). A name then has a key group and a stream group. Most commands belong to one
 * of them. This router handles those that do not say which they mean: the generic commands (TRAIT_ANY_TYPE), and WATCH.
 */
#ifndef SYN_NODES_KEYSPACE_ROUTING_SPLIT_KEYS_H
#define SYN_NODES_KEYSPACE_ROUTING_SPLIT_KEYS_H

#include "nodes/keyspace/routing/route_command.h"

/* --- Commands that are sent alone (split_keys.c) */

/* Takes over a generic command, whose keys must be valid, or makes a command that may use a stream wait for such
 * commands. Returns false if the caller should route the command as usual. */
bool split_keys_intercept(struct call *c, const struct engine_call *e);

/* Must precede any command that may use a stream. Returns true if no generic command of the connection may still go to
 * a stream group. Otherwise it sets c->again. */
bool split_keys_are_done(struct call *c);

/* Runs a DEL or UNLINK of several valid keys that have the same key group, under write-through (split_delete.c). */
void split_delete(struct call *c, uint32_t key_group);

/* --- Transactions (split_transaction.c) */

/* Records the names of a command in the transaction. Returns true if they do not determine its group yet. */
bool split_transaction_add(struct transaction *t, const struct engine_call *e);

/* Records a WATCH condition that has one of the bits of WATCH_UNPLACED. */
void split_transaction_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was);

/* Decides for each recorded name whether it means a stream, once all commands are known, and requires its group.
 * Returns true if the transaction needs split_transaction_submit(). */
bool split_transaction_place(struct transaction *t);

/* Checks what the transaction assumes about other groups, and then queues or finishes the transaction. */
void split_transaction_submit(struct transaction *t);

#endif
