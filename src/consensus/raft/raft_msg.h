/* Raft's messages. Which fields a type uses: docs/internals/raft.md, "Message table". */
#ifndef SYN_CONSENSUS_RAFT_MSG_H
#define SYN_CONSENSUS_RAFT_MSG_H

#include "consensus/consensus.h"

enum msg_type {
    MSG_NONE = 0,
    MSG_PRE_VOTE,
    MSG_PRE_VOTE_REPLY,
    MSG_VOTE,
    MSG_VOTE_REPLY,
    MSG_APPEND,
    MSG_APPEND_REPLY, /* without entries: a probe, or only the commit index */
    MSG_HEARTBEAT,
    MSG_HEARTBEAT_REPLY, /* liveness, commit index and read rounds; never carries entries */
    MSG_SNAPSHOT,
    MSG_SNAPSHOT_REPLY, /* one chunk of a snapshot, and how far it was received */
    MSG_TIMEOUT_NOW,    /* leadership transfer: start an election at once, without PreVote */
    MSG_TYPES
};

struct raft_msg {
    enum msg_type type;
    uint32_t group;
    node_id_t from;
    node_id_t to;
    uint64_t term;     /* sender's term (for PreVote: the term it would campaign in) */
    uint64_t index;    /* last or previous index; match index in replies; snapshot's last index */
    uint64_t log_term; /* term of the entry at index */
    uint64_t commit;
    uint64_t ctx;  /* read round (heartbeat), probe number (append), campaign (votes): echoed in the reply */
    uint64_t hint; /* conflict index, byte offset of a snapshot chunk, or the verified index (heartbeat reply) */
    bool reject;   /* replies: refused */
    /* One flag on the wire: a type has one of them at most. */
    bool sleep;         /* heartbeat: nothing more comes until there is something to do */
    bool last;          /* snapshot: the last chunk */
    bool no_answer;     /* append: none is wanted when it fits */
    bool amnesiac;      /* replies to these: the sender lost its disk, do not count it (P8) */
    uint32_t n_entries; /* append: how many entries data holds */
    slice_t data;       /* append: run of entries; snapshot: chunk */
};

void raft_msg_put(const struct raft_msg *m, struct consensus_msg *out);
void raft_msg_get(const struct consensus_msg *msg, struct raft_msg *out);

/* What the table of protocol.h asks of messages. One that is not invalid reaches no assert in any handler. */
const char *raft_msg_invalid(const struct consensus_msg *msg);
void raft_msg_facts(const struct consensus_msg *msg, struct consensus_msg_facts *out);

#endif
