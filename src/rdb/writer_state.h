/* The functions that the writer's files share. This header is private to the codec. */
#ifndef SYN_RDB_WRITER_STATE_H
#define SYN_RDB_WRITER_STATE_H

#include "rdb/format.h"
#include "rdb/writer.h"

void rdb_put_length(struct buf *out, uint64_t length);
void rdb_put_string(struct buf *out, slice_t string);

/* Completes the body of a stream, and chooses its encoding and version. */
void rdb_end_stream(struct rdb_value *v);
void rdb_free_stream(struct stream_writer *s);

#endif
