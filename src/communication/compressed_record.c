/* Wraps records in zstd frames (compressed_record.h). */
#include "communication/compressed_record.h"

#include "communication/backup_codec.h"
#include "utils/crc32c.h"

#include <zstd.h>

/* The archiver must keep up with a whole cluster, and higher levels save only a few percent of log entries. */
enum { LEVEL = 1 };

void compressed_record_pack(struct buf *record)
{
    struct buf packed = {0};
    size_t room = ZSTD_compressBound(record->len);
    uint8_t *head = buf_reserve(&packed, BACKUP_HEAD_BYTES + room);
    size_t size = ZSTD_compress(head + BACKUP_HEAD_BYTES, room, record->ptr, record->len, LEVEL);
    if (!ZSTD_isError(size) && BACKUP_HEAD_BYTES + size + BACKUP_TAIL_BYTES < record->len) {
        head[0] = COMPRESSED_RECORD;
        le32_put(head + 1, (uint32_t)size);
        packed.len = BACKUP_HEAD_BYTES + size;
        buf_put_u32(&packed, crc32c(0, packed.ptr, packed.len));
        buf_swap(record, &packed);
    }
    buf_fini(&packed);
}

bool compressed_record_unpack(struct buf *record, uint8_t type, size_t max_bytes)
{
    struct reader r = reader_of(buf_slice(record));
    if (reader_u8(&r) != COMPRESSED_RECORD) {
        return true;
    }
    slice_t frame = reader_bytes(&r);
    uint32_t checksum = reader_u32(&r);
    if (!reader_done(&r) || checksum != crc32c(0, record->ptr, record->len - BACKUP_TAIL_BYTES)) {
        return false;
    }
    /* The codes for an unknown size and for an invalid frame are larger than any limit. */
    unsigned long long size = ZSTD_getFrameContentSize(frame.ptr, frame.len);
    if (size == 0 || size > max_bytes) {
        return false;
    }
    struct buf plain = {0};
    bool ok = ZSTD_decompress(buf_reserve(&plain, size), size, frame.ptr, frame.len) == size && plain.ptr[0] == type;
    if (ok) {
        plain.len = size;
        buf_swap(record, &plain);
    }
    buf_fini(&plain);
    return ok;
}
