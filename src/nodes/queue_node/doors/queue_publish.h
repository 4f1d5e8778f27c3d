/* Declares what queue_publish.c and queue_fence_rounds.c share. */
#ifndef SYN_NODES_DOORS_QUEUE_PUBLISH_H
#define SYN_NODES_DOORS_QUEUE_PUBLISH_H

#include "nodes/queue_node/doors/queue_door.h"

/* Says where the reply to one published message goes. */
struct publish_target {
    conn_id_t conn;
    uint64_t slot;
    struct topic_ref *topic; /* held */
    struct gather *all;      /* NULL unless the reply is element `at` of an array */
    uint64_t began_ms;
    uint32_t partition;
    uint32_t at;
    uint8_t view;
};

/* Sends the reply to a message, and releases its topic. */
void target_reply(struct node *n, const struct publish_target *t, slice_t reply);

/* Acknowledges a message that is stored at `offset` once every Raft group of its topic has its fencing token. The reply
 * is UNCERTAIN if one of them cannot be reached. The arguments are copied. */
void fence_round_await(struct node *n, const struct publish_target *t, const struct publish_item *it, uint64_t offset);

/* Starts the waiting rounds for which there is room. */
void fence_rounds_start(struct node *n);

#endif
