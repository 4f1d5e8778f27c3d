/* Brings the settled messages of every group to this node's subscribers, in log order and without gaps.
 *
 * The feed runs only while the node has subscribers. It has a cursor in each group. Under Raft it reads the backlog of
 * the group's leader, which may be this node. Under PBFT it reads that of its own replica. If a backlog no longer has
 * the messages after the cursor, or cannot be reached for a while, the feed stops and closes the subscribers.
 *
 * A leader sends a gateway only the messages for which it has reported subscribers. Each fetch has the number of the
 * gateway's newest channel, and follows the report of that channel on its link. The reply echoes that number, and a
 * subscription is confirmed once every group has echoed the number of its channel. */
#ifndef SYN_NODES_KEYSPACE_PUBSUB_FEED_H
#define SYN_NODES_KEYSPACE_PUBSUB_FEED_H

#include "nodes/keyspace/host/message_backlog.h"

/* A peer's request for the messages after a position, which waits until there are any. */
struct parked_fetch {
    node_id_t from;
    link_id_t link;
    struct message_position after;
    struct message_position scanned; /* there is nothing to send up to here */
    uint64_t skipped_bytes;          /* the size of the messages up to there */
    uint64_t received_ms;
    /* Only a gateway sends these: the number to echo, whether to reply at once, and message_filter.in_message. */
    uint64_t channels;
    bool is_urgent, in_message;
};

struct feed_group {
    enum { CURSOR_UNKNOWN, CURSOR_REQUESTED, CURSOR_KNOWN } state;
    struct message_position cursor; /* the messages up to here have been put into the inbox */
    struct buf inbox;               /* the messages that wait for delivery, from the offset `delivered` on */
    size_t delivered;
    struct buf fragments; /* the beginning of a long message's payload */
    uint64_t heard_ms;    /* when a backlog was last found to cover the cursor */
    link_id_t fetch_link; /* the link on which a fetch is outstanding, or 0 */
    uint64_t fetch_ms;
    uint64_t channels_sent, channels_echoed; /* on a gateway: the numbers of its last fetch and of its last reply */
    /* The fetches of other nodes, at most one each. They do not depend on whether this node's feed runs. */
    struct parked_fetch *parked;
    uint32_t n_parked, cap_parked;
    /* None of them can be answered before this time, unless a message follows this entry. */
    uint64_t serve_ms, served_index;
};

struct feed {
    struct feed_group *groups;
    bool running;
    bool has_pending_work;
    bool has_new_echo;     /* on a gateway: a waiting subscription may have become ready */
    uint64_t run;          /* counts the starts, so that a reply from an earlier run is recognised */
    uint64_t wanted_ms;    /* when the node last had a subscriber, or a client that waits to become one */
    uint64_t connected_ms; /* when the node last was a working member of a majority */
    uint32_t first_group;  /* the group that is delivered first; it rotates, so that none is starved */
    uint32_t n_parked;     /* in all groups */
};

void feed_init(struct feed *f, uint32_t groups);
void feed_fini(struct feed *f, uint32_t groups);

/* Starts the feed unless it is running, and keeps it running for a while. The cluster must use the command engine. */
void feed_want(struct node *n);

/* Returns true if a subscription may begin: every later message will reach it, or its connection will be closed. */
bool feed_is_ready(struct node *n);

/* On a gateway, returns true if every leader sends the messages of the channels up to this number. */
bool feed_covers_channel(const struct node *n, uint64_t number);

/* Returns how long the feed may be out of contact with a group before it stops. */
uint64_t feed_timeout_ms(const struct node *n);

/* The feed's parts of pubsub_turn() and pubsub_cron(). */
void feed_turn(struct node *n);
void feed_cron(struct node *n);

/* Handle PUBSUB_FETCH and PUBSUB_MESSAGES. They return false if the message is malformed. */
bool feed_on_fetch(struct node *n, const struct node_peer *from, struct reader *r);
bool feed_on_messages(struct node *n, struct reader *r);

#endif
