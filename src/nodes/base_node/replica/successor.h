/* Decides which replica takes over a leadership, and when (docs/internals/raft.md, "Choosing a successor"). */
#ifndef SYN_NODES_BASE_NODE_REPLICA_SUCCESSOR_H
#define SYN_NODES_BASE_NODE_REPLICA_SUCCESSOR_H

#include "consensus/consensus.h"

struct node;
struct node_group;

enum handover_reason {
    HANDOVER_BALANCE,
    HANDOVER_WORSE_LINKS,
    HANDOVER_WRONG_CLOCK,
    HANDOVER_STARVED,
    HANDOVER_DISK_SLOW,
    HANDOVER_DISK_FULL,
    HANDOVER_LEAVING,
    HANDOVER_DISK_STALLED,
    HANDOVER_DISK_DAMAGED,
    HANDOVER_SHUTDOWN,
    HANDOVER_BAD_NETWORK, /* The leader steps down without waiting for its successor. */
    HANDOVER_REQUESTED,
};

/* What counts against a voter. Each flaw is worse than all lower ones together. */
enum successor_flaw {
    FLAW_NO_BETTER = 1 << 0,  /* Its links and clock are no better than the leader's. This does not affect its rank. */
    FLAW_BACKLOG = 1 << 1,    /* It lacks many of the leader's entries, committed or not. */
    FLAW_DISTRUSTED = 1 << 2, /* It has recently had bad links, a wrong clock, crashes or a full disk. */
    FLAW_SURPLUS = 1 << 3,    /* It will leave the group once its replacement votes. */
    FLAW_UNFIT = 1 << 4,      /* It reports CONDITION_UNFIT_TO_LEAD. */
    FLAW_NO_DISK = 1 << 5,    /* Its disk is full or has stalled. */
    FLAW_BEHIND = 1 << 6,     /* It lacks committed entries. */
    FLAW_SILENT = 1 << 7,
    FLAW_LEAVING = 1 << 8, /* It is stopping, was removed from the cluster, or is due to leave the group. */
};

/* All that the choice depends on. */
struct succession {
    enum handover_reason reason;
    node_id_t wanted; /* Unless this is 0, no other voter is chosen. */
    uint64_t since_election_ms, since_attempt_ms, election_timeout_ms;
    uint32_t count;
    struct successor_candidate {
        node_id_t id;
        uint32_t flaws;
        uint64_t match;
    } candidates[CONSENSUS_MEMBERS_MAX];
};

/* Returns the best candidate whose flaws the reason tolerates, or 0 if there is none or it is too early. It is pure. */
node_id_t successor_choose(const struct succession *s);

/* Applies successor_choose to a group that this node leads. */
node_id_t successor_find(struct node *n, const struct node_group *g, enum handover_reason reason, node_id_t wanted);

/* Starts a transfer to the result of successor_find. Returns false if there is none, or a transfer is in progress. */
bool successor_hand_over(struct node *n, struct node_group *g, enum handover_reason reason, node_id_t wanted);

#endif
