/* Implements queue_query_format.h. */
#include "nodes/queue_node/machine/queue_query_format.h"

#include "nodes/queue_node/machine/queue_description.h"

enum { MESSAGE_NAME_BYTES = 12 };

/* Returns the flags without which a leader of release 0.10.0 would leave out the last fields of the reply's rows. */
static uint8_t whole_row_flags(const struct queue_query *q)
{
    enum { WITH_LIMITS = 8, WITH_DETAILS = 16 };
    return q->kind == QQ_INFO && q->by_id               ? WITH_LIMITS | WITH_DETAILS
           : q->kind == QQ_STATES || q->kind == QQ_SCAN ? WITH_DETAILS
                                                        : 0;
}

static bool kind_exists(enum queue_query_kind kind)
{
    return (kind >= QQ_TOPIC && kind <= QQ_PENDING) || kind == QQ_FETCH || (kind >= QQ_STREAM && kind < QQ_MAX);
}

void queue_query_encode(struct buf *out, const struct queue_query *q)
{
    buf_put_u8(out, (uint8_t)q->kind);
    buf_put_bytes(out, q->name);
    buf_put_u64(out, q->topic);
    buf_put_u32(out, q->partition);
    buf_put_u8(out, (uint8_t)(q->by_id | q->reverse << 1 | q->omits_bodies << 2 | whole_row_flags(q)));
    stream_id_write(out, q->first);
    stream_id_write(out, q->last);
    buf_put_u32(out, q->count);
    buf_put_u32(out, q->wait_ms);
    buf_put_bytes(out, q->ids);
}

bool queue_query_decode(slice_t bytes, struct queue_query *q)
{
    struct reader r = reader_of(bytes);
    q->kind = (enum queue_query_kind)reader_u8(&r);
    q->name = reader_bytes(&r);
    q->topic = reader_u64(&r);
    q->partition = reader_u32(&r);
    uint8_t flags = reader_u8(&r);
    q->by_id = flags & 1;
    q->reverse = flags >> 1 & 1;
    q->omits_bodies = flags >> 2 & 1;
    q->first = stream_id_read(&r);
    q->last = stream_id_read(&r);
    q->count = reader_u32(&r);
    q->wait_ms = reader_u32(&r);
    q->ids = reader_bytes(&r);
    size_t each = q->kind == QQ_FETCH      ? sizeof(uint64_t)
                  : q->kind == QQ_STATES   ? MESSAGE_NAME_BYTES
                  : q->kind == QQ_DESCRIBE ? MESSAGE_NAME_ROW_BYTES
                                           : 0;
    bool ids_ok = each == 0 || q->ids.len == (size_t)q->count * each;
    return reader_done(&r) && kind_exists(q->kind) && ids_ok;
}
