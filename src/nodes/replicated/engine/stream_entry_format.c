/* Steps through entry IDs, and writes entries to replies as Redis does (stream_entry_format.h). */
#include "nodes/replicated/engine/stream_entry_format.h"

#include "communication/resp_fields.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/queue_node/machine/message.h"
#include "utils/number.h"

bool stream_id_next(struct stream_id *id)
{
    if (++id->seq == 0) {
        id->ms++;
    }
    return id->ms != 0 || id->seq != 0;
}

bool stream_id_before(struct stream_id *id)
{
    if (id->ms == 0 && id->seq == 0) {
        return false;
    }
    id->ms -= id->seq == 0;
    id->seq--;
    return true;
}

void put_stream_fields(struct buf *b, slice_t body)
{
    struct reader r = reader_of(body);
    uint32_t n = reader_u32(&r);
    /* The count is not trusted, because a node of another version may have published the message. */
    n = n <= reader_left(&r) / sizeof(uint32_t) ? n : 0;
    resp_array(b, n);
    for (uint32_t i = 0; i < n; i++) {
        resp_bulk(b, reader_bytes(&r));
    }
}

/* Appends a message of QUEUE.PUBLISH as the fields of a stream entry. */
static void put_native_fields(struct buf *b, slice_t body)
{
    struct message msg;
    slice_t name, value;
    message_get(body, &msg);
    resp_array(b, 2 + 2 * msg.has_key + 2 * msg.n_headers);
    resp_field_bulk(b, "payload", msg.payload);
    if (msg.has_key) {
        resp_field_bulk(b, "key", msg.key);
    }
    struct reader r = reader_of(msg.headers);
    for (uint32_t i = 0; i < msg.n_headers && message_next_header(&r, &name, &value); i++) {
        resp_bulk(b, name);
        resp_bulk(b, value);
    }
}

void put_stream_id(struct buf *b, struct stream_id id)
{
    uint8_t text[2 * NUMBER_DIGITS_MAX + 1];
    size_t len = number_digits(text, id.ms);
    text[len++] = '-';
    len += number_digits(text + len, id.seq);
    resp_bulk(b, slice_of(text, len));
}

void put_stream_entry(struct buf *b, const struct queue_message *m)
{
    resp_array(b, 2);
    put_stream_id(b, m->id);
    if (m->flags == 255) {
        resp_null(b);
    } else if (m->flags & MESSAGE_FIELDS) {
        put_stream_fields(b, m->body);
    } else {
        put_native_fields(b, m->body);
    }
}

void put_streams_head(struct buf *b, int proto, uint32_t n)
{
    if (proto == 3) {
        resp_map(b, n);
    } else {
        resp_array(b, n);
    }
}

void put_streams_key(struct buf *b, int proto, slice_t key)
{
    if (proto != 3) {
        resp_array(b, 2);
    }
    resp_bulk(b, key);
}

void put_deleted_entry(struct buf *b, int proto, struct stream_id id)
{
    resp_array(b, 2);
    put_stream_id(b, id);
    put_null_array(b, proto);
}

void put_pending_entry(struct buf *b, const struct pending_info *p)
{
    resp_array(b, 4);
    put_stream_id(b, p->id);
    resp_bulk(b, p->consumer);
    resp_int(b, (int64_t)p->idle_ms);
    resp_int(b, p->deliveries);
}
