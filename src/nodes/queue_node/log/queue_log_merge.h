/* Assembles the messages of a Raft leader's snapshot on a follower, without fetching those that it already has.
 *
 * Replicas store the same message under the same partition and offset, but divide their messages into different chunks.
 * The follower therefore keeps its own chunks, and fills the gaps between them from the leader's chunks.
 *
 * `q` is the queue_log that is being assembled. Its `needed` callback must return true throughout. `wanted` is restored
 * from the leader's chunk table, and only describes the leader's chunks. */
#ifndef SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_MERGE_H
#define SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_MERGE_H

#include "nodes/queue_node/log/queue_log.h"

/* Returns true if a chunk of `q` covers this offset. It reads no chunk and changes nothing. */
bool queue_log_has(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t offset);

/* Adds to `q` the wanted messages that `from` has. A chunk that is already in a file is not copied, so the caller must
 * delete no file that either queue_log lists as needed. `from` must not stem from a later state than `wanted`. */
void queue_log_merge_own(struct queue_log *q, struct queue_log *wanted, struct queue_log *from);

/* Appends the location of each wanted chunk that has a message which `q` may lack: u64 file, u32 offset and u32 bytes.
 */
void queue_log_missing(struct queue_log *q, struct queue_log *wanted, struct buf *locations);

/* Adds the messages of a fetched chunk that `q` lacks, and starts writing them. Returns false if the bytes are not one
 * of the wanted chunks. */
bool queue_log_merge_fetched(struct queue_log *q, struct queue_log *wanted, slice_t bytes);

/* Makes the callbacks of `q` receive `arg` from now on. */
void queue_log_set_arg(struct queue_log *q, void *arg);

#endif
