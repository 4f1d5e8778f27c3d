/* The receipts, message IDs and errors of the queue that both clients and scripts see. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_REPLIES_H
#define SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_REPLIES_H

#include "nodes/queue_node/machine/queue_sm.h"

#define IS_STRING "WRONGTYPE Operation against a key holding the wrong kind of value"

/* These append a bulk string. */
void put_receipt(struct buf *b, const struct receipt *r);
void put_message_id(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset);

/* The reply to a publish is its message's ID. With UNIQUE it is a map, which also says whether it was stored. */
enum publish_reply { PUBLISH_REPLY_ID, PUBLISH_REPLY_STORED, PUBLISH_REPLY_MERGED };

static inline enum publish_reply publish_reply_of(bool is_unique, enum publish_status status)
{
    return !is_unique ? PUBLISH_REPLY_ID : status == PUBLISH_MERGED ? PUBLISH_REPLY_MERGED : PUBLISH_REPLY_STORED;
}

void put_published(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset, enum publish_reply form);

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
