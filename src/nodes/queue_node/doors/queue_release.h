/* The part of QUEUE.LEAVE that returns a consumer's messages, except those that it lists after KEEP. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_QUEUE_RELEASE_H
#define SYN_NODES_QUEUE_NODE_DOORS_QUEUE_RELEASE_H

#include "nodes/queue_node/doors/queue_door.h"

enum {
    LEAVE_KEEP_AT = 6,   /* the index of KEEP among the arguments */
    PART_OF_RELEASE = 1, /* the part under which a Raft group's reply arrives */
};

/* Checks KEEP and its receipts, if the command has them. Returns false after it has replied with an error. */
bool release_check_arguments(struct call *c);

/* Asks each Raft group of m->topic to return the consumer's messages. With KEEP, `m` waits for their replies. */
void release_submit(struct call *c, struct multi *m, slice_t group, slice_t consumer);

#endif
