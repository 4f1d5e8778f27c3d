/* Checks the commonest kind of published message without decoding it. queue_codec.c has the format. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_PLAIN_ITEM_H
#define SYN_NODES_QUEUE_NODE_MACHINE_PLAIN_ITEM_H

#include "utils/buf.h"

/* An encoded struct publish_item begins with its topic, its partition, a byte of flags and a byte of options. */
enum { ITEM_FLAGS_AT = 8 + 4, ITEM_HEAD_BYTES = ITEM_FLAGS_AT + 1 + 1 };

/* If the next item has neither flags nor options, skips it and returns true. Such an item is valid at every cluster
 * version, unless it is truncated, which clears r->ok. */
static inline bool queue_skip_plain_item(struct reader *r)
{
    if (reader_left(r) < ITEM_HEAD_BYTES || r->p[ITEM_FLAGS_AT] != 0 || r->p[ITEM_FLAGS_AT + 1] != 0) {
        return false;
    }
    reader_pass(r, ITEM_HEAD_BYTES);
    reader_bytes(r);
    return true;
}

#endif
