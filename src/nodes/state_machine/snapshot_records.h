/* Records: what the state machines' part of a snapshot is made of (docs/internals/snapshots.md).
 *
 * u8 kind, u32 length, body. A stream of them is cut into pieces anywhere: a record may begin in one and end many
 * pieces later. */
#ifndef SYN_NODES_STATE_MACHINE_SNAPSHOT_RECORDS_H
#define SYN_NODES_STATE_MACHINE_SNAPSHOT_RECORDS_H

#include "utils/buf.h"

/* Returns where the body begins, for record_end. Its fields are appended in between; together at most 4 GiB - 1. */
size_t record_begin(struct buf *out, uint8_t kind);
void record_end(struct buf *out, size_t body);

/* A reader of pieces. Zeroed: nothing was read yet. It holds no more than one unfinished record. */
struct record_reader {
    struct buf part; /* of a record that goes on in the next piece */
    bool refused;
};
/* One whole record; the body is borrowed for the call. False: it is refused, and so is all that follows. */
typedef bool (*record_fn)(void *arg, uint8_t kind, slice_t body);
/* False: a record was refused, in this piece or in an earlier one. */
bool record_reader_feed(struct record_reader *r, slice_t piece, record_fn fn, void *arg);
/* Nothing was refused and the last record is complete. */
bool record_reader_done(const struct record_reader *r);
void record_reader_fini(struct record_reader *r);

#endif
