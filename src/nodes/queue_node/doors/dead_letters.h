/* Selects the first dead letters of a consumer group from all partitions, and lists, redrives or discards them
 * (docs/internals/queue.md, "Dead letters"). */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_DEAD_LETTERS_H
#define SYN_NODES_QUEUE_NODE_DOORS_DEAD_LETTERS_H

#include "nodes/queue_node/doors/queue_door.h"

/* Dead letters are sorted by these fields. Where the time of death plays no part in the order, `died_ms` is 0. */
struct letter_key {
    uint64_t died_ms;
    uint32_t partition;
    uint64_t offset;
};

#define LETTERS_ALL UINT32_MAX

struct letter_request {
    enum { LETTERS_LIST, LETTERS_REDRIVE, LETTERS_DISCARD } action;
    slice_t group;
    uint32_t count;         /* at most LIMIT_CLAIM_MESSAGES for a list */
    struct letter_key from; /* the lowest key to select */
};

/* Sets *from to the key that follows a cursor of QUEUE.DLQ. Returns false, with an error in the call, if it is invalid.
 */
bool dead_letters_parse_cursor(struct call *c, slice_t cursor, struct letter_key *from);

/* Carries out a request, which it copies, and replies to the call. */
void dead_letters_begin(struct call *c, struct topic_ref *t, const struct letter_request *request);

#endif
