/* The subscriber counts that a unit carries, so that PUBLISH and PUBSUB NUMSUB in its scripts have the same results on
 * every replica (docs/internals/pubsub.md, "Counting subscribers").
 *
 * They are empty if the cluster has no subscribers. Otherwise they are a u8, which is 1 if they cover all channels, and
 * a list of struct subscriber_count. A partial list has no patterns. There, a channel's first item includes the
 * subscribers by pattern, and its last item, which may be the same one, does not. */
#ifndef SYN_NODES_REPLICATED_ENGINE_RECEIVER_COUNTS_H
#define SYN_NODES_REPLICATED_ENGINE_RECEIVER_COUNTS_H

#include "nodes/replicated/engine/execution.h"

enum { RECEIVER_COUNTS_BYTES_MAX = 1024 };

/* On a replica, returns the number of a channel's subscribers, with or without those by pattern. It is 1 for a channel
 * that the counts do not cover, because libraries take 0 to mean that they can stop publishing. */
uint64_t receiver_counts_find(struct command_context *c, enum subscription_kind kind, slice_t channel, bool patterns);

#endif
