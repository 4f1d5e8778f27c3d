/* Defines Raft's messages. docs/internals/raft.md, "Message table", lists the fields that each type uses. */
#ifndef SYN_CONSENSUS_RAFT_MSG_H
#define SYN_CONSENSUS_RAFT_MSG_H

#include "consensus/consensus.h"

/* The message types. Their values are part of the wire format. */
enum msg_type {
    MSG_NONE = 0,
    MSG_PRE_VOTE,
    MSG_PRE_VOTE_REPLY,
    /* The paper's RequestVote. */
    MSG_VOTE,
    MSG_VOTE_REPLY,
    /* The paper's AppendEntries. Without entries, it probes the follower's log or only carries the commit index. */
    MSG_APPEND,
    MSG_APPEND_REPLY,
    /* A heartbeat shows liveness, carries the commit index and confirms reads. It never carries entries. */
    MSG_HEARTBEAT,
    MSG_HEARTBEAT_REPLY,
    /* The paper's InstallSnapshot. It carries one chunk, and the reply reports how much has been received. */
    MSG_SNAPSHOT,
    MSG_SNAPSHOT_REPLY,
    /* Transfers leadership: the receiver starts an election at once, without PreVote. */
    MSG_TIMEOUT_NOW,
    MSG_TYPES
};

/* A decoded Raft message. */
struct raft_msg {
    enum msg_type type;
    uint32_t group;
    node_id_t from;
    node_id_t to;
    /* The sender's term. In a PreVote, the term in which the sender would campaign. */
    uint64_t term;
    /* The last log index in a vote request, the previous index in an append, the match index in a reply, or the last
     * index that a snapshot covers. */
    uint64_t index;
    uint64_t log_term; /* The term of the entry at `index`. */
    uint64_t commit;
    /* A number that matches a reply to its request. In a heartbeat it identifies the batch of reads to confirm, in an
     * append the leader's latest search for the follower's matching entry, and in a PreVote the election attempt. In a
     * vote request it is RAFT_VOTE_TRANSFER during a leadership transfer, and otherwise 0. */
    uint64_t ctx;
    /* In a rejected append, the index from which the leader should search for a matching entry. In a snapshot message,
     * the byte offset of the chunk. In a heartbeat, the leader's own commit index, or 0 from a release that does not
     * send it. In a heartbeat reply, the index up to which the follower knows that its log matches this leader's. */
    uint64_t hint;
    bool reject; /* In a reply: the request was refused. */
    /* The next four fields share one flag on the wire, because each message type uses at most one of them. */
    bool sleep;     /* Heartbeat: the group is idle, so no more heartbeats follow until there is work. */
    bool last;      /* Snapshot: this is the last chunk. */
    bool no_answer; /* Append: the follower need not reply if it accepts. */
    /* In the reply to an append, heartbeat or snapshot: the sender has lost its disk and must not count towards a
     * majority (raft.md, P8). */
    bool amnesiac;
    /* The receiver's configuration names another data directory for the sender. This is not sent. */
    bool other_disk;
    uint32_t n_entries; /* Append: the number of entries in `data`. */
    slice_t data;       /* The encoded entries, or the snapshot chunk. */
};

/* Convert a message to and from the generic form. `data` is shared, not copied. */
void raft_msg_put(const struct raft_msg *m, struct consensus_msg *out);
void raft_msg_get(const struct consensus_msg *msg, struct raft_msg *out);

/* Implements consensus_msg_invalid. A message that passes cannot trigger an assertion in any handler. */
const char *raft_msg_invalid(const struct consensus_msg *msg);
/* Implements consensus_msg_facts. */
void raft_msg_facts(const struct consensus_msg *msg, struct consensus_msg_facts *out);

#endif
