/* Carries a gateway's link to one member through another member (docs/internals/gateway.md, "Relayed links").
 *
 * Both ends see an ordinary link, with its own HELLO and MACs. Its bytes travel in ADMIN_RELAY messages on two direct
 * links, the carriers. The part of a relayed link that lies on one carrier is a channel. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_RELAY_H
#define SYN_NODES_BASE_NODE_GATEWAYS_RELAY_H

#include "nodes/base_node/gateways/link_choice.h"
#include "utils/list.h"

/* The most unacknowledged bytes in one direction of a channel, and also of all channels of a carrier together. */
enum { RELAY_WINDOW_BYTES = 128 * 1024 };

enum relay_type { RELAY_OPEN, RELAY_DATA, RELAY_BUSY, RELAY_CLOSE };

struct relay {
    struct map by_key;
    struct list channels; /* The one that has sent last comes last. */
    uint64_t links_opened;
    struct link_choice choices[NODE_PEERS_MAX]; /* A gateway has one for each of node.peers. */
};

struct relay *relay_new(void);
void relay_free(struct relay *take_r);

/* Returns true if `p`, which may be NULL, has a direct link that can be a carrier. */
bool relay_can_use(const struct node_peer *p);

/* Opens a link from this gateway to a member through `via`, which relay_can_use() must have accepted. Returns its ID,
 * or 0 if the previous one is still closing. */
link_id_t relay_open(struct node *n, struct node_peer *via, node_id_t member);

/* Handles ADMIN_RELAY. Returns false if it is malformed or not allowed. */
bool relay_receive(struct node *n, struct node_peer *from, struct reader *r);

/* Returns the unsent output of a relayed link, to which the caller appends. */
struct buf *relay_output(const struct link *l);

/* Tells the relayed links on a carrier that its peer is alive but busy. */
void relay_on_busy(struct node *n, const struct link *carrier, uint64_t elapsed_ms);

/* Closes the channels of a link that has ended, whether it was relayed or a carrier. */
void relay_on_link_down(struct node *n, const struct link *l);

/* Passes to the carriers what their windows allow, and frees closed channels. Returns false if there were none. */
bool relay_flush(struct node *n);

#endif
