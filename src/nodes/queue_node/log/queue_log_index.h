/* The index of a chunk, with which one block of its records can be read and verified without the others.
 *
 * It follows the chunk's header: u32 number of blocks, u32 min_needed, the three u32 of each struct block, and a u32
 * checksum. A chunk without an index has 0 in the first place, because that is the delta of its first record. */
#ifndef SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_INDEX_H
#define SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_INDEX_H

#include "nodes/queue_node/log/queue_log_internal.h"

struct block {
    uint32_t delta; /* of its first record */
    uint32_t at;    /* from the start of the chunk */
    uint32_t crc;
};

/* What this node has learned about a STORED chunk. Most chunks never have notes. */
struct chunk_notes {
    struct block *blocks; /* owned; NULL until the index is known */
    uint32_t n_blocks;
    uint32_t min_needed; /* While so many of its messages are needed, a rewrite is not worthwhile. */
    uint64_t wanted_in;  /* the round since which the sweep wants to rewrite the chunk, or 0 */
    bool needs_whole;    /* Its index or a block was missing or unreadable, so the next read is of the whole chunk. */
};

/* Returns the notes of a chunk, and creates them if it has none. */
struct chunk_notes *chunk_notes(struct chunk *c);

/* Returns the size of the index of an encoded chunk, which may exceed that of a malformed chunk. */
size_t index_bytes(slice_t chunk);

/* Inserts an index into a chunk that is about to be written, unless it is too small to need one. */
void index_insert(const struct queue_log *q, const struct part *p, const struct chunk *c, struct chunk_data *d);

/* Returns the number of records that must remain of those of `d` from `first` on, so that they are sure to be enough
 * for a chunk that has `all_bytes` of records. */
uint32_t min_needed_of(const struct chunk_data *d, uint32_t first, uint64_t all_bytes);

/* Returns true if the chunk can be read in blocks. */
bool index_applies(const struct queue_log *q, const struct chunk *c);

/* Starts to read the index, unless `max` reads are in flight. */
void index_request(struct queue_log *q, const struct part *p, const struct chunk *c, uint32_t max);

/* Returns the cached block that would have `offset`, or NULL. In that case it starts to read the block or the index,
 * unless it sets *whole to recommend reading the whole chunk. */
struct load *block_access(struct queue_log *q, const struct part *p, const struct chunk *c, uint64_t offset,
                          bool *whole);

/* Takes the result of such a read, which is empty if that failed. Returns true if it has filled in l->data. */
bool index_on_loaded(const struct part *p, struct chunk *c, struct load *l, slice_t bytes);

/* Builds the index in memory, if the whole chunk had to be read for lack of one. */
void index_on_whole(const struct queue_log *q, struct chunk *c, const struct chunk_data *d);

/* Frees the chunk's notes and its cached blocks. */
void index_forget(struct queue_log *q, struct chunk *c);

/* Counts a message that was read from a STORED chunk towards queue_log.read_credit. */
void read_credit_earn(struct queue_log *q, size_t bytes);

/* Returns true, and charges for it, if a reader may have this whole chunk although it needs at most a part. */
bool read_credit_spend(struct queue_log *q, const struct chunk *c);

#endif
