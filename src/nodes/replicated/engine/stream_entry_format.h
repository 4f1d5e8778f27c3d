/* The IDs of a stream's entries, and the form that entries have in replies. */
#ifndef SYN_NODES_REPLICATED_ENGINE_STREAM_ENTRY_FORMAT_H
#define SYN_NODES_REPLICATED_ENGINE_STREAM_ENTRY_FORMAT_H

#include "nodes/queue_node/log/queue_log.h"

/* Steps to the next or the previous possible ID. Returns false if there is none. */
bool stream_id_next(struct stream_id *id);
bool stream_id_before(struct stream_id *id);

static inline bool stream_id_less(struct stream_id a, struct stream_id b)
{
    return a.ms < b.ms || (a.ms == b.ms && a.seq < b.seq);
}

/* --- Replies */

/* Appends [field, value ...] for the body of a message with MESSAGE_FIELDS. */
void put_stream_fields(struct buf *b, slice_t body);

/* Appends "ms-seq". */
void put_stream_id(struct buf *b, struct stream_id id);

/* Appends [id, [field, value ...]]. The fields of a message of QUEUE.PUBLISH are its payload, key and headers. */
void put_stream_entry(struct buf *b, const struct queue_message *m);

/* Appends [id, null], which stands for a pending entry that has been deleted. */
void put_deleted_entry(struct buf *b, int proto, struct stream_id id);

/* Appends one row of the extended form of XPENDING. */
void put_pending_entry(struct buf *b, const struct pending_info *p);

/* XREAD and XREADGROUP reply with a map of keys in RESP3, and with an array of pairs in RESP2. */
void put_streams_head(struct buf *b, int proto, uint32_t n);
void put_streams_key(struct buf *b, int proto, slice_t key);

/* Cluster version 8 refuses a range of entries that has more bytes than this. */
enum { OLD_RANGE_BYTES_MAX = 3 * 1024 * 1024 };
#define RANGE_TOO_LARGE "the reply would be larger than %u MB: ask with COUNT, and go on behind the last id"

#endif
