/* Completes, at the client's node, a reply whose entries the command could not include (docs/internals/engine.md,
 * "Streams").
 *
 * In such a reply, a placeholder stands for an array of entries. It is a verbatim string, which no stream command
 * returns otherwise. It holds a byte that is 1 if a single entry is meant instead of an array, and a struct
 * queue_query:
 * - QQ_RANGE selects a range of entries. Its `ids` hold the key. If the stream loses it, the command is repeated.
 * - QQ_FETCH lists offsets. Its `name` holds their IDs, for the entries that are deleted before they are fetched.
 * - QQ_PENDING selects rows of XPENDING from the offset first.ms up to the ID `last`, with first.seq as the least idle
 *   time. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_STREAM_FETCH_H
#define SYN_NODES_KEYSPACE_ROUTING_STREAM_FETCH_H

#include "nodes/replicated/engine/stream_entry_format.h"
#include "nodes/replicated/engine/unit.h"

struct node;
struct pending_unit;

/* A unit whose result has the status UNIT_NEEDS_ENTRIES. */
struct incomplete_unit {
    struct pending_unit *unit;
    uint32_t group;
    uint64_t index;
    int proto;
    bool reads_only;
};

/* Replaces the placeholders in a copy of the result, and then passes it to client_queue_finish(). */
void stream_fetch_begin(struct node *n, const struct incomplete_unit *unit, const struct unit_result *result);

#endif
