/* Chooses the node that all nodes name as the master to Redis Sentinel clients
 * (docs/internals/sentinel.md).
 *
 * Nodes report their choice to each other with an epoch, and adopt the newest one. The choice only decides where
 * clients connect. Every ready node accepts every command, so a brief disagreement is safe, and no log is needed. */
#ifndef SYN_NODES_BASE_NODE_PEERS_MASTER_CHOICE_H
#define SYN_NODES_BASE_NODE_PEERS_MASTER_CHOICE_H

#include "consensus/consensus.h"
#include "utils/buf.h"

struct node;
struct node_peer;

/* Whether a node takes Sentinel clients. These values are sent to peers. */
enum availability {
    AVAILABILITY_DOWN = 0,
    AVAILABILITY_UP = 1,       /* It is ready, or an election may be the reason why it is not. */
    AVAILABILITY_DRAINING = 2, /* It takes no new clients, but still answers those that it has. */
};

/* What a node tells its peers. */
struct master_report {
    uint64_t epoch;   /* It grows with each change of the master. */
    node_id_t master; /* It is 0 until a client has used some node as a sentinel. */
    bool suspects;    /* The sender cannot reach the master, or knows that it is not up. */
    enum availability availability;
};

/* The exchange of reports on the current link to a peer. */
struct master_exchange {
    struct master_report received;
    bool has_received, has_sent;
};

struct master_choice {
    struct master_report own, sent;
    uint64_t sent_ms;
    bool wanted; /* A client has used this node or a peer as a sentinel. */
    /* The addresses of clients that peers have sent here, each with a length prefix. The reader clears it. */
    struct buf referred;
};

/* Revises the choice, and sends the report if it has changed or is due. Call it several times a second, after a change
 * of `wanted` or of this node's availability, and when a link opens or closes. */
void master_choice_update(struct node *n);

/* Handles ADMIN_MASTER, whose arguments are the fields of struct master_report. */
void master_choice_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Tells the master that a client at `host` is about to connect to it. */
void master_choice_refer(struct node *n, slice_t host);

/* Handles ADMIN_REFERRAL, whose argument is that host. */
void master_choice_receive_referral(struct node *n, struct reader *r);

/* Returns the availability of this node or a peer. A peer that has not reported on its current link is down. */
enum availability master_choice_availability(struct node *n, node_id_t id);

/* Returns true if this node hears from a quorum of the members, so that its choice is current. */
bool master_choice_is_current(struct node *n);

/* Returns the master, or 0 if the choice is not current, or if the master has failed and no node can replace it. */
node_id_t master_choice_confirmed(struct node *n);

/* For a node that is cut off: returns the master that the unreachable members would choose if all of them were up.
 * Returns 0 if it knows the address of none. */
node_id_t master_choice_predict(struct node *n);

/* Returns the master if `group` holds all of database 0, and otherwise 0. */
node_id_t master_choice_for_group(const struct node *n, uint32_t group);

#endif
