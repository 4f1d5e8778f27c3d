/* Commands of the queue benchmark, and the quick look at their replies. */
#include "cli/bench/bench_queue_wire.h"

#include "cli/resp_client.h"
#include "communication/resp.h"
#include "utils/assert.h"

static void put_hex(uint8_t *out, uint64_t v)
{
    for (int i = QUEUE_STAMP_BYTES - 1; i >= 0; i--) {
        out[i] = (uint8_t)"0123456789abcdef"[v & 15];
        v >>= 4;
    }
}

void queue_wire_publish(struct buf *out, const char *topic, uint32_t batch, uint32_t bytes, uint64_t stamp)
{
    syn_assert(bytes >= QUEUE_STAMP_BYTES && batch > 0);
    buf_printf(out, batch > 1 ? "*%u\r\n$18\r\nQUEUE.PUBLISHBATCH\r\n" : "*%u\r\n$13\r\nQUEUE.PUBLISH\r\n", batch > 1 ? batch + 3 : 3);
    resp_bulk_str(out, topic);
    if (batch > 1) {
        resp_bulk_u64(out, batch);
    }
    for (uint32_t i = 0; i < batch; i++) {
        buf_printf(out, "$%u\r\n", bytes);
        uint8_t *payload = buf_reserve(out, bytes + 2);
        put_hex(payload, stamp);
        memset(payload + QUEUE_STAMP_BYTES, 'x', bytes - QUEUE_STAMP_BYTES);
        payload[bytes] = '\r';
        payload[bytes + 1] = '\n';
        out->len += bytes + 2;
    }
}

void queue_wire_consume(struct buf *out, const char *topic, const char *consumer, uint32_t count, uint64_t block_ms)
{
    buf_append_str(out, "*10\r\n$13\r\nQUEUE.CONSUME\r\n");
    resp_bulk_str(out, topic);
    resp_bulk_str(out, "GROUP");
    resp_bulk_str(out, QUEUE_BENCH_GROUP);
    resp_bulk_str(out, "CONSUMER");
    resp_bulk_str(out, consumer);
    resp_bulk_str(out, "COUNT");
    resp_bulk_u64(out, count);
    resp_bulk_str(out, "BLOCK");
    resp_bulk_u64(out, block_ms);
}

void queue_wire_ack(struct buf *out, const char *topic, uint32_t n, slice_t receipts)
{
    buf_printf(out, "*%u\r\n$9\r\nQUEUE.ACK\r\n", n + 4);
    resp_bulk_str(out, topic);
    resp_bulk_str(out, "GROUP");
    resp_bulk_str(out, QUEUE_BENCH_GROUP);
    buf_append_slice(out, receipts);
}

uint64_t queue_wire_stamp(slice_t payload)
{
    uint64_t v = 0;
    for (size_t i = 0; i < QUEUE_STAMP_BYTES; i++) {
        uint8_t ch = i < payload.len ? payload.ptr[i] : 0;
        if ((ch < '0' || ch > '9') && (ch < 'a' || ch > 'f')) {
            return 0;
        }
        v = v << 4 | (uint64_t)(ch <= '9' ? ch - '0' : ch - 'a' + 10);
    }
    return v;
}

slice_t queue_wire_error(slice_t reply)
{
    if (reply.len > 0 && reply.ptr[0] == '*') {
        const uint8_t *at = memmem(reply.ptr, reply.len, "\r\n-", 3);
        return at != NULL ? resp_error_word(slice_of(at + 2, reply.len - (size_t)(at + 2 - reply.ptr))) : SLICE_NONE;
    }
    return resp_error_word(reply);
}
