/* Encodes and decodes the records of a segment (archive_codec.h), which are framed like those of a backup. */
#include "communication/archive_codec.h"

#include "communication/backup_codec.h"
#include "communication/compressed_record.h"
#include "consensus/consensus.h"
#include "utils/crc32c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define MAGIC "synaxis archive\n"
enum { FORMAT = 1, FRAME_BYTES = BACKUP_HEAD_BYTES + BACKUP_TAIL_BYTES };
/* A partial mark has a flag in its switch state, and two special checksums: for a group that was skipped, and for an
 * unknown one. */
enum { PARTIAL_FLAG = 0x80, CHECKSUM_BEHIND = 0, CHECKSUM_UNKNOWN = 1 };

void archive_name(const struct archive_file *file, char name[ARCHIVE_NAME_BYTES])
{
    if (file->kind == ARCHIVE_BASE) {
        snprintf(name, ARCHIVE_NAME_BYTES, "base-%013" PRIu64 "-%013" PRIu64 ".backup", file->segment, file->wall_ms);
    } else {
        snprintf(name, ARCHIVE_NAME_BYTES, "log-%013" PRIu64 ".segment%s", file->segment,
                 file->kind == ARCHIVE_OPEN_SEGMENT ? ".unfinished" : "");
    }
}

bool archive_parse_name(const char *name, struct archive_file *file)
{
    char expected[ARCHIVE_NAME_BYTES], *rest;
    const char *dash = strchr(name, '-');
    if (dash == NULL) {
        return false;
    }
    *file = (struct archive_file){.kind = ARCHIVE_BASE, .segment = strtoull(dash + 1, &rest, 10)};
    if (*rest == '-') {
        file->wall_ms = strtoull(rest + 1, NULL, 10);
    } else {
        file->kind = strcmp(rest, ".segment") == 0 ? ARCHIVE_SEGMENT : ARCHIVE_OPEN_SEGMENT;
    }
    archive_name(file, expected);
    return strcmp(name, expected) == 0 && file->segment > 0 && file->segment < INT64_MAX && file->wall_ms < INT64_MAX;
}

static bool pass_entry(struct reader *r)
{
    reader_u64(r);
    uint8_t type = reader_u8(r);
    reader_bytes(r);
    return r->ok && type >= ENTRY_NORMAL && type <= ENTRY_VERSIONED;
}

void archive_run_skip(struct archive_run *run, uint64_t index)
{
    struct reader r = reader_of(run->entries);
    for (; run->count > 0 && run->first <= index; run->first++, run->count--) {
        pass_entry(&r);
    }
    run->entries = slice_of(r.p, reader_left(&r));
}

uint32_t archive_run_last_entry(struct archive_run run)
{
    archive_run_skip(&run, run.first + run.count - 2);
    return crc32c(0, run.entries.ptr, run.entries.len);
}

static size_t begin_record(struct buf *out, enum archive_record type)
{
    buf_put_u8(out, (uint8_t)type);
    buf_put_u32(out, 0);
    return out->len - BACKUP_HEAD_BYTES;
}

static void end_record(struct buf *out, size_t at)
{
    le32_put(out->ptr + at + 1, (uint32_t)(out->len - at - BACKUP_HEAD_BYTES));
    buf_put_u32(out, crc32c(0, out->ptr + at, out->len - at));
}

void archive_put_head(struct buf *out, const struct archive_head *head)
{
    size_t at = begin_record(out, ARCHIVE_RECORD_HEAD);
    buf_append_str(out, MAGIC);
    buf_put_u16(out, head->is_compressed ? COMPRESSED_FORMAT : FORMAT);
    buf_put_u64(out, head->archive_id);
    buf_put_u64(out, head->segment);
    buf_put_u64(out, head->chain);
    end_record(out, at);
}

void archive_put_run(struct buf *out, const struct archive_run *run)
{
    size_t at = begin_record(out, ARCHIVE_RECORD_RUN);
    buf_put_u32(out, run->group);
    buf_put_u64(out, run->first);
    buf_put_u32(out, run->count);
    buf_put_bytes(out, run->notes);
    buf_put_bytes(out, run->entries);
    end_record(out, at);
}

void archive_put_mark(struct buf *out, const struct archive_mark *mark)
{
    size_t at = begin_record(out, ARCHIVE_RECORD_MARK);
    buf_put_u64(out, mark->wall_ms);
    buf_put_u64(out, mark->cluster_id);
    buf_put_u32(out, mark->cluster_version);
    buf_put_u64(out, mark->switch_id);
    buf_put_u64(out, mark->switch_standby);
    buf_put_u8(out, (uint8_t)(mark->switch_state | (mark->is_partial ? PARTIAL_FLAG : 0)));
    for (uint32_t g = 0; g < mark->groups; g++) {
        buf_put_u64(out, mark->index[g]);
        uint32_t checksum = mark->is_partial && mark->last_entry[g] == 0 ? CHECKSUM_UNKNOWN : mark->last_entry[g];
        buf_put_u32(out, mark->is_behind[g] ? CHECKSUM_BEHIND : checksum);
        buf_put_u64(out, mark->digest[g]);
    }
    end_record(out, at);
}

void archive_put_end(struct buf *out)
{
    end_record(out, begin_record(out, ARCHIVE_RECORD_END));
}

/* Returns a reader of the record's payload. The reader has failed unless the record is intact and has this type. */
static struct reader payload_of(slice_t record, enum archive_record type)
{
    struct reader frame = reader_of(record);
    bool has_type = reader_u8(&frame) == type;
    struct reader payload = reader_of(reader_bytes(&frame));
    uint32_t checksum = reader_u32(&frame);
    payload.ok = has_type && reader_done(&frame) && checksum == crc32c(0, record.ptr, record.len - BACKUP_TAIL_BYTES);
    return payload;
}

