/* What the node calls in the command engine. */
#ifndef SYN_NODES_KEYSPACE_ENGINE_SERVICE_H
#define SYN_NODES_KEYSPACE_ENGINE_SERVICE_H

#include "nodes/replicated/engine/unit.h"

struct node;
struct node_group;
struct request;

/* What node_observer.on_output receives when a batch has been executed. */
struct engine_output {
    slice_t units, results;
    slice_t line_writes, other_writes; /* the changed keys, each with a length prefix */
    bool cleared;                      /* any other key of the group may have been deleted, too */
    slice_t attached_pops;             /* those that were executed (attached_pops.h) */
};

/* Returns true if a batch, given without its first byte, must be scheduled like a script (replica/costly_entries.h). */
bool engine_batch_is_costly(const struct node_group *g, slice_t op);

/* Returns true if a leader that refuses the batch with FORWARD_NOT_READY may only be waiting for the script budget or
 * for the owners of keys. */
bool engine_batch_is_retryable(slice_t op);

/* Returns what a leader proposes for a batch that it has admitted: the request itself, or a copy with pops for waiting
 * clients. */
slice_t engine_attach_pops(struct node *n, const struct node_group *g, slice_t payload);

/* Returns the batch `payload`, or a copy in `scratch` with the agreed time if its sender's clock is ahead of that. Such
 * a clock would make EXPIREAT expire a key early. */
slice_t engine_limit_time(const struct node *n, slice_t payload, struct buf *scratch);

/* Registers the sessions that the batch in `r` uses with its group, and sends it again. Returns false if it has none.
 */
bool engine_register_sessions(struct node *n, struct request *r);

/* Serves blocking pops, and sends the commands that clients have queued. Returns true if it sent any. */
bool engine_flush(struct node *n);

/* Returns true if the leader's lease can confirm this read, which begins with the service ID. */
bool engine_query_may_use_lease(slice_t query);

/* Implements service.split (engine_split.c). */
struct group_split;
void engine_split(struct group_split *s);

#endif
