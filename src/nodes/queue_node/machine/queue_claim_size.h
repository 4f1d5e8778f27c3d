/* Bounds the size of a claim's reply, although the state machine has no payloads (docs/internals/queue.md, "The size of
 * a reply").
 *
 * From FEATURE_SIZED_CLAIMS on, the marks, pends and delayed messages of a topic have a `size`. It is an upper bound of
 * one message, in units of SIZE_UNIT_BYTES, or 0 if the message was published before that version. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_CLAIM_SIZE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_CLAIM_SIZE_H

#include "nodes/queue_node/machine/queue_internal.h"

enum {
    SIZE_UNIT_BYTES = 64,
    /* A message of this size has a mark to itself, so that its neighbours do not count as equally large. */
    SIZE_OF_OWN_MARK = MARK_BYTES / 4 / SIZE_UNIT_BYTES,
};

/* A size has 15 bits. */
#define SIZE_MAX_UNITS 0x7fffu

/* In a snapshot, this bit of a mark's `bytes` announces its size. */
#define MARK_HAS_SIZE (1ull << 63)

/* Returns the size to record for a message that is being published. */
uint16_t published_size(const struct queue_sm *sm, const struct partition *p, size_t body_bytes);

/* Returns the size of the mark that contains `offset`, which must not be below the floor. */
uint16_t part_message_size(const struct partition *p, uint64_t offset);

/* An upper bound of the messages that a claim has taken. It starts zeroed. */
struct claim_size {
    uint64_t bytes;
    const struct mark *mark; /* that of the last new message */
    uint64_t mark_left;      /* the bytes of that mark that are not counted yet */
};

/* Adds the message at `offset`, whose pend is `r` or NULL. */
void claim_size_add(struct claim_size *total, const struct partition *p, uint64_t offset, const struct pend *r);

#endif
