/* Reads and writes the replies that several of the older stream handlers share. */
#include "nodes/legacy/handlers/streams/streams.h"

struct topic_ref *stream_or_zero(struct call *c)
{
    struct topic_ref *t = call_stream(c, c->argv[1], WANT_IF_THERE);
    if (t == NULL && c->missing) {
        resp_int(c->reply, 0);
    }
    return t;
}

struct topic_ref *stream_or_no_group(struct call *c)
{
    struct topic_ref *t = call_stream(c, c->argv[1], WANT_IF_THERE);
    if (t == NULL && c->missing) {
        call_error(c, "NOGROUP", "No such key '%.*s' or consumer group '%.*s'", shown_length(c->argv[1]),
                   (const char *)c->argv[1].ptr, shown_length(c->argv[2]), (const char *)c->argv[2].ptr);
    }
    return t;
}

void stream_reply_ok(struct multi *m, struct buf *reply)
{
    (void)m;
    resp_simple(reply, "OK");
}

void stream_reply_rows(struct multi *m, struct buf *reply)
{
    resp_array(reply, m->rows);
    buf_append_slice(reply, buf_slice(&m->out));
}

bool info_row(slice_t reply, uint64_t *start, uint64_t *end, uint64_t *deleted, struct stream_id *last)
{
    struct reader r = reader_of(reply);
    reader_u8(&r);
    if (reader_u32(&r) == 0) {
        return false;
    }
    reader_u32(&r);
    *start = reader_u64(&r);
    *end = reader_u64(&r);
    *deleted = reader_u64(&r);
    for (int i = 0; i < 6; i++) {
        reader_u64(&r); /* bytes, delayed, published, expired, first id */
    }
    last->ms = reader_u64(&r);
    last->seq = reader_u64(&r);
    return r.ok;
}

bool multi_limit(struct multi *m, slice_t reply)
{
    if (reply.ptr[0] != QUEUE_LIMIT) {
        return false;
    }
    struct buf b = {0};
    queue_limit_error(&b, slice_of(reply.ptr + 1, reply.len - 1));
    multi_fail(m, buf_slice(&b));
    buf_fini(&b);
    return true;
}
