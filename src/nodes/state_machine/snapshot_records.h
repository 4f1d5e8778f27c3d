/* The records in which state machines write their snapshots (docs/internals/snapshots.md).
 *
 * A record consists of a u8 kind, a u32 length and a body. The stream of records is split into pieces at arbitrary
 * offsets, so a record may begin in one piece and end many pieces later. */
#ifndef SYN_NODES_STATE_MACHINE_SNAPSHOT_RECORDS_H
#define SYN_NODES_STATE_MACHINE_SNAPSHOT_RECORDS_H

#include "utils/buf.h"

/* Appends a record header, and returns the offset of the body. The caller appends the body and then calls
 * record_end. */
size_t record_begin(struct buf *out, uint8_t kind);
/* Fills in the length of the record whose body begins at offset `body`. The body must be smaller than 4 GiB. */
void record_end(struct buf *out, size_t body);

/* Reassembles records from pieces, and buffers at most one unfinished record. A zeroed struct is ready for use. */
struct record_reader {
    struct buf part; /* the start of a record that continues in the next piece */
    bool refused;
};
/* Handles one complete record, whose body is borrowed for the call. Returns false to reject it and stop the reader. */
typedef bool (*record_fn)(void *arg, uint8_t kind, slice_t body);
/* Calls `fn` for each record that `piece` completes. Returns false if a record has been rejected, in this piece or in
 * an earlier one. */
bool record_reader_feed(struct record_reader *r, slice_t piece, record_fn fn, void *arg);
/* Returns true if no record was rejected and the input so far ends at a record boundary. */
bool record_reader_done(const struct record_reader *r);
/* Frees the reader's buffer. */
void record_reader_fini(struct record_reader *r);

#endif
