/* The receipts, message IDs and errors of the queue that both clients and scripts see. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_REPLIES_H
#define SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_REPLIES_H

#include "nodes/queue_node/machine/queue_sm.h"

#define IS_STRING "WRONGTYPE Operation against a key holding the wrong kind of value"

/* These append a bulk string. */
void put_receipt(struct buf *b, const struct receipt *r);
void put_message_id(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset);

/* Returns false if the text is no receipt. */
bool get_receipt(slice_t s, struct receipt *r);

/* Appends the error NOTOPIC. */
void put_no_topic(struct buf *b, slice_t topic);

/* Appends the error for a message that was not published. With PUBLISH_FENCED, `newest` is the newest token. */
void put_publish_refusal(struct buf *b, uint32_t cluster_version, enum publish_status st, slice_t topic,
                         uint64_t newest, const struct publish_item *it);

/* Appends the number of receipts that were settled, or the error STALERECEIPT if it is 0. */
void put_settled(struct buf *b, uint64_t count, bool in_script);

#endif
