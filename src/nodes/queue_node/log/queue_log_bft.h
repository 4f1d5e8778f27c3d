/* The message store of a group whose replicas may lie (queue_log_options.digest): chunks have the same boundaries and
 * the same bytes on all replicas, so that the replicated state can name them by their digests. Where they lie is each
 * node's own affair.
 *
 * A chunk ends when it is full; when all that are still open have more than BFT_OPEN_CHUNKS full ones together, the
 * oldest does; and at each cut. Neither the disk nor the memory of a node has a say. chunk_bytes is the same on all of
 * them. Every replica cuts behind the same entries: one that only replays what it applied before calls
 * queue_log_close_chunks there.
 *
 * The table of a cut has the chunks in which the state machine still needs something, as it is at that entry: by topic,
 * partition and offset. Its chunks are numbered from 0. The places are a list beside it, with a row for each chunk,
 * that means something to this node alone. */
#ifndef SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_BFT_H
#define SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_BFT_H

#include "nodes/queue_node/log/queue_log.h"

enum { QUEUE_DIGEST_BYTES = 32, BFT_OPEN_CHUNKS = 8 };

/* As queue_log_snapshot, for files too. */
void queue_log_bft_snapshot(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files);
void queue_log_close_chunks(struct queue_log *q);
/* Whether the table would have `most` chunks or more: the same on all replicas that ask the same after the same
 * entries. Those that are no longer needed are counted off when there seem to be so many, and then not again before
 * `most` / 64 more questions. */
bool queue_log_full(struct queue_log *q, uint64_t most);
/* What was put together (below) is complete. */
void queue_log_import_done(struct queue_log *q);
/* Into an empty queue_log. False: malformed, and it is empty again. */
bool queue_log_bft_restore(struct queue_log *q, slice_t table, slice_t locations);

/* The digests of a table's chunks, one behind the other. False: malformed. */
bool queue_table_digests(slice_t table, struct buf *out);
/* Where to read chunk `number`, once the write is done that queue_log_bft_snapshot began. False: there is no such
 * chunk. */
bool queue_chunk_location(slice_t locations, uint32_t number, uint64_t *file, uint32_t *at, uint32_t *bytes);

/* Another replica's state, put together in an empty queue_log, in any order. options.needed has to say yes until that
 * is done. */
/* The chunks with these digests that `from` has come to q, those in files where they are; here[i] becomes 1 for them.
 * The files of both are needed from now on. */
void queue_log_adopt(struct queue_log *q, struct queue_log *from, slice_t digests, uint8_t *here);
/* One that was fetched, and whose digest was right; it is on its way to this node's disk now, and in memory until it is
 * there (queue_log_young_bytes). False: it is no chunk, or some of its messages are here already. */
bool queue_log_import(struct queue_log *q, slice_t bytes);
/* What queue_log_bft_snapshot would say of it, without a look at what is needed. */
void queue_log_describe(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files);

#endif
