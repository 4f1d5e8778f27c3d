/* The messages that a replica's recent entries have published, in log order. Every replica records them while it
 * applies entries, so that a new leader can continue where the old one stopped. They are not part of the replicated
 * state. */
#ifndef SYN_NODES_KEYSPACE_HOST_MESSAGE_BACKLOG_H
#define SYN_NODES_KEYSPACE_HOST_MESSAGE_BACKLOG_H

#include "nodes/doors/subscriptions/subscriptions.h"

/* Reads the next message of those that message_backlog_read() has appended. Returns false after the last one, and also
 * clears r->ok if the message is malformed. */
bool message_next(struct reader *r, struct message *m);

/* A place in a group's sequence of messages. It is the same on every replica. */
struct message_position {
    uint64_t index;   /* the log entry */
    uint32_t ordinal; /* the number of the message within the entry, from 1 on */
};

/* Returns the position that follows all messages of an entry. */
static inline struct message_position position_after_entry(uint64_t index)
{
    return (struct message_position){index, UINT32_MAX};
}

static inline bool position_before(struct message_position a, struct message_position b)
{
    return a.index != b.index ? a.index < b.index : a.ordinal < b.ordinal;
}

/* Each account has its own limit. No node can read an entry's messages before all are recorded, so only the first ones
 * of a large entry count as lag. */
enum backlog_account { BACKLOG_ALL, BACKLOG_LAG, BACKLOG_ACCOUNTS };

struct message_backlog {
    bool open;                       /* messages are being recorded */
    bool was_reset;                  /* the replica has been replaced since the node started */
    struct message_position floor;   /* the backlog has every message after this position */
    struct message_position last;    /* the position that was assigned last */
    struct recorded_message **items; /* those from `first` to `end` are in use */
    uint32_t first, end, cap;
    uint32_t unit_messages; /* how many of the last items message_backlog_end_unit() must look at */
    uint64_t bytes[BACKLOG_ACCOUNTS];
    uint64_t entry_bytes; /* what the entry of `last` has recorded */
    uint64_t lagged_ms;   /* when a read last had to leave messages for the next one, or 0 */
};

/* The backlogs of all groups of a node. */
struct message_backlogs {
    uint64_t bytes[BACKLOG_ACCOUNTS]; /* the size of all of them */
    struct message_backlog of_group[];
};

/* Create and free engine_node.backlogs. */
struct message_backlogs *message_backlogs_new(const struct node *n);
void message_backlogs_free(struct node *n);

/* Starts recording, unless the backlog is open already. It covers the entries that were replayed at start-up. */
void message_backlog_open(struct node *n, const struct node_group *g);

/* Frees a group's messages and stops recording. */
void message_backlog_reset(struct node *n, uint32_t group);

/* Records a message of the entry that is being applied. If it is `undoable`, it belongs to the current unit. The oldest
 * messages are dropped if the node's backlogs become too large. */
void message_backlog_add(struct node *n, const struct node_group *g, const struct message *m, bool undoable);

/* Ends the current unit. If it was `undone`, its messages are dropped. */
void message_backlog_end_unit(struct node *n, const struct node_group *g, bool undone);

/* Returns true if the backlog has every message after this position. */
bool message_backlog_covers(const struct node *n, const struct node_group *g, struct message_position after);

/* Returns true if there is a message after this position in the entries up to `index`. */
bool message_backlog_has_more(const struct node *n, const struct node_group *g, struct message_position after,
                              uint64_t index);

/* Selects the messages for which a gateway has subscribers, or all messages if `gateway` is NULL. */
struct message_filter {
    const struct gateway *gateway;
    bool in_message;         /* The reader has the first fragments of a message, and needs the rest in any case. */
    uint64_t *skipped_bytes; /* The size of each message that is not selected is added to this. */
};

/* Appends the messages after a position that the backlog covers, up to the entry at `index` and up to about a megabyte.
 * Returns the position from which to continue. */
struct message_position message_backlog_read(const struct node *n, const struct node_group *g,
                                             struct message_position after, uint64_t index,
                                             struct message_filter filter, struct buf *out);

/* Drops the messages of all groups that were recorded more than `age_ms` ago, unless a node is catching up. */
void message_backlogs_expire(struct node *n, uint64_t age_ms);

#endif
