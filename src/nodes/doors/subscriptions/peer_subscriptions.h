/* This node's copy of how many subscribers its peers have (docs/internals/pubsub.md, "Counting subscribers"). */
#ifndef SYN_NODES_DOORS_SUBSCRIPTIONS_PEER_SUBSCRIPTIONS_H
#define SYN_NODES_DOORS_SUBSCRIPTIONS_PEER_SUBSCRIPTIONS_H

#include "nodes/doors/door.h"
#include "utils/name_index.h"

/* Works like subscriber_count_of() for a report. A gateway's also names channels, so that members can list them. */
struct subscriber_count subscriber_report_of(const struct node *n, enum subscription_kind kind, slice_t name,
                                             uint32_t count);

/* Limits a count that a peer has sent, so that the sum over all nodes fits the signed 32 bits of many clients. */
static inline uint32_t peer_count_limited(uint64_t count)
{
    return count < 1u << 24 ? (uint32_t)count : 1u << 24;
}

/* Indexes a pattern by the text before its first wildcard, so that other channels are not matched against it. */
struct pattern_entry {
    struct name_entry by_prefix;
    const void *owner; /* a struct channel or a struct reported_count */
};

/* Adds a pattern to an index. Its bytes must stay valid until the entry is passed to pattern_entry_free(). */
struct pattern_entry *pattern_entry_new(const struct node *n, struct name_index *x, slice_t pattern, const void *owner);
void pattern_entry_free(struct name_index *x, struct pattern_entry *take_e);

/* What one peer has reported. */
struct peer_subscriptions {
    link_id_t link; /* The reports hold only while this is the peer's link. It is 0 if there are none. */
    struct map by_id;
    struct list channels, patterns;
    struct name_index patterns_by_prefix;
    uint64_t bytes, pattern_work;
    bool overflowed;     /* Some reports were dropped, because they exceeded the bounds. */
    bool lacks_channels; /* Not only patterns were dropped. */
    uint64_t overflowed_ms;
};

/* The reports of all gateways, which share their bounds. */
struct gateway_reports {
    struct list all; /* each struct reported_count, oldest first */
    uint64_t last_number, bytes, pattern_work;
};

/* One channel or pattern of a peer or gateway. */
struct reported_count {
    struct map_node by_id;
    struct list link;
    struct list of_gateways; /* in gateway_reports.all, or in no list */
    uint64_t number;         /* ascends in that list */
    node_id_t from;
    struct subscriber_count value;
    struct pattern_entry *indexed; /* owned; NULL for a channel */
    uint8_t pattern[];
};

/* Applies a list of counts from a peer or gateway. Returns false if it is malformed. */
bool peer_subscriptions_receive(struct node *n, const struct node_peer *from, struct reader *r);

/* Frees the reports of the peers whose links have ended. */
void peer_subscriptions_expire(struct node *n);
void peer_subscriptions_clear(const struct node *n, struct peer_subscriptions *p);

/* Returns a channel's subscribers at the linked peers, with or without those by pattern. A peer whose reports have
 * overflowed counts as having at least one. */
uint64_t peer_subscriptions_count(const struct node *n, enum subscription_kind kind, slice_t channel, bool patterns);

/* Returns the share of the peer at an index of node.peers. */
uint32_t peer_subscriptions_count_at(const struct node *n, uint32_t peer, enum subscription_kind kind, slice_t channel,
                                     bool patterns);

/* Returns 0 if no report of a peer or gateway was dropped, and otherwise these bits. */
enum { GAP_IN_REPORTS = 1, GAP_IN_CHANNELS = 2 };
uint8_t peer_subscriptions_gaps(const struct node *n);

/* Appends the counts that peers and gateways have reported, including those that peer_subscriptions_expire() has yet to
 * free. Returns false if `out` grew beyond max_bytes. */
bool peer_subscriptions_put_counts(const struct node *n, size_t max_bytes, struct buf *out);

/* Returns how many subscribers of a gateway would receive a message, or at least 1 if its reports have overflowed. */
uint32_t gateway_subscriptions_count(const struct node *n, const struct gateway *w, enum subscription_kind kind,
                                     slice_t channel);

/* Returns the subscribers of a channel at all linked gateways other than `except`. */
uint32_t gateway_subscriptions_sum(const struct node *n, node_id_t except, enum subscription_kind kind, slice_t channel,
                                   bool patterns);

/* Frees the reports of a gateway. */
void gateway_subscriptions_free(struct node *n, struct gateway *w);

#endif
