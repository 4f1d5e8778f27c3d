/* The gateways that a member serves (docs/internals/gateway.md). They are kept apart from node.peers, whose entries all
 * count as servers, and nothing about them is stored or replicated. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_TABLE_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_TABLE_H

#include "nodes/base_node/links.h"
#include "utils/list.h"

struct peer_subscriptions;

/* The gauges that a gateway sends (gateway_metrics.h), in their order on the wire. New ones go at the end. */
enum gateway_gauge {
    GAUGE_WAITING,
    GAUGE_NOT_READY,
    GAUGE_FULL,
    GAUGE_MEMORY,
    GAUGE_CLIENT_MEMORY,
    GAUGE_ROUND_TRIP,
    GAUGE_LEAF,
    GAUGE_INTERMEDIATE,
    GAUGE_CA,
    GATEWAY_GAUGES
};

/* A gateway that is linked to this member, or was within the last ORIGIN_GONE_MS. */
struct gateway {
    struct node_peer peer;
    struct map_node by_id;
    uint64_t unlinked_ms;            /* when its last link ended */
    struct list link;                /* in gateway_table.all */
    struct list with_output;         /* in gateway_table.with_output while peer.frame_open is set */
    struct gateway_report *report;   /* owned; NULL before its first report */
    uint32_t clients;                /* its client connections, as last reported */
    uint64_t poll_number;            /* the batch of its metrics that is counted next */
    uint64_t gauges[GATEWAY_GAUGES]; /* all 0 unless has_gauges is set */
    bool has_gauges;
    uint64_t pause_confirmed;                 /* the latest round of CLIENT PAUSE that it has confirmed */
    bool missed_pause;                        /* it may have begun writes without knowing of the current pause */
    struct peer_subscriptions *subscriptions; /* what it has reported on its current link, or NULL */
    /* For each group, the entry with the latest part of an upload that this member has proposed for it. */
    struct proposed_part {
        uint64_t term, index;
    } last_parts[];
};

struct gateway_table {
    struct map by_id;
    struct list all, with_output;
    struct buf description; /* the one that every linked gateway has been sent */
    uint64_t keepalive_ms;
    uint64_t kills;        /* the number of CLIENT KILL USER commands that were passed on */
    char last_failing[64]; /* the gateway that last reported a failed request, or empty */
    uint64_t last_failure_ms;
    uint64_t used_ms; /* when the table last had a gateway, or 0 */
};

/* Iterates over a node's gateways. The body must not remove one. */
#define gateways_each(w, n)                                                                                            \
    for (struct gateway *w = gateway_at(&(n)->gateways, (n)->gateways.all.next); w != NULL;                            \
         w = gateway_at(&(n)->gateways, w->link.next))

static inline struct gateway *gateway_at(const struct gateway_table *t, struct list *link)
{
    return link != &t->all ? CONTAINER_OF(link, struct gateway, link) : NULL;
}

/* The IDs of members end at 0x8000270F. */
#define GATEWAY_ID_MIN UINT32_C(0x90000000)

static inline bool id_is_gateway(node_id_t id)
{
    return id >= GATEWAY_ID_MIN;
}

/* Returns the gateway that contains `p`, or NULL if `p` is a server. */
static inline struct gateway *gateway_of(const struct node_peer *p)
{
    return id_is_gateway(p->member.id) ? CONTAINER_OF(p, struct gateway, peer) : NULL;
}

/* Returns the origin of the gateway with this UUID. It is a cryptographic hash, so no gateway can choose a member's. */
uint64_t gateway_origin(uint64_t uuid);

/* Returns the node ID of the gateway with this origin. */
node_id_t gateway_id(uint64_t origin);

void gateways_init(struct gateway_table *t);
void gateways_fini(struct gateway_table *t);

/* Returns the gateway with this ID, or NULL. */
struct gateway *gateway_find(const struct node *n, node_id_t id);

/* These return the peer or gateway that sends requests under this ID or origin, or NULL. It may have no link. */
struct node_peer *requester_by_id(struct node *n, node_id_t id);
struct node_peer *requester_by_origin(struct node *n, uint64_t origin);

/* Begins to serve the gateway that has authenticated on a link. */
void gateways_link_up(struct node *n, struct link *l, const struct peer_hello *h);

/* Handles the end of a link that a gateway had opened. */
void gateways_link_down(struct node *n, const struct link *l);

/* Sends keepalives and a changed description, closes silent links, and forgets the gateways that have gone. */
void gateways_duty(struct node *n);

/* Returns the number of linked gateways. */
uint32_t gateways_linked(const struct node *n);

/* Appends the names of the linked gateways that do not support a cluster version. Returns false if there is none. */
bool gateways_name_older(const struct node *n, uint32_t version, struct buf *out);

/* Appends the lines of INFO about the linked gateways. */
void gateways_info(const struct node *n, struct buf *out);

#endif
