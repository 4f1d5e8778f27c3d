/* Finds nodes whose links keep stalling or breaking, that keep restarting, or whose clocks are wrong, and keeps
 * leaderships away from them (docs/internals/raft.md, "Unreliable nodes").
 *
 * Every node judges its own links, and reports the result with each keepalive. No guarantee depends on a report. */
#ifndef SYN_NODES_BASE_NODE_PEERS_LINK_HEALTH_H
#define SYN_NODES_BASE_NODE_PEERS_LINK_HEALTH_H

#include "nodes/node.h"

struct node_peer;

/* A series of incidents of one kind. */
struct incidents {
    uint32_t count;
    uint64_t last_ms;
    uint64_t longest_gap_ms; /* The longest time between two incidents of the series. */
};

/* A node's findings about the members that it has trouble with. */
struct link_report {
    bool wrong_clock; /* The sender's own clock is wrong. */
    uint8_t count;
    node_id_t peers[NODE_MEMBERS_MAX];
    uint8_t faults[NODE_MEMBERS_MAX];
};

/* The measurements on one connection. A period is the time between two reports. */
struct link_gaps {
    uint64_t sent_ms;                     /* When the last frame left; 0 if none has. */
    uint64_t send_gap_ms, receive_gap_ms; /* The longest times without data in the current periods. */
    /* For the previous period: the longest time without data here, and the longest at the sender. */
    uint64_t last_receive_gap_ms, last_peer_gap_ms;
    uint64_t lag_ms[2]; /* link_health.lag_ms when the previous period began, and when the current one did. */
};

/* What the reports of all nodes say about one of them. */
struct standing {
    uint32_t rank;             /* A node with a higher rank is the better leader. */
    uint32_t unreliable_links; /* The number of its links that keep stalling or breaking. */
    bool keeps_restarting;
};

struct peer_link_health {
    struct link_gaps gaps;
    struct incidents disruptions, restarts;
    bool broke; /* The last connection ended without a shutdown. */
    struct link_report report;
    uint64_t report_ms; /* When `report` arrived; 0 if none has on this connection. */
    struct standing standing;
    bool unreliable;        /* Either end finds this node's link to the peer unreliable. */
    uint64_t unreliable_ms; /* When the peer last had more unreliable links than this node. */
    uint32_t relapses;      /* How often that has recurred soon after a recovery. */
    uint64_t outranks_ms;   /* Since when the peer's rank has been above this node's; 0 if it is not. */
    uint64_t full_until_ms; /* Until when a full disk that the peer has reported counts against it. */
};

struct link_health {
    struct standing standing;
    bool shunned;       /* This node is at fault, and a quorum of the members is better off. */
    bool avoids_copies; /* Writers should not have to wait for copies on this node. */
    uint64_t lag_ms;    /* The total time by which this node has run its periodic duties late. */
    uint64_t duty_ms;
};

/* Records that the peer's HELLO was accepted. `restarted` is true if it comes from another process than the last. */
void link_health_on_link_up(struct node *n, struct node_peer *p, bool restarted);

/* Records the end of the peer's connection. Call it while the peer still counts as linked. */
void link_health_on_link_down(struct node *n, struct node_peer *p);

/* Records that data has arrived from the peer, and updates node_peer.heard_ms. */
void link_health_on_data(const struct node *n, struct node_peer *p);

/* Records that a frame leaves for the peer. */
void link_health_on_send(const struct node *n, struct node_peer *p);

/* Sends ADMIN_LINKS, this node's report. Does nothing unless the peer is linked. */
void link_health_send(struct node *n, struct node_peer *p);

/* Handles ADMIN_LINKS. A malformed report is counted and ignored. */
void link_health_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Call every `interval_ms`. Ranks the members, and hands leaderships to one that outranks this node. */
void link_health_duty(struct node *n, uint64_t interval_ms);

/* Returns true if the peer's recent faults count against giving it a leadership. */
bool link_health_distrusts(const struct node *n, const struct node_peer *p);

/* Returns true if the peer has outranked this node for long enough to take its leaderships. */
bool link_health_prefers(const struct node *n, const struct node_peer *p);

/* Appends what ails this node, as words that follow its name. Returns false if nothing does. */
bool link_health_describe(const struct node *n, struct buf *out);

#endif
