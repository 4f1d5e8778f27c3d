/* What replicas and their leader do with BATCH, ATOMIC and CLEAR entries, apart from changing the store. An `op` is
 * such an entry without its leading service ID. */
#ifndef SYN_NODES_LEGACY_REPLAY_CACHE_WRITES_H
#define SYN_NODES_LEGACY_REPLAY_CACHE_WRITES_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/cache_entries.h"

/* --- Inspecting an entry (entry_keys.c) */

/* Appends a u32 count and the entry's keys. Returns false if the entry is malformed or of another kind. */
bool cache_write_keys(slice_t op, struct buf *keys);

/* Returns how the entry affects disk space. */
enum space_need legacy_write_space_needed(slice_t op);

/* --- Cached copies and replies (write_replies.c) */

/* On the leader, returns false if the entry must wait for the owners of its keys, or is malformed. */
bool legacy_write_admit(struct node *n, struct group_cache *q, slice_t op);

/* These notify the leader's home that the entry was proposed, applied, or skipped. */
void legacy_write_proposed(struct group_cache *q, node_id_t from, slice_t op);
void legacy_write_applied(struct node *n, struct group_cache *q, uint64_t index, slice_t op,
                          const struct cache_result *res);
void legacy_write_dropped(struct group_cache *q, slice_t op);

/* These implement home_io.release and home_io.written for the held reply of such an entry. */
void legacy_held_send(struct group_cache *q, struct cache_held *take_h);
void legacy_held_written(struct group_cache *q, const struct cache_held *h, struct home_written *w);

/* Returns the format of the entry's reply. */
struct reply_format legacy_reply_format(slice_t request);

/* Under PBFT, wakes this node's clients that wait for a lease to fill one of the entry's keys. */
void legacy_wake_fill_waiters(struct node *n, struct node_group *g, slice_t op);

/* --- The budget of scripts (script_entries.c) */

/* Returns true if op has a script, and the group's budget is spent. Depends only on the replicated state. */
bool script_budget_defers(const struct node_group *g, slice_t op);

/* Skips an entry with a script while the budget is spent. Returns false if the caller must apply the entry. */
bool legacy_skip_script(struct node *n, struct node_group *g, const struct applied_op *e);

#endif
