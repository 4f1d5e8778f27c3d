/* Look-ins at the queue of a node, for checkers and tests; read only. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_INTROSPECT_H
#define SYN_NODES_QUEUE_NODE_QUEUE_INTROSPECT_H

#include <stdint.h>

/* First bytes (service.h). */
enum {
    SERVICE_QUEUE = 4,        /* its machine puts out struct queue_out, ... */
    SERVICE_TOPICS = 5,       /* ... and this one struct topics_out */
    SERVICE_CLAIM = 6,        /* forwarded only: a claim that may wait at the leader (queue_node/claims.c) */
    SERVICE_CLAIM_CANCEL = 7, /* forwarded only: u64 number of the claim that is withdrawn */
};

struct node;
struct queue_sm;
struct topics;

const struct queue_sm *node_queue(const struct node *n, uint32_t group); /* NULL: not a replica of it */
const struct topics *node_topics(const struct node *n);                  /* NULL: not a replica of group 0 */

#endif
