/* The subscriptions of this node's connections, and the delivery of messages to them. */
#ifndef SYN_NODES_DOORS_SUBSCRIPTIONS_SUBSCRIPTIONS_H
#define SYN_NODES_DOORS_SUBSCRIPTIONS_SUBSCRIPTIONS_H

#include "nodes/doors/subscriptions/peer_subscriptions.h"

/* A published message. The feed (keyspace/pubsub/feed.h) brings them from the log. */
struct message {
    enum subscription_kind kind; /* SUBSCRIPTION_CHANNEL or SUBSCRIPTION_SHARD */
    slice_t channel, payload;
    /* A long message is recorded in fragments, each with a position of its own. This is set in all but the last. */
    bool continues;
};

struct subscriptions {
    struct map channels[SUBSCRIPTION_KINDS];       /* the channels or patterns that have subscribers, by name */
    struct list channel_lists[SUBSCRIPTION_KINDS]; /* the channels or patterns in the order of their creation */
    struct name_index patterns_by_prefix;          /* the patterns, by the text before their first wildcard */
    struct map by_pair;                            /* all subscriptions, by connection and channel */
    struct list subscribers;                       /* the connections that have a struct subscriber */
    struct list waiting;                           /* those among them that wait for the feed */
    uint64_t n_fed;                                /* the number of subscriptions that depend on the feed */
    uint64_t pattern_work; /* the most work that matching one channel against all patterns can take */
    uint64_t channels_created;
    struct buf encoded;  /* the message that is being delivered */
    struct list holding; /* the subscribers whose messages wait for a reply (subscriptions_note_publisher) */
    struct buf changes;  /* a struct subscriber_count for each change that the peers have not been sent */
    /* The latest changes of the whole cluster's counts, as a list of struct subscriber_count with signed counts, and
     * the offset of its first byte among all that were ever recorded. */
    struct buf journal;
    uint64_t journal_start;
    struct peer_subscriptions of_peer[NODE_PEERS_MAX]; /* by index in node.peers */
    struct gateway_reports of_gateways;
};

/* Create and free doors.subscriptions. The connections must have been freed before it is. */
struct subscriptions *subscriptions_new(void);
void subscriptions_free(struct node *n);

/* Ends all subscriptions of a connection without notifying it. */
void subscriptions_end(struct node *n, struct conn *c);

/* Returns true if the connection has subscribed to this channel by name. */
bool subscriptions_include(struct node *n, const struct conn *c, slice_t channel);

/* Returns false if the connection's user may not use one of its channels or patterns. */
bool subscriptions_are_allowed(const struct conn *c);

/* Returns how many bytes of unread messages close the connection. */
uint64_t subscriptions_output_limit(const struct conn *c);

/* Sends a message to this node's subscribers only, without the log. It goes to those whose conn.direct equals
 * `direct`, because the messages of a sentinel contain addresses. */
void subscriptions_publish_here(struct node *n, const char *channel, const char *payload, bool direct);

/* Append this node's lines to the sections "clients" and "stats" of INFO. */
void subscriptions_info_clients(const struct node *n, struct buf *out);
void subscriptions_info_stats(const struct node *n, struct buf *out);

/* Returns the most work that matching a channel of LIMIT_PATTERN_POSITIONS bytes against the pattern can take. */
uint64_t subscriptions_pattern_work(slice_t pattern);

/* Returns true if the node can add these patterns and still match a message against all patterns in bounded time. */
bool subscriptions_have_room_for_patterns(const struct node *n, const slice_t *patterns, uint32_t count);

/* Each of these does nothing if the connection already is, or is not, subscribed. */
void subscriptions_add(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name);
void subscriptions_remove(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name);

/* Adds a pending subscription, which is counted, but which the client has not been told of. subscriptions_add()
 * confirms it. The messages that arrive while its command waits for the feed follow that confirmation. Returns the
 * value of channels_created from which on the node has had the name. */
uint64_t subscriptions_add_pending(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name);

bool subscriptions_are_pending(const struct conn *c);

/* Removes the connection's pending subscriptions, because their command was refused. If messages have been kept for
 * them, it closes the connection, since those are mixed with the messages of its other subscriptions. */
void subscriptions_drop_pending(struct node *n, struct conn *c);

/* Returns the name of the connection's oldest subscription of a kind, of which it must have one. The name is valid
 * until that subscription is removed. */
slice_t subscriptions_oldest(const struct conn *c, enum subscription_kind kind);

/* Returns what subscriptions to these names count towards CLIENT_MEMORY. Each pays for its channel in full. */
uint64_t subscriptions_bytes(const slice_t *names, uint32_t count);

/* Pauses the call until the feed is ready or a while has passed, and then runs it again. Returns false instead if the
 * connection has waited for `timeout_ms` since subscriptions_add() was last called for it. */
bool subscriptions_wait(struct call *c, uint64_t timeout_ms);

/* Resumes all calls that subscriptions_wait() has paused. */
void subscriptions_resume_waiting(struct node *n);

/* Sends a message from the feed to its subscribers. Returns the work that this took, in units of a copied byte. On a
 * gateway, `covered` is the number of the newest channel that the leader certainly knew when it sent the message. */
uint64_t subscriptions_deliver(struct node *n, const struct message *m, uint64_t covered);

/* Notes that a call may publish. If its own connection is a subscriber, it gets the reply before the messages, as in
 * Redis. */
void subscriptions_note_publisher(const struct call *c);

/* Sends the messages that have waited for such a reply, if that has been written. Call it before output is flushed. */
void subscriptions_release_held(struct node *n);

/* Closes the connections that depend on the feed, because they may miss messages, and logs the reason. */
void subscriptions_close_fed(struct node *n, const char *why);

/* Returns the number of subscribers of a channel. With `patterns`, each subscription to a matching pattern counts too.
 */
uint64_t subscriptions_count(struct node *n, enum subscription_kind kind, slice_t name, bool patterns);

/* Appends a struct subscriber_count for each channel and pattern of this node on which clients can publish. Stops and
 * returns false once `out` has grown beyond max_bytes. */
bool subscriptions_put_counts(const struct node *n, size_t max_bytes, struct buf *out);

/* Records in the journal that a channel or pattern has gained `change` subscribers at some node. */
void subscriptions_journal(const struct node *n, struct subscriber_count s, int32_t change);

/* The outcome of subscriptions_list. The values are sent to peers. */
enum listing_status {
    LISTING_TOO_LARGE, /* Matching the names exceeds LIMIT_LISTING_WORK, or they do not fit into the answer. */
    LISTING_COMPLETE,
    LISTING_BUSY,      /* Earlier listings of this turn have together exceeded LIMIT_LISTING_WORK. */
    LISTING_CONTINUES, /* There are more names after the cursor. */
};

/* The work that listings have done in a turn. */
struct listing_budget {
    uint64_t turn, work;
};

/* Appends the names of a kind that have subscribers and match `pattern`, each with a length prefix. It starts after
 * *cursor, which is 0 at first, and advances it. `out` does not grow beyond max_bytes. The names include those of the
 * linked gateways other than `except`, and may repeat. */
enum listing_status subscriptions_list(struct node *n, node_id_t except, struct listing_budget *budget,
                                       enum subscription_kind kind, slice_t pattern, uint64_t *cursor, size_t max_bytes,
                                       struct buf *out);

#endif
