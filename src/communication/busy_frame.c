/* Encodes and decodes the BUSY frame (busy_frame.h). */
#include "communication/busy_frame.h"

#include "utils/crc32c.h"

/* This bit of the group field carries is_starved. */
static const uint32_t STARVED_BIT = UINT32_C(1) << 31;

struct frame_mac busy_frame_mac(const struct frame_mac *ordinary)
{
    struct frame_mac mac = *ordinary;
    mac.frames = UINT64_C(1) << 63; /* Ordinary frames never reach this number, so no one-time key is used twice. */
    return mac;
}

void busy_frame_put(struct buf *out, const struct busy_frame *f, struct frame_mac *mac)
{
    struct buf body = {0};
    buf_put_u8(&body, BUSY_FRAME_MARK);
    buf_put_u64(&body, f->elapsed_ms);
    buf_put_u32(&body, f->group | (f->is_starved ? STARVED_BIT : 0));
    buf_put_u64(&body, f->index);
    buf_put_u64(&body, f->term);
    if (mac->on) {
        uint8_t code[FRAME_MAC_BYTES];
        frame_mac_compute(mac, buf_slice(&body), code);
        buf_append(&body, code, sizeof code);
    }
    buf_put_u32(out, (uint32_t)body.len);
    buf_put_u32(out, crc32c(0, body.ptr, body.len));
    buf_append_slice(out, buf_slice(&body));
    buf_fini(&body);
}

bool busy_frame_get(slice_t body, struct frame_mac *mac, struct busy_frame *out)
{
    if (mac->on && !frame_mac_verify(mac, &body)) {
        return false;
    }
    struct reader r = reader_of(body);
    bool marked = reader_u8(&r) == BUSY_FRAME_MARK;
    out->elapsed_ms = reader_u64(&r);
    uint32_t group = reader_u32(&r);
    out->group = group & ~STARVED_BIT;
    out->is_starved = (group & STARVED_BIT) != 0;
    out->index = reader_u64(&r);
    out->term = reader_u64(&r);
    return marked && reader_done(&r);
}
