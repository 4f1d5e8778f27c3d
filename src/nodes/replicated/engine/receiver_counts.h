/* Gives PUBLISH and PUBSUB NUMSUB in scripts the same results on every replica (docs/internals/pubsub.md, "Counts for
 * scripts"). From FEATURE_EXACT_SUBSCRIBERS on, they come from the group's subscriber table. An update of that table is
 * an operation of the engine with a request ID of zeros, a u8 that is 1 if the view is first cleared, and the changes.
 *
 * In older cluster versions each unit carries counts, which are empty if the cluster has no subscribers. Otherwise they
 * are a u8, which is 1 if they cover all channels, and a list of struct subscriber_count. A partial list has no
 * patterns. There, a channel's first item includes the subscribers by pattern, and its last item, which may be the same
 * one, does not. */
#ifndef SYN_NODES_REPLICATED_ENGINE_RECEIVER_COUNTS_H
#define SYN_NODES_REPLICATED_ENGINE_RECEIVER_COUNTS_H

#include "nodes/replicated/engine/execution.h"

enum { RECEIVER_COUNTS_BYTES_MAX = 1024 };

/* Appends the payload of an update, including the ID of its service. */
void subscriber_update_put(struct buf *payload, bool clears, slice_t changes);

/* Returns true if an operation of the engine is an update, and not a batch. */
bool is_subscriber_update(uint32_t version, slice_t op);

/* Applies the execution's entry, which is an update, to the view of the node that has proposed it. */
void subscriber_update_apply(struct execution *x);

/* Returns the number of a channel's subscribers, with or without those by pattern. It is 1 for a channel that the
 * counts do not cover, because libraries take 0 to mean that they can stop publishing. It is 0 in a unit without
 * scripts. */
uint64_t receiver_counts_find(struct command_context *c, enum subscription_kind kind, slice_t channel, bool patterns);

#endif
