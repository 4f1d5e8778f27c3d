/* Decodes and verifies the byte stream in which a snapshot travels to a peer or into a backup (docs/internals/disk.md,
 * "A snapshot on its way to a peer"). The decoder reads the snapshot file's own bytes, in pieces of any length, and
 * skips the attached backlog files. Every store uses this format, which embedded/snapshot_file.h defines. */
#ifndef SYN_STORAGE_SNAPSHOT_STREAM_H
#define SYN_STORAGE_SNAPSHOT_STREAM_H

#include "utils/buf.h"

/* The caller sets the first three fields to what it expects, and zeroes the others. */
struct snapshot_decoder {
    uint32_t group;
    uint64_t index, term;
    bool ended;              /* The trailer has been verified. */
    const char *error;       /* Why the stream was refused, or NULL. */
    struct buf attached;     /* The header's list of backlog files: u64 number and u64 length for each. */
    uint64_t header_bytes;   /* The length of the header and its list, or 0 until they are complete. */
    uint64_t attached_bytes; /* The total length of the backlog files. */
    uint64_t file_bytes;     /* The length of the records that have been verified. */
    uint64_t content_bytes;  /* The uncompressed length of those records. */
    uint32_t file_crc, chunks;
    struct buf record; /* The bytes received so far of the next record: the header, a chunk or the trailer. */
};

/* Consumes bytes from the front of *in, up to the end of the next record. If that completes a chunk, its content, at
 * most 1 MiB, is verified and appended to `content`. Returns false and sets d->error if the bytes are damaged. */
bool snapshot_decode(struct snapshot_decoder *d, slice_t *in, struct buf *content);

/* Returns the offset in the snapshot file of the next byte that the decoder needs. */
uint64_t snapshot_decoder_file_offset(const struct snapshot_decoder *d);

/* Returns the offset of the same byte in the stream, which has the backlog files after the header. */
uint64_t snapshot_decoder_stream_offset(const struct snapshot_decoder *d);

/* Sets *offset to the stream offset at which backlog file `file` begins, and *bytes to its length. Returns false if the
 * header does not list that file. */
bool snapshot_decoder_find_file(const struct snapshot_decoder *d, uint64_t file, uint64_t *offset, uint64_t *bytes);

/* Frees the decoder's memory. */
void snapshot_decoder_fini(struct snapshot_decoder *d);

#endif
