/* Tells the peers of temporary conditions of this node that their decisions depend on. A node repeats its notice while
 * any condition holds, and a notice that is not repeated expires.
 *
 * A notice only affects where leaderships and clients go, how long a shutdown takes, and whether writes are refused for
 * lack of space. No guarantee depends on it. */
#ifndef SYN_NODES_BASE_NODE_PEERS_PEER_CONDITION_H
#define SYN_NODES_BASE_NODE_PEERS_PEER_CONDITION_H

#include "consensus/consensus.h"

struct node;
struct node_peer;

/* These bits are sent to peers. */
enum peer_condition {
    CONDITION_UNFIT_TO_LEAD = 1, /* It is leaving or starved, or its disk is suspect (disk_health.h). */
    CONDITION_DISK_FULL = 2,     /* It comes with CONDITION_UNFIT_TO_LEAD. */
    CONDITION_OWES_REPLIES = 4,  /* It is shutting down, and needs a quorum to answer its last commands. */
    CONDITION_DISK_STALLED = 8,
    CONDITION_LOG_ENDS = 16, /* Its disk is full, and its last log segment is nearly used up. */
    CONDITION_LEAVING = 32,  /* It is shutting down, or was removed from the cluster. */
};

/* Call several times a second, and when a shutdown makes progress: sends the notice if it has changed or is due. */
void peer_condition_announce(struct node *n);

/* Handles ADMIN_CONDITION, whose argument is a u8 of enum peer_condition. */
void peer_condition_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Keeps the notice of a busy peer valid, because that peer cannot repeat it. */
void peer_condition_on_busy(const struct node *n, struct node_peer *p);

/* Returns true if the peer is linked, and has recently reported the condition. `p` may be NULL. */
bool peer_has_condition(const struct node *n, const struct node_peer *p, enum peer_condition condition);

/* Returns true if peer_has_condition holds for any peer. */
bool any_peer_has_condition(const struct node *n, enum peer_condition condition);

/* Returns true if all members have the same host, so that the load of that machine affects them alike. */
bool node_shares_machine_with_all(const struct node *n);

#endif
