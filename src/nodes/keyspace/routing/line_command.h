/* Runs commands on this node's cached copies of keys, which are called lines (docs/internals/engine.md, "Cached
 * copies").
 *
 * The cacher (cache_node/coherence/cacher.h) keeps a command as an opaque operation until its line is ready. It then
 * has the command executed on the line, or, for a write under CACHE_WRITE_POLICY=through, sent to the leader. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_LINE_COMMAND_H
#define SYN_NODES_KEYSPACE_ROUTING_LINE_COMMAND_H

#include "nodes/cache_node/command_writes.h"
#include "nodes/replicated/string_ops/cache_ops.h"
#include "nodes/replicated/engine/unit.h"

struct command;
struct node;

/* Encodes a command, given as a STEP_COMMAND, as an operation for the cacher. The result never leaves the node. */
void line_command_encode(struct buf *op, const struct command *cmd, slice_t step);

/* Implements cacher_io.run_command. `node` is the struct node. */
void line_command_run(void *node, uint32_t group, slice_t op, const struct cache_item *line, struct cache_clock clock,
                      struct cache_change *change, struct buf *reply);

/* Queues a write that the cacher has passed on. The line waits until line_write_done() or line_write_failed(). */
void line_command_write(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie);

/* Returns false if `reply` is the command's real reply. Otherwise it is the operation of a command that cannot run on
 * its line, for example because the key is not a string, and this function has queued it for the leader. */
bool line_command_redirect(struct node *n, uint64_t cookie, slice_t reply);

/* Tells the clients that use CLIENT TRACKING BCAST about a UNIT_LINE. `cookie` names its sender, or is 0. */
void line_write_notify(struct node *n, const struct unit *unit, uint64_t cookie);

/* Updates the line of a UNIT_LINE after its result has arrived, or after its request has failed. */
void line_write_done(struct node *n, uint32_t group, const struct unit *unit, const struct unit_result *result,
                     const struct line_grant *grant);
void line_write_failed(struct node *n, uint32_t group, const struct unit *unit, bool uncertain);

#endif
