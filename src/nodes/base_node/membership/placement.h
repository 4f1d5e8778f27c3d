/* Which nodes hold which group, and how a group moves (placement.c). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_H

#include "consensus/consensus.h"
#include "utils/buf.h"

struct node;
struct node_group;

void placement_compute(struct node *n);                         /* every group's replica set, by the ring */
void placement_duty(struct node *n, struct node_group *g);      /* leader: one step towards it */
void placement_rebalance(struct node *n, struct node_group *g); /* leadership to its place on the ring, now */
bool placement_transfer(struct node *n, struct node_group *g, node_id_t to,
                        struct buf *reply); /* the same to any voter */

bool replica_status(const struct node_group *g, node_id_t id,
                    struct consensus_peer_status *out); /* false: it has no replica, or this node does not lead */
/* Would a majority of these voters carry the group now? */
bool replicas_have_quorum(const struct node *n, const struct node_group *g, const struct consensus_config *c);
/* Proposes the configuration; what and who go into the log. False: another change is on its way. */
bool replicas_change(struct node *n, struct node_group *g, const struct consensus_config *next, const char *what,
                     node_id_t who);

void config_from_row(const uint32_t *row, uint32_t most,
                     struct consensus_config *out);              /* voters, as layout_place puts them down */
int config_find(const struct consensus_config *c, node_id_t id); /* -1: not a member */

#endif
