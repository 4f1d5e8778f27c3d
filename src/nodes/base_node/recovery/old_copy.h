/* A node whose data directory was put back to an earlier state: it has forgotten votes and entries that it had
 * acknowledged. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_OLD_COPY_H
#define SYN_NODES_BASE_NODE_RECOVERY_OLD_COPY_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct node_group;
struct node_peer;
struct link;
struct reader;

/* Has a later start of this directory been heard of? */
bool old_copy_detect(const struct node_peer *p, const struct peer_hello *h);
/* What it writes is known to its peers: a start that has less than they have heard of is one of an old copy. */
void old_copy_send_blocks(struct node *n, struct node_peer *p); /* with what this turn sends there */
void old_copy_on_blocks(struct node_peer *p, uint64_t blocks);
void old_copy_on_link_down(struct node *n, const struct node_peer *p);
void old_copy_persist_blocks(struct node *n); /* now and then: all nodes may lose their power at once */
/* Tells whoever is at the other end of this link that its directory is one; nothing else is said there. */
void old_copy_refuse(struct node *n, struct link *l, const struct node_peer *p);
void old_copy_notify(struct node *n, struct node_peer *p); /* the same on a link whose HELLO was accepted */
/* Leader: the same to peers that lack entries that they had acknowledged. */
void old_copy_duty(struct node *n, struct node_group *g);
/* This node hears it: it goes on as after the loss of its disk, under another name for its directory. */
void old_copy_on_notice(struct node *n, struct reader *r);
/* Each turn: peers hear the new name by new links. */
void old_copy_turn(struct node *n);

#endif
