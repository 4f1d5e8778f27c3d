/* What a node does differently if it is a gateway (docs/internals/gateway.md). Its peers are the members.
 *
 * A node's structure depends on the cluster's creation settings, so the driver runs a gateway twice. The first node
 * only discovers the cluster, and stops with its description. The second is created from that, and serves clients. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_ROLE_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_ROLE_H

#include "nodes/base_node/gateways/cluster_description.h"
#include "nodes/base_node/links.h"

/* The exit codes of a gateway whose settings do not suit the cluster, and of one whose cluster has been replaced. */
enum { GATEWAY_EXIT_SETTINGS = 2, GATEWAY_EXIT_CLUSTER = 69 };

/* The end of the error for a command that a gateway does not offer. */
#define NOT_AT_A_GATEWAY "not available through a gateway: connect to a member (CLUSTER.NODES lists them)"

struct gateway_role {
    /* By index in node.peers: each member's description, the link that brought it, and the last report's time. */
    struct member_link {
        link_id_t described;
        struct buf description;
        bool uses_old_secret; /* The link was authenticated with the gateway's previous secret. */
        uint64_t reported_ms;
        uint64_t kills_origin, kills; /* the member's process, and how many of its kills have been applied */
    } members[NODE_PEERS_MAX];
    struct usage_table *usage; /* owned (cluster_usage.h) */
    uint64_t failures_counted; /* the number of its failed requests that some member has acknowledged */
    uint64_t kills_lost_ms;    /* when it noticed a member's restart, until it has checked its logins; otherwise 0 */
    struct login_rule own_login;
    struct gateway_credentials *credentials; /* owned (gateway_credentials.h) */
    struct gateway_search *search;           /* owned (gateway_search.h) */
    struct gateway_metrics *metrics;         /* owned (gateway_metrics.h); NULL until a member polls */
    uint64_t used_ms;                        /* when an application last used the gateway */
    uint64_t warn_ms;                        /* when to log next that no seed has answered */
    uint64_t leave_ms;                       /* when the grace period of a shutdown ends; 0 before that */
};

/* Returns true if this node is a gateway that has yet to receive the cluster's description. */
bool gateway_is_discovering(const struct node *n);

/* Returns true if this node is a gateway that has a working link to exactly one member. */
bool gateway_has_one_member(const struct node *n);

/* Decodes the description that node.peers[peer] has sent on its current link. Returns false if there is none. */
bool gateway_description_of(const struct node *n, uint32_t peer, struct cluster_description *d);

/* Frees what gateway_begin() and the members' descriptions have allocated. It does nothing on a member. */
void gateway_end(struct node *n);

/* Applies node_options.gateway.description, if there is one. It is called at the node's first event. */
void gateway_begin(struct node *n);

/* Begins to use the link on which a member or seed has authenticated. */
void gateway_link_up(struct node *n, struct node_peer *p, struct link *l, const struct peer_hello *h);

/* Handles a message from a member. */
void gateway_receive(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Does a gateway's periodic work, in place of a member's. */
void gateway_duty(struct node *n);

/* Begins the grace period, in which the gateway serves its clients until they have gone. */
void gateway_leave(struct node *n);

/* Logs `why` and stops the node with this exit code. */
void gateway_exit(struct node *n, int code, const char *why);

#endif
