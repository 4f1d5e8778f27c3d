/* The keys of the option UNIQUE. A key is taken while its message is stored, has never been delivered, and still waits
 * in every consumer group. All messages with one key are published to the same partition. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_UNIQUE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_UNIQUE_H

#include "nodes/queue_node/machine/queue_jobs.h"

struct unique_row {
    uint64_t offset;
    struct name_digest name;
};

/* Returns true, and sets *offset, if a waiting message has the key. */
bool unique_find(const struct queue_sm *sm, const struct partition *p, struct name_digest name, uint64_t *offset);

/* Gives the key to a new message. */
void unique_add(struct queue_sm *sm, struct partition *p, struct name_digest name, uint64_t offset);

/* Frees a message's key, if it has one. */
void unique_remove(struct partition *p, uint64_t offset);

/* Frees the keys of the messages in [from, to) that no longer wait. */
void uniques_settle(const struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to);

#endif
