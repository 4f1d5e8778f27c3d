/* How messages, their ids and their receipts look in replies: to QUEUE.CONSUME and QUEUE.PEEK as maps.
 *
 * Not here: what HTTP answers (http_queue_view.c), and who is given what (queue_consume.c). */
#include "nodes/queue_node/doors/queue_door.h"

void put_headers(struct buf *b, const struct message *msg)
{
    struct reader r = reader_of(msg->headers);
    slice_t name, value;
    resp_bulk_str(b, "headers");
    resp_map(b, msg->n_headers);
    for (uint32_t i = 0; i < msg->n_headers && message_next_header(&r, &name, &value); i++) {
        resp_bulk(b, name);
        resp_bulk(b, value);
    }
}

void put_message(struct buf *b, const struct topic_ref *t, const struct delivery *d, uint32_t partition, const struct queue_message *m, bool shows_previous)
{
    static const char *const ENDINGS[] = {[ENDING_UNKNOWN] = "unknown", [ENDING_FAILED] = "failed", [ENDING_TIMEOUT] = "timeout", [ENDING_RETURNED] = "returned"};
    struct message msg = {0};
    bool fields = m->flags != 255 && (m->flags & MESSAGE_FIELDS) != 0;
    if (!fields && m->flags != 255) {
        message_get(m->body, &msg);
    }
    resp_map(b, d != NULL ? 7u + shows_previous + d->decides_outcome : 5);
    resp_bulk_str(b, "id");
    put_message_id(b, topic_name(t), partition, m->offset);
    resp_bulk_str(b, "key");
    if (msg.has_key) {
        resp_bulk(b, msg.key);
    } else {
        resp_null(b);
    }
    resp_bulk_str(b, "payload");
    if (fields) {
        put_stream_fields(b, m->body);
    } else {
        resp_bulk(b, msg.payload);
    }
    put_headers(b, &msg);
    resp_bulk_str(b, "timestamp");
    resp_int(b, (int64_t)(fields ? m->id.ms : msg.wall_ms));
    if (d != NULL) {
        resp_bulk_str(b, "deliveries");
        resp_int(b, d->deliveries);
        resp_bulk_str(b, "receipt");
        put_receipt(b, &d->receipt);
    }
    if (d != NULL && d->decides_outcome) {
        resp_bulk_str(b, "outcome");
        resp_int(b, 1);
    }
    if (d != NULL && shows_previous) {
        resp_bulk_str(b, "previous");
        if (d->deliveries > 1) {
            resp_bulk_str(b, ENDINGS[d->previous <= ENDING_RETURNED ? d->previous : ENDING_UNKNOWN]);
        } else {
            resp_null(b);
        }
    }
}
