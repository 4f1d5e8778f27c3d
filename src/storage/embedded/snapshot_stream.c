/* Decodes a snapshot file from pieces that are handed to it (storage/snapshot_stream.h). Every length is checked
 * against a constant before memory is allocated for it. */
#include "storage/snapshot_stream.h"

#include "storage/embedded/embedded_private.h"
#include "utils/crc32c.h"

#include <zstd.h>

enum { TERM_AT = 24, FILE_COUNT_AT = 32, PAIR_BYTES = 16, CRC_BYTES = 4 };

/* Returns the length of the next record, as far as its first bytes reveal it. For an impossible length it returns what
 * has arrived, so that the record is checked, and refused, at once. */
static size_t record_length(const struct snapshot_decoder *d)
{
    const struct buf *r = &d->record;
    if (d->header_bytes == 0) {
        size_t files = r->len < SNAPSHOT_HEADER_BYTES ? 0 : le32_get(r->ptr + FILE_COUNT_AT);
        bool has_list = files > 0 && files <= SNAPSHOT_ATTACHED_MAX;
        return SNAPSHOT_HEADER_BYTES + (has_list ? files * PAIR_BYTES + CRC_BYTES : 0);
    }
    if (r->len < SNAPSHOT_CHUNK_HEADER_BYTES) {
        return SNAPSHOT_CHUNK_HEADER_BYTES;
    }
    if (le32_get(r->ptr) == 0) {
        return SNAPSHOT_END_BYTES;
    }
    size_t stored = le32_get(r->ptr + 4);
    return SNAPSHOT_CHUNK_HEADER_BYTES + (stored <= ZSTD_compressBound(SNAPSHOT_CHUNK_MAX) ? stored : 0);
}

static const char *decode_header(struct snapshot_decoder *d)
{
    const char *why = NULL;
    if (snapshot_get_header(buf_slice(&d->record), d->group, d->index, &d->attached, &why) == SIZE_MAX) {
        return why;
    }
    d->header_bytes = d->record.len;
    d->attached_bytes = backlog_total(buf_slice(&d->attached));
    return le64_get(d->record.ptr + TERM_AT) == d->term ? NULL : "it has another term";
}

static const char *decode_chunk(struct snapshot_decoder *d, struct buf *content)
{
    const uint8_t *head = d->record.ptr;
    size_t length = le32_get(head);
    slice_t stored = slice_of(head + SNAPSHOT_CHUNK_HEADER_BYTES, d->record.len - SNAPSHOT_CHUNK_HEADER_BYTES);
    if (length > SNAPSHOT_CHUNK_MAX || stored.len != le32_get(head + 4)) {
        return "the length of a chunk is wrong";
    }
    const char *why = snapshot_get_chunk(d->chunks, head, stored, buf_reserve(content, length));
    if (why == NULL) {
        content->len += length;
        d->content_bytes += length;
        d->chunks++;
    }
    return why;
}

static const char *decode_trailer(struct snapshot_decoder *d)
{
    struct buf expected = {0};
    snapshot_put_end(&expected, d->chunks, d->content_bytes, d->file_bytes, d->file_crc);
    d->ended = slice_eq(buf_slice(&expected), buf_slice(&d->record));
    buf_fini(&expected);
    return d->ended ? NULL : "the checksum of the file is wrong";
}

bool snapshot_decode(struct snapshot_decoder *d, slice_t *in, struct buf *content)
{
    if (d->ended && in->len > 0) {
        d->error = "bytes follow its end";
    }
    for (size_t length; d->error == NULL && (length = record_length(d)) > d->record.len;) {
        if (in->len == 0) {
            return true;
        }
        size_t take = length - d->record.len < in->len ? length - d->record.len : in->len;
        buf_append(&d->record, in->ptr, take);
        *in = slice_of(in->ptr + take, in->len - take);
    }
    if (d->error != NULL) {
        return false;
    }
    if (d->header_bytes == 0) {
        d->error = decode_header(d);
    } else {
        d->error = le32_get(d->record.ptr) == 0 ? decode_trailer(d) : decode_chunk(d, content);
    }
    if (d->error == NULL) {
        d->file_crc = crc32c(d->file_crc, d->record.ptr, d->record.len);
        d->file_bytes += d->record.len;
        buf_clear(&d->record);
    }
    return d->error == NULL;
}

uint64_t snapshot_decoder_file_offset(const struct snapshot_decoder *d)
{
    return d->file_bytes + d->record.len;
}

uint64_t snapshot_decoder_stream_offset(const struct snapshot_decoder *d)
{
    return snapshot_decoder_file_offset(d) + d->attached_bytes;
}

bool snapshot_decoder_find_file(const struct snapshot_decoder *d, uint64_t file, uint64_t *offset, uint64_t *bytes)
{
    *offset = d->header_bytes;
    for (size_t at = 0; at < d->attached.len; at += PAIR_BYTES) {
        *bytes = le64_get(d->attached.ptr + at + 8);
        if (le64_get(d->attached.ptr + at) == file) {
            return true;
        }
        *offset += *bytes;
    }
    return false;
}

void snapshot_decoder_fini(struct snapshot_decoder *d)
{
    buf_fini(&d->attached);
    buf_fini(&d->record);
}
