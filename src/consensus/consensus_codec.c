/* Bytes of what every protocol's replicas keep and exchange: entries and configurations.
 *
 * Not responsible for framing (communication/peer_codec.c) or for log records (storage/log_codec.c). */
#include "consensus/consensus.h"
#include "utils/assert.h"

void consensus_config_encode(const struct consensus_config *c, struct buf *out)
{
    syn_assert(c->count <= CONSENSUS_MEMBERS_MAX);
    buf_put_u8(out, (uint8_t)c->count);
    for (uint32_t i = 0; i < c->count; i++) {
        buf_put_u32(out, c->members[i].id);
        buf_put_u8(out, c->members[i].voter ? 1 : 0);
        buf_put_u64(out, c->members[i].disk);
    }
}

bool consensus_config_decode(slice_t s, struct consensus_config *out)
{
    struct reader r = reader_of(s);
    *out = (struct consensus_config){.count = reader_u8(&r)};
    if (!r.ok || out->count > CONSENSUS_MEMBERS_MAX) {
        return false;
    }
    for (uint32_t i = 0; i < out->count; i++) {
        struct consensus_member *m = &out->members[i];
        m->id = reader_u32(&r);
        uint8_t voter = reader_u8(&r);
        m->voter = voter == 1;
        m->disk = reader_u64(&r);
        if (!r.ok || m->id == 0 || voter > 1) {
            return false;
        }
        for (uint32_t k = 0; k < i; k++) {
            if (out->members[k].id == m->id) {
                return false;
            }
        }
    }
    return reader_done(&r);
}

void entry_encode(struct buf *out, uint64_t term, enum entry_type type, slice_t payload)
{
    syn_assert(payload.len <= UINT32_MAX - ENTRY_HEADER_BYTES);
    buf_put_u64(out, term);
    buf_put_u8(out, (uint8_t)type);
    buf_put_bytes(out, payload);
}

static bool entry_malformed(struct reader *r)
{
    r->ok = false;
    return false;
}

bool entry_decode(struct reader *r, struct entry *out)
{
    if (!r->ok || r->p == r->end) {
        return false;
    }
    if (reader_left(r) < ENTRY_HEADER_BYTES) {
        return entry_malformed(r);
    }
    const uint8_t *p = r->p;
    uint32_t len = le32_get(p + 9);
    if (p[8] < ENTRY_NORMAL || p[8] > ENTRY_CHECKPOINT || len > reader_left(r) - ENTRY_HEADER_BYTES) {
        return entry_malformed(r);
    }
    out->index = 0;
    out->term = le64_get(p);
    out->type = (enum entry_type)p[8];
    out->payload = slice_of(p + ENTRY_HEADER_BYTES, len);
    r->p += ENTRY_HEADER_BYTES + len;
    return true;
}