bool archive_get_run(slice_t record, struct archive_run *run)
{
    struct reader r = payload_of(record, ARCHIVE_RECORD_RUN);
    run->group = reader_u32(&r);
    run->first = reader_u64(&r);
    run->count = reader_u32(&r);
    run->notes = reader_bytes(&r);
    run->entries = reader_bytes(&r);
    struct reader entries = reader_of(run->entries);
    for (uint32_t i = 0; i < run->count && r.ok; i++) {
        r.ok = pass_entry(&entries);
    }
    return reader_done(&r) && reader_done(&entries) && run->group < ARCHIVE_GROUPS_MAX && run->count > 0 &&
           run->first > 0 && run->first < INT64_MAX;
}

bool archive_get_mark(slice_t record, struct archive_mark *mark)
{
    struct reader r = payload_of(record, ARCHIVE_RECORD_MARK);
    mark->wall_ms = reader_u64(&r);
    mark->cluster_id = reader_u64(&r);
    mark->cluster_version = reader_u32(&r);
    mark->switch_id = reader_u64(&r);
    mark->switch_standby = reader_u64(&r);
    uint8_t state = reader_u8(&r);
    mark->switch_state = state % PARTIAL_FLAG;
    mark->is_partial = state >= PARTIAL_FLAG;
    for (mark->groups = 0; r.ok && reader_left(&r) > 0 && mark->groups < ARCHIVE_GROUPS_MAX; mark->groups++) {
        mark->index[mark->groups] = reader_u64(&r);
        uint32_t checksum = reader_u32(&r);
        mark->is_behind[mark->groups] = mark->is_partial && checksum == CHECKSUM_BEHIND;
        mark->last_entry[mark->groups] = mark->is_partial && checksum == CHECKSUM_UNKNOWN ? 0 : checksum;
        mark->digest[mark->groups] = reader_u64(&r);
        r.ok = r.ok && mark->index[mark->groups] < INT64_MAX;
    }
    return reader_done(&r) && mark->groups > 0 && mark->cluster_id != 0 && mark->wall_ms < INT64_MAX;
}

static const char *get_head(struct archive_scan *scan)
{
    struct reader r = payload_of(buf_slice(&scan->record), ARCHIVE_RECORD_HEAD);
    if (!slice_eq(reader_take(&r, sizeof MAGIC - 1), SLICE_LIT(MAGIC))) {
        return "it does not begin with a segment's header";
    }
    uint16_t format = reader_u16(&r);
    scan->head.is_compressed = format == COMPRESSED_FORMAT;
    if (format != FORMAT && !scan->head.is_compressed) {
        return "it has a newer format, and needs the Synaxis release that wrote it";
    }
    scan->head.archive_id = reader_u64(&r);
    scan->head.segment = reader_u64(&r);
    scan->head.chain = reader_u64(&r);
    return reader_done(&r) && scan->head.segment == scan->segment ? NULL : "its header does not match its name";
}

/* Decodes the record that was read. Returns NULL, or a description of the problem. */
static const char *get_record(struct archive_scan *scan)
{
    if (!compressed_record_unpack(&scan->record, ARCHIVE_RECORD_RUN, ARCHIVE_RECORD_MAX)) {
        return "a compressed record is malformed or has a wrong checksum";
    }
    slice_t record = buf_slice(&scan->record);
    if (scan->offset == 0) {
        return get_head(scan);
    }
    bool ok = record.ptr[0] == ARCHIVE_RECORD_RUN    ? archive_get_run(record, &scan->run)
              : record.ptr[0] == ARCHIVE_RECORD_MARK ? archive_get_mark(record, &scan->mark)
                                                     : payload_of(record, ARCHIVE_RECORD_END).ok;
    return ok ? NULL : "a record is malformed or has a wrong checksum";
}

enum archive_record archive_scan_next(struct archive_scan *scan)
{
    uint8_t head[BACKUP_HEAD_BYTES];
    size_t size = sizeof head;
    int64_t got = scan->read(scan->file, head, size, scan->offset);
    if (got == (int64_t)size) {
        size = (size_t)le32_get(head + 1) + FRAME_BYTES;
        if (size > ARCHIVE_RECORD_MAX) {
            scan->why = "a record has an impossible length";
            return ARCHIVE_RECORD_BAD;
        }
        buf_clear(&scan->record);
        got = scan->read(scan->file, buf_reserve(&scan->record, size), size, scan->offset);
    }
    if (got != (int64_t)size) {
        scan->why = got < 0 ? "reading it failed" : "it is cut short";
        return got < 0 ? ARCHIVE_RECORD_BAD : ARCHIVE_RECORD_SHORT;
    }
    scan->record.len = size;
    scan->why = get_record(scan);
    if (scan->why != NULL) {
        return ARCHIVE_RECORD_BAD;
    }
    scan->offset += size;
    return (enum archive_record)scan->record.ptr[0];
}

bool archive_scan_is_at_tail(const struct archive_scan *scan)
{
    uint8_t head[BACKUP_HEAD_BYTES];
    for (uint64_t at = scan->offset;; at += (uint64_t)le32_get(head + 1) + FRAME_BYTES) {
        int64_t got = scan->read(scan->file, head, sizeof head, at);
        if (got != sizeof head) {
            return got >= 0;
        }
        if (head[0] != ARCHIVE_RECORD_RUN && head[0] != COMPRESSED_RECORD) {
            return head[0] == 0; /* A power failure can leave zeros at the end of a file. */
        }
    }
}
