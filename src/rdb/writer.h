/* Writes DUMP payloads and RDB files.
 *
 * Each value gets the oldest encoding that can hold it, so that as many servers as possible accept it. The exception is
 * a consumer's active time, a statistic that alone would require Redis 7.2, and is left out. Nothing is compressed,
 * because liblzf's output is not repeatable and every replica must produce the same bytes. */
#ifndef SYN_RDB_WRITER_H
#define SYN_RDB_WRITER_H

#include "rdb/rdb.h"
#include "utils/buf.h"

/* A value that is being encoded. The caller sets `type` in a zeroed struct, adds the parts, and calls rdb_value_end().
 * The encoded value is then `head` followed by `body`. */
struct rdb_value {
    enum rdb_type type;
    /* Unless the value is a hash, the caller may at any time move the bytes of `body` elsewhere, such as to a file. */
    struct buf head, body;
    uint64_t count;   /* the number of elements, or of a stream's nodes */
    uint32_t version; /* the RDB version that the ended value needs */
    /* The remaining fields are private. */
    uint8_t encoding;
    struct stream_writer *stream;
};

/* Adds an element, which must not repeat an earlier member or field. The elements of a string are concatenated. */
void rdb_add_element(struct rdb_value *v, const struct rdb_element *element);

/* Adds an entry with at least one field, and with a greater ID than the previous one. A stream's entries, its groups
 * and its counters may be added in any order. The length is counted, so info->length is ignored. */
void rdb_add_entry(struct rdb_value *v, const struct rdb_stream_entry *entry);
void rdb_set_stream_info(struct rdb_value *v, const struct rdb_stream_info *info);
void rdb_add_group(struct rdb_value *v, const struct rdb_stream_group *group);

/* Adds a consumer to the latest group. */
void rdb_add_consumer(struct rdb_value *v, const struct rdb_stream_consumer *consumer);

/* Adds a pending entry to the latest group. Either its consumer is the latest one, or the others were added in the
 * order of their names. Returns false if there is no such consumer. */
bool rdb_add_pending(struct rdb_value *v, slice_t consumer, const struct rdb_stream_pending *pending);

void rdb_value_end(struct rdb_value *v);
void rdb_value_fini(struct rdb_value *v);

/* Appends an ended value as a DUMP payload, which takes rdb_payload_bytes(). */
void rdb_put_payload(struct buf *out, const struct rdb_value *v);
size_t rdb_payload_bytes(const struct rdb_value *v);

/* A file consists of a header with the highest version of its values (0 if there are none), each database followed by
 * its keys, and the end. rdb_put_key() appends all that precedes the body of an ended value. rdb_put_end() takes the
 * checksum of all previous bytes. */
void rdb_put_header(struct buf *out, uint32_t version);
void rdb_put_database(struct buf *out, uint64_t database);
void rdb_put_key(struct buf *out, slice_t name, uint64_t expires_ms, const struct rdb_value *v);
void rdb_put_end(struct buf *out, uint64_t checksum);

/* Returns the first release of Redis that reads a version which this writer produces, such as "7.0". */
const char *rdb_oldest_redis(uint32_t version);

#endif
