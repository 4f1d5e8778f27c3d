/* A replica that lost its disk, or never had one, and how it gets its vote (rejoin.c). */
#ifndef SYN_NODES_BASE_NODE_REJOIN_H
#define SYN_NODES_BASE_NODE_REJOIN_H

#include "nodes/node.h"

struct node_group;
struct store_group;

bool rejoin_remembers(const struct store_group *sg);         /* recovery: this replica may have voted or acknowledged */
void rejoin_forgotten(struct node *n, struct node_group *g); /* no votes from now on, and after a restart neither */
void rejoin_ask(struct node *n, struct node_group *g);       /* amnesiac replica: asks its leader */
void rejoin_asked(struct node *n, struct node_group *g, node_id_t who); /* its leader admits it */
bool group_is_awaited(
    const struct node *n,
    const struct node_group *g); /* placed here, and no leader has found this node yet, or told of itself */
bool group_is_whole(const struct node *n,
                    const struct node_group *g);               /* this replica counts, or has none of it to count */
void rejoin_persisted(struct node *n);                         /* after a log write was done */
void rejoin_config_seen(struct node *n, struct node_group *g); /* after a configuration was applied */

#endif
