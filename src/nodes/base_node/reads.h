/* Linearizable reads at the leader (reads.c). */
#ifndef SYN_NODES_BASE_NODE_READS_H
#define SYN_NODES_BASE_NODE_READS_H

#include "nodes/base_node/routing/reply.h"
#include "nodes/node.h"
#include "utils/buf.h"
#include "utils/list.h"

struct node_group;

struct pending_read {
    struct list link;
    uint64_t ctx;
    bool confirmed;
    uint64_t index;
    uint64_t req;     /* request number, ours or the peer's */
    node_id_t from;   /* 0: our own request */
    struct buf query; /* service byte and query */
};

void reads_answer(struct node *n, uint64_t req, node_id_t from, struct reply a);
void reads_redirect(struct node *n, uint64_t req, node_id_t from); /* it is asked again, of whoever leads */
void reads_retry_later(struct node *n,
                       const struct pending_read *rd); /* the same, of our own too: not now, ask again soon */
bool reads_add(struct node *n, struct node_group *g, uint64_t req, node_id_t from, slice_t query);
bool reads_ask(struct node *n, struct node_group *g); /* one round for all that have none; false: nobody had none */
void reads_confirmed(struct node_group *g);
void reads_forget(struct node *n, node_id_t from);     /* that process is gone */
void reads_drop(struct node *n, struct node_group *g); /* leadership lost: everyone asks again */
void reads_serve(struct node *n, struct node_group *g);

#endif
