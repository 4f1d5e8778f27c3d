/* Declares how a fencing token reaches all Raft groups of its topic, from FEATURE_TOPIC_FENCES on
 * (docs/internals/queue.md, "Fenced publishes"). A token is confirmed if all of them are known to have it. */
#ifndef SYN_NODES_QUEUE_QUEUE_FENCE_H
#define SYN_NODES_QUEUE_QUEUE_FENCE_H

#include "nodes/queue_node/machine/queue_sm.h"

/* This bit is added to PUBLISH_OK or PUBLISH_DUPLICATE if the requester must send the message's token to the topic's
 * other Raft groups before it acknowledges the message. */
enum { PUBLISH_UNCONFIRMED = 0x80 };

/* QUEUE_OP_RAISE_FENCE consists of one of these as a u8, followed by the fields of QUEUE_OP_RESET_FENCE. Its reply has
 * the token that is then remembered, as a u64. */
enum fence_step {
    FENCE_RAISE,   /* Remembers the token, unless a newer one is known. */
    FENCE_CONFIRM, /* Marks the token as confirmed, if it is the remembered one. */
};

/* Applies QUEUE_OP_RAISE_FENCE. */
void queue_op_raise_fence(struct queue_sm *sm, struct reader *r);

/* Returns true if the status of this stored or repeated message needs PUBLISH_UNCONFIRMED. */
bool queue_fence_is_unconfirmed(const struct queue_sm *sm, const struct publish_item *it);

/* Marks all tokens as unconfirmed. A restore needs this, because a backup saves the groups at different moments. */
void queue_fences_unconfirm(struct queue_sm *sm);

/* Loads a QREC_FENCE record. Returns false if it is malformed. */
bool queue_fence_load_record(struct queue_sm *sm, struct reader *r);

#endif
