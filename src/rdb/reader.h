/* Reads an RDB file or a DUMP payload, one item at a time (rdb.h). The input is untrusted.
 *
 * The reader holds only the current element or packed node, and the pending entries of the current consumer group. It
 * validates everything that it can in that space, including the order and the counters of a stream. It does not detect
 * a repeated key, member, field, group or consumer, and it passes on a collection without elements.
 *
 * Replicas run this code for RESTORE. A change to the payloads that it accepts, or to its errors about them, therefore
 * needs a new cluster version. */
#ifndef SYN_RDB_READER_H
#define SYN_RDB_READER_H

#include "rdb/rdb.h"

enum rdb_status {
    RDB_READING,
    RDB_DONE, /* the input was complete, and its checksum was correct or disabled */
    RDB_TRUNCATED,
    RDB_CORRUPT,
    RDB_BAD_CHECKSUM,
    RDB_UNKNOWN_FORMAT, /* a version or a type that the reader can neither decode nor pass over */
    RDB_TOO_LARGE,
};

/* Returns the next bytes of the input, which must stay valid until the next call. It may block. An empty slice means
 * that the input has ended or failed. It is called only when the file needs at least one more byte. */
typedef slice_t (*rdb_source)(void *arg);

struct rdb_reader;

/* Starts to read a file. A string or a packed node of more than `max_string_bytes` ends it with RDB_TOO_LARGE. The
 * checksum is at the end, so the items of a damaged file may be wrong before the reader can tell. */
struct rdb_reader *rdb_read_file(rdb_source source, void *arg, uint64_t max_string_bytes);

/* Starts to read a DUMP payload, which is borrowed and yields one key. Its version and checksum are checked at once.
 * If its strings, decompressed, total more than `max_total_bytes`, it ends with RDB_TOO_LARGE. */
struct rdb_reader *rdb_read_payload(slice_t payload, uint64_t max_total_bytes);

/* Returns true if a payload claims to hold a stream. It is not validated. */
bool rdb_payload_is_stream(slice_t payload);

void rdb_reader_free(struct rdb_reader *r);

/* Returns the next item, which is valid until the next call, or NULL once the status is no longer RDB_READING. */
const struct rdb_item *rdb_next(struct rdb_reader *r);

enum rdb_status rdb_reader_status(const struct rdb_reader *r);

/* Describes a failure in printable ASCII, such as: the data is truncated (at byte 512, in key "a" of database 0). */
const char *rdb_reader_error(const struct rdb_reader *r);

/* Returns the total size of the strings that the reader has decoded. */
uint64_t rdb_reader_decoded_bytes(const struct rdb_reader *r);

/* Returns the unconsumed part of the source's latest slice. After RDB_DONE, these are the bytes after the file. */
slice_t rdb_reader_rest(const struct rdb_reader *r);

#endif
