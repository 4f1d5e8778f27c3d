/* The message store under PBFT, which is enabled by queue_log_options.digest. A chunk (a run of consecutive messages of
 * one partition) has the same boundaries and bytes on all replicas, so the replicated state can refer to it by its
 * digest. Each node chooses for itself where to store it.
 *
 * An open chunk still accepts messages. It is closed when it is full, and at every snapshot. The oldest open chunk is
 * also closed when all open chunks together exceed the size of BFT_OPEN_CHUNKS full ones. To keep the boundaries
 * identical, these rules do not depend on a node's disk or memory, chunk_bytes must be the same on all nodes, and all
 * replicas take snapshots after the same entries, also while they replay their logs.
 *
 * A snapshot's chunk table lists the chunks that the state machine still needs at that entry, ordered by topic,
 * partition and offset, and numbered from 0. A separate list of locations says where each chunk is stored, and is valid
 * only on this node. */
#ifndef SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_BFT_H
#define SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_BFT_H

#include "nodes/queue_node/log/queue_log.h"

/* The size of a chunk's SHA-256 digest, and the limit on the total size of open chunks, in units of chunk_bytes. */
enum { QUEUE_DIGEST_BYTES = 32, BFT_OPEN_CHUNKS = 8 };

/* The PBFT counterpart of queue_log_snapshot(). Closes all open chunks, drops the unneeded ones and starts writing the
 * rest. Appends the chunk table to `table`, the chunks' locations to `locations`, and the files that must be durable
 * with the snapshot to `files`. */
void queue_log_bft_snapshot(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files);
/* Closes all open chunks, as a snapshot at this entry would. */
void queue_log_close_chunks(struct queue_log *q);
/* Returns true if the chunk table would have at least `limit` chunks. All replicas get the same result if they make the
 * same calls after the same entries. The answer comes from a running count that also includes chunks that are no longer
 * needed. When that count reaches the limit, the chunks are recounted, but at most once in every `limit` / 64 calls. */
bool queue_log_full(struct queue_log *q, uint64_t limit);
/* Recounts the chunks after queue_log_adopt() and queue_log_import() have assembled a complete state. */
void queue_log_import_done(struct queue_log *q);
/* Loads a chunk table and its locations from one of this node's own snapshots into an empty queue_log. Returns false,
 * and leaves the queue_log empty, if they are malformed. */
bool queue_log_bft_restore(struct queue_log *q, slice_t table, slice_t locations);

/* Appends the digests of the table's chunks to `out`, in table order. Returns false if the table is malformed. */
bool queue_table_digests(slice_t table, struct buf *out);
/* Looks up where chunk `number` is stored: its file, its offset `at` in that file, and its size `bytes`. The chunk can
 * be read there once the writes that queue_log_bft_snapshot() started are complete. Returns false if there is no such
 * chunk. */
bool queue_chunk_location(slice_t locations, uint32_t number, uint64_t *file, uint32_t *at, uint32_t *bytes);

/* The following functions assemble another replica's state in an empty queue_log, from chunks in any order. The
 * `needed` callback of its options must return true until the state is complete. */
/* Adds to `q` the chunks of `from` whose digests are listed in `digests`, and sets present[i] to 1 if chunk i was
 * added. A chunk that is already in a file is not copied. While both queue_logs exist, the caller must therefore delete
 * no file that either of them lists as needed. */
void queue_log_adopt(struct queue_log *q, struct queue_log *from, slice_t digests, uint8_t *present);
/* Adds a fetched chunk whose digest the caller has verified, and starts writing it. The chunk stays in memory until it
 * is on disk (queue_log_young_bytes). Returns false if the bytes are not a valid chunk, or if it overlaps an existing
 * one. */
bool queue_log_import(struct queue_log *q, slice_t bytes);
/* Produces the same output as queue_log_bft_snapshot(), but for all chunks, whether or not they are still needed. No
 * chunk may be open. */
void queue_log_describe(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files);

/* Returns an upper bound of the number of chunks in use. */
uint32_t queue_log_chunks_bound(const struct queue_log *q);

/* Calls `fn` with the number of chunks that each partition uses. It visits every chunk, and changes nothing. */
void queue_log_each_chunk_count(struct queue_log *q, void (*fn)(void *arg, uint64_t topic, uint32_t chunks), void *arg);

#endif
