/* Where a group's messages are on this node: in memory while they are young, in backlog files once they are not (docs/internals/queue.md, "The log is
 * the queue").
 *
 * Node-local: two replicas with equal state machines may keep their messages in different files. A message that is consumed soon is never
 * written here: it was written once, in the write-ahead log. What is still needed when the group makes a snapshot, or when the memory
 * for young messages is full, is written in chunks: consecutive messages of one partition, with a checksum.
 *
 * Pure: it asks for reads and writes through its callbacks and is told when they are done, later: no callback calls back into it. */
#ifndef SYN_NODES_QUEUE_QUEUE_LOG_H
#define SYN_NODES_QUEUE_QUEUE_LOG_H

#include "nodes/queue_node/machine/queue_sm.h"

struct queue_log_options {
    uint64_t file_base;         /* numbers of this process's files begin here; unique among all nodes and starts */
    uint32_t chunk_bytes;       /* a chunk is closed at this size, default 256 KiB */
    uint32_t fragment_bytes;    /* The size of a long message's fragments, by default 8 chunks. It must be equal on all replicas, which exchange them. */
    uint64_t young_bytes;       /* more than this young: the oldest chunks are written, so many at a time; default 8 MiB */
    uint64_t cache_bytes;       /* chunks read back are kept up to this, least recently used first out, default 4 MiB */
    uint64_t file_bytes;        /* a file is closed at this size, default 16 MiB */
    void *arg;
    /* At the end of the file so far, whole sectors of 512 bytes; answered by queue_log_written. After a failure the file is left alone: a new one is begun. */
    void (*write)(void *arg, uint64_t file, uint64_t offset, struct buf *take_data);
    void (*read)(void *arg, uint64_t file, uint64_t offset, uint32_t bytes);         /* answered by queue_log_loaded */
    /* Reads at once, into the empty buffer `out`. Returns false if it cannot. */
    bool (*read_now)(void *arg, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out);
    bool (*needed)(void *arg, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to); /* queue_sm_needs */
    /* Returns true if chunks may be rewritten, and get an index. If it is NULL, the next two fields are unused. */
    bool (*compacts)(void *arg);
    uint64_t (*count_needed)(void *arg, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to, uint64_t *work); /* queue_sm_count_needed */
    uint64_t slack_bytes;       /* Files may exceed one and a half times their living chunks by so much. */
    /* Where replicas may lie: 32 bytes that name these. All replicas then have the same chunks, and queue_log_bft_snapshot of queue_log_bft.h takes the place of queue_log_snapshot. */
    void (*digest)(void *arg, slice_t bytes, uint8_t *out);
};
struct queue_log;
struct queue_log *queue_log_new(const struct queue_log_options *o);
void queue_log_free(struct queue_log *q);

/* Offsets of a partition rise; gaps are fine (a trimmed or restored start). A restored table that claims to have the offset already loses
 * what it has from there on. */
void queue_log_append(struct queue_log *q, const struct queue_appended *m);
/* Works like queue_log_append, but stores a long message in fragments, which only queue_log_read joins. */
void queue_log_append_split(struct queue_log *q, const struct queue_appended *m);
/* Chunks that end below start go, unless options.needed says that something in them is still needed (then a later trim or tidy takes them).
 * UINT64_MAX: the whole partition goes, whatever is needed. */
void queue_log_trim(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t start);

/* Reads every chunk that is on disk (fetch: false when it is not there); those that are not what they were are told of and dropped. Nobody else uses the log meanwhile. */
void queue_log_drop_lost(struct queue_log *q, bool (*fetch)(void *arg, uint64_t file, uint32_t at, uint32_t bytes, struct buf *out),
                         void (*lost)(void *arg, uint64_t topic, uint32_t partition, uint64_t first, uint64_t last), void *arg);

enum queue_log_got { QUEUE_LOG_OK, QUEUE_LOG_GONE /* trimmed, or was never here */, QUEUE_LOG_LOADING /* asked for: ask again when told */,
                     QUEUE_LOG_DAMAGED /* its chunk cannot be read or its checksum is wrong */ };
enum { MESSAGE_CONTINUES = 64 }; /* in queue_message.flags, together with enum message_flags: the body is only the first fragment */
struct queue_message { uint64_t offset; struct stream_id id; uint8_t flags; slice_t body; }; /* body: borrowed until the next call */
enum queue_log_got queue_log_get(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t offset, struct queue_message *out);

/* Collects the fragments of a message, if necessary over several calls. It starts zeroed, and its owner frees `body`. */
struct message_reader {
    bool blocks; /* Missing chunks are loaded with options.read_now, so the result is never QUEUE_LOG_LOADING. */
    uint64_t topic, offset;
    uint32_t partition;
    uint32_t fragments; /* how many fragments of that message are in `body` */
    struct buf body;
};
/* Works like queue_log_get, but returns a whole message instead of its first fragment. */
enum queue_log_got queue_log_read(struct queue_log *q, struct message_reader *r, uint64_t topic, uint32_t partition, uint64_t offset,
                                  struct queue_message *out);

/* Answers to write and read; one that nothing waits for is ignored. Not ok: kept in memory, written again later (elsewhere); not readable until
 * tidy has come by, then tried again. */
void queue_log_written(struct queue_log *q, uint64_t file, uint64_t offset, bool ok);
void queue_log_loaded(struct queue_log *q, uint64_t file, uint64_t offset, slice_t data, bool ok);

uint64_t queue_log_young_bytes(const struct queue_log *q); /* in memory and not written: what back-pressure looks at */

/* A snapshot: everything still needed is closed and handed to write; out gets the table of chunks, files the pairs (u64 file, u64 bytes)
 * that the snapshot needs, ascending. The caller makes them durable before the snapshot counts; if a write to one of them fails until then, the
 * snapshot must not count. */
void queue_log_snapshot(struct queue_log *q, struct buf *out, struct buf *files);
/* Into an empty queue_log: the table as written above. False: malformed, and it is empty again. */
bool queue_log_restore(struct queue_log *q, slice_t table);
/* Numbers (u64 each, ascending) of the files that this queue_log still refers to or is writing, and of those that its newest snapshot named:
 * with those of the newest durable snapshot, all that must be kept. */
void queue_log_files(struct queue_log *q, struct buf *out);
/* pinned: bytes of files in which nothing lives, that only the newest snapshot names. gone: of files that queue_log_files no longer named. all: of all its files. */
struct queue_log_reclaimable { uint64_t pinned, gone, all; };
void queue_log_reclaimable(const struct queue_log *q, struct queue_log_reclaimable *out);
/* Call it once a second. It begins a round of the sweep, which drops, rewrites and moves chunks (queue_log_compaction.h), and lets
 * failed reads and writes be tried again. */
void queue_log_tidy(struct queue_log *q);
/* Asserts every invariant (queue_log_internal.h); O(everything). */
void queue_log_check(const struct queue_log *q);

#endif
