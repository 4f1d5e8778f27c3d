/* How messages, their ids and their receipts look in replies: to QUEUE.CONSUME and QUEUE.PEEK as maps.
 *
 * Not here: what HTTP answers (http_queue_view.c), and who is given what (queue_consume.c). */
#include "nodes/queue_node/doors/queue_door.h"
#include "utils/number.h"

enum { JOINED_BYTES = NUMBER_DIGITS_MAX + 1 };

/* Writes the numbers with `separator` between them, and returns the length. `text` needs JOINED_BYTES for each number. */
static size_t join_numbers(uint8_t *text, uint8_t separator, const uint64_t *numbers, size_t count)
{
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        len += number_digits(text + len, numbers[i]);
        text[len++] = separator;
    }
    return len - 1;
}

void put_receipt(struct buf *b, const struct receipt *r)
{
    uint8_t text[4 * JOINED_BYTES];
    resp_bulk(b, slice_of(text, join_numbers(text, '-', (uint64_t[]){r->partition, r->generation, r->offset, r->delivery}, 4)));
}

static bool receipt_number(slice_t s, size_t *at, uint64_t max, uint64_t *out)
{
    size_t from = *at;
    uint64_t v = 0;
    for (; *at < s.len && s.ptr[*at] >= '0' && s.ptr[*at] <= '9'; (*at)++) {
        uint64_t d = (uint64_t)(s.ptr[*at] - '0');
        if (v >= max / 10 && v > (max - d) / 10) {
            return false;
        }
        v = v * 10 + d;
    }
    *out = v;
    return *at > from;
}

bool get_receipt(slice_t s, struct receipt *r)
{
    size_t at = 0;
    uint64_t v[4];
    for (int i = 0; i < 4; i++) {
        if (!receipt_number(s, &at, i == 0 ? UINT32_MAX : UINT64_MAX, &v[i]) || (i < 3 && (at >= s.len || s.ptr[at++] != '-'))) {
            return false;
        }
    }
    *r = (struct receipt){.partition = (uint32_t)v[0], .generation = v[1], .offset = v[2], .delivery = v[3]};
    return at == s.len;
}

void put_message_id(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset)
{
    uint8_t text[LIMIT_STORED_KEY_BYTES + 1 + 2 * JOINED_BYTES];
    memcpy(text, topic.ptr, topic.len);
    text[topic.len] = ':';
    size_t len = join_numbers(text + topic.len + 1, ':', (uint64_t[]){partition, offset}, 2);
    resp_bulk(b, slice_of(text, topic.len + 1 + len));
}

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
    resp_map(b, d != NULL ? 7u + shows_previous : 5);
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
    if (d != NULL && shows_previous) {
        resp_bulk_str(b, "previous");
        if (d->deliveries > 1) {
            resp_bulk_str(b, ENDINGS[d->previous <= ENDING_RETURNED ? d->previous : ENDING_UNKNOWN]);
        } else {
            resp_null(b);
        }
    }
}
