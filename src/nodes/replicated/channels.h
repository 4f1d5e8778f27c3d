/* The parts of pub/sub that log entries depend on: the reserved channels, and the format of subscriber counts. */
#ifndef SYN_NODES_REPLICATED_CHANNELS_H
#define SYN_NODES_REPLICATED_CHANNELS_H

#include "utils/buf.h"

/* What SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE subscribe to. The numbers are sent to peers. */
enum subscription_kind { SUBSCRIPTION_CHANNEL, SUBSCRIPTION_PATTERN, SUBSCRIPTION_SHARD, SUBSCRIPTION_KINDS };

/* The channel on which a RESP2 connection receives the invalidations of CLIENT TRACKING ... REDIRECT. */
#define TRACK_CHANNEL "__redis__:invalidate"

/* Returns true for a channel on which only the node itself publishes: TRACK_CHANNEL and those of Redis Sentinel. */
bool channel_is_reserved(enum subscription_kind kind, slice_t name);

/* Returns true if `name` is a channel of Redis Sentinel, or with `pattern`, if it matches one. */
bool sentinel_event(slice_t name, bool pattern);

/* The number of subscribers of one channel or pattern. Peers and log entries get lists of these. */
struct subscriber_count {
    enum subscription_kind kind;
    uint32_t count;
    uint64_t id;     /* a hash of the kind and the name, which is the same on every node */
    slice_t pattern; /* empty for a channel, except in a gateway's reports */
};

struct subscriber_count subscriber_count_of(enum subscription_kind kind, slice_t name, uint32_t count);
void subscriber_count_put(struct buf *out, struct subscriber_count s);

/* Reads the next item of a list. Returns false after the last one, and also clears r->ok if the item is malformed. */
bool subscriber_count_next(struct reader *r, struct subscriber_count *s);

#endif
