/* Compresses single records of an archive's segments and bases (docs/internals/archive.md, "Compression"). */
#ifndef SYN_COMMUNICATION_COMPRESSED_RECORD_H
#define SYN_COMMUNICATION_COMPRESSED_RECORD_H

#include "utils/buf.h"

enum {
    /* The type of a record whose payload is a zstd frame that holds another whole record. */
    COMPRESSED_RECORD = 'Z',
    /* The format number in the header of a file that may have such records. */
    COMPRESSED_FORMAT = 2,
};

/* Replaces the one record in `record` with a compressed record, if that is shorter. */
void compressed_record_pack(struct buf *record);

/* Replaces a compressed record with the one inside it, which the caller must still check, and leaves any other record
 * as it is. Returns false if it is damaged, or if its content has another type than `type` or exceeds `max_bytes`. */
bool compressed_record_unpack(struct buf *record, uint8_t type, size_t max_bytes);

#endif
