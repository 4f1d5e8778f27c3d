/* Encodes and decodes backup records (see backup_codec.h). A record is a u8 type, a u32 length, that many bytes, and a
 * u32 CRC32C of the record's preceding bytes. Integers are little-endian. */
#include "communication/backup_codec.h"

#include "communication/compressed_record.h"
#include "utils/crc32c.h"

static const char MAGIC[] = BACKUP_MAGIC;

void backup_digest_begin(struct backup_digest *d)
{
    crypto_hash_sha256_init(&d->state);
}

/* Computes the digest of all records added so far. It works on a copy, so that more can be added to `d`. */
static void digest_so_far(const struct backup_digest *d, uint8_t out[crypto_hash_sha256_BYTES])
{
    crypto_hash_sha256_state copy = d->state;
    crypto_hash_sha256_final(&copy, out);
}

void backup_put(struct buf *out, const struct backup_record *r, struct backup_digest *d)
{
    size_t at = out->len;
    uint8_t digest[crypto_hash_sha256_BYTES];
    buf_put_u8(out, (uint8_t)r->type);
    buf_put_u32(out, 0);
    if (r->type == BACKUP_HEAD) {
        buf_append(out, MAGIC, sizeof MAGIC - 1);
        buf_put_u16(out, r->format != 0 ? r->format : BACKUP_FORMAT);
        buf_put_u32(out, r->groups);
        buf_put_u32(out, r->cluster_version);
        buf_put_u64(out, r->wall_ms);
        buf_put_bytes(out, r->fixed_settings);
        buf_put_bytes(out, r->cluster);
    } else if (r->type == BACKUP_GROUP) {
        buf_put_u32(out, r->group);
        buf_put_u64(out, r->index);
        buf_put_u64(out, r->term);
    } else if (r->type == BACKUP_DATA) {
        buf_append_slice(out, r->data);
    } else {
        digest_so_far(d, digest);
        buf_put_u64(out, r->wall_ms);
        buf_append(out, digest, sizeof digest);
    }
    le32_put(out->ptr + at + 1, (uint32_t)(out->len - at - BACKUP_HEAD_BYTES));
    buf_put_u32(out, crc32c(0, out->ptr + at, out->len - at));
    crypto_hash_sha256_update(&d->state, out->ptr + at, out->len - at);
}

size_t backup_record_size(const uint8_t head[BACKUP_HEAD_BYTES])
{
    uint32_t n = le32_get(head + 1);
    bool known = head[0] == BACKUP_HEAD || head[0] == BACKUP_GROUP || head[0] == BACKUP_DATA || head[0] == BACKUP_END ||
                 head[0] == COMPRESSED_RECORD;
    return known && n <= BACKUP_DATA_MAX ? (size_t)BACKUP_HEAD_BYTES + n + BACKUP_TAIL_BYTES : 0;
}

static const char *get_head(struct reader *in, struct backup_record *r)
{
    slice_t magic = reader_take(in, sizeof MAGIC - 1);
    r->format = reader_u16(in);
    if (!in->ok || !slice_eq(magic, slice_of(MAGIC, sizeof MAGIC - 1))) {
        return "the file is not a Synaxis backup";
    }
    if (r->format != BACKUP_FORMAT && r->format != COMPRESSED_FORMAT) {
        return "the backup has a newer format: restore it with the Synaxis release that wrote it";
    }
    r->groups = reader_u32(in);
    r->cluster_version = reader_u32(in);
    r->wall_ms = reader_u64(in);
    r->fixed_settings = reader_bytes(in);
    r->cluster = reader_bytes(in);
    return NULL;
}

const char *backup_get(slice_t bytes, struct backup_record *r, struct backup_digest *d)
{
    *r = (struct backup_record){0};
    if (bytes.len < BACKUP_HEAD_BYTES + BACKUP_TAIL_BYTES || bytes.len != backup_record_size(bytes.ptr) ||
        crc32c(0, bytes.ptr, bytes.len - BACKUP_TAIL_BYTES) != le32_get(bytes.ptr + bytes.len - BACKUP_TAIL_BYTES)) {
        return "a checksum is wrong";
    }
    struct reader in =
        reader_of(slice_of(bytes.ptr + BACKUP_HEAD_BYTES, bytes.len - BACKUP_HEAD_BYTES - BACKUP_TAIL_BYTES));
    uint8_t digest[crypto_hash_sha256_BYTES];
    const char *why = NULL;
    r->type = (enum backup_type)bytes.ptr[0];
    if (r->type == BACKUP_HEAD) {
        why = get_head(&in, r);
    } else if (r->type == BACKUP_GROUP) {
        r->group = reader_u32(&in);
        r->index = reader_u64(&in);
        r->term = reader_u64(&in);
    } else if (r->type == BACKUP_DATA) {
        r->data = reader_take(&in, reader_left(&in));
    } else if (r->type != BACKUP_END) {
        why = "a compressed record is malformed"; /* The caller has unpacked the intact ones. */
    } else {
        digest_so_far(d, digest);
        r->wall_ms = reader_u64(&in);
        slice_t stored = reader_take(&in, sizeof digest);
        why = in.ok && memcmp(stored.ptr, digest, sizeof digest) != 0
                  ? "the backup's digest does not match its contents"
                  : NULL;
    }
    crypto_hash_sha256_update(&d->state, bytes.ptr, bytes.len);
    return why != NULL ? why : reader_done(&in) ? NULL : "a record is malformed";
}
