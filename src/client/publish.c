/* Publishes messages and batches for libsynaxis (synaxis.h). */
#include "client/client.h"

#include "communication/resp_values.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    PRIORITY_MAX = 3,
    HEADERS_MAX = 1 << 16,
    BATCH_ID_BYTES_MAX = 100, /* leaves room for the indexes of a part and of a message */
    CALL_ID_BYTES = 35,
    PART_PAYLOADS_MAX = 1000,
    PART_BYTES_MAX = 512 * 1024,
};

static const struct synaxis_publish_options DEFAULTS;

enum synaxis_status publish_check(slice_t payload, const struct synaxis_publish_options *o)
{
    if ((payload.ptr == NULL && payload.len > 0) || payload.len > LIMIT_LARGE_BYTES) {
        return client_fail(SYNAXIS_INVALID, "the payload is NULL or too long");
    }
    if (o->priority > PRIORITY_MAX || o->header_count > HEADERS_MAX) {
        return client_fail(SYNAXIS_INVALID, "priority is at most %d, and header_count at most %d", PRIORITY_MAX,
                           HEADERS_MAX);
    }
    for (size_t i = 0; i < o->header_count; i++) {
        if (o->headers == NULL || o->headers[i].name == NULL || o->headers[i].value == NULL) {
            return client_fail(SYNAXIS_INVALID, "header %zu has no name or no value", i);
        }
    }
    if (o->nx && o->id == NULL) {
        return client_fail(SYNAXIS_INVALID, "nx needs an ID");
    }
    /* With an empty ID, a retry could add a second message. */
    return o->id != NULL && o->id[0] == '\0' ? client_fail(SYNAXIS_INVALID, "the message's ID is empty") : SYNAXIS_OK;
}

/* Writes the ID of a new command, which makes the server forget that of the connection's previous one. */
static void begin_call(struct connection *c, char call[CALL_ID_BYTES])
{
    char random[17];
    random_id(random);
    if (c->publisher[0] == '\0') {
        random_id(c->publisher);
    }
    snprintf(call, CALL_ID_BYTES, "~%s~%s", random, c->publisher);
}

/* Sends the `argc` arguments in `head`, followed by the options. `call` is the same for all attempts of a command, and
 * `id` is the caller's ID, or empty. */
static enum synaxis_status send_with_options(struct connection *c, uint64_t limit_ms, const slice_t *head,
                                             uint32_t argc, slice_t id, const char *call,
                                             const struct synaxis_publish_options *o, slice_t *reply)
{
    struct words w = WORDS("IDEM", call);
    if (id.len > 0) {
        words_add(&w, "ID");
        words_bytes(&w, id);
    }
    if (o->nx) {
        words_add(&w, "NX");
        words_text_option(&w, "NONCE", call);
    }
    words_text_option(&w, "KEY", o->key);
    words_option(&w, "PRIORITY", o->priority);
    words_option(&w, "DELAY", o->delay_ms);
    enum synaxis_status status = lock_add_fence(&w, o->fence);
    if (status != SYNAXIS_OK) {
        return status;
    }
    slice_t *argv = memcpy(xcalloc(argc + w.n + 3 * o->header_count, sizeof *argv), head, argc * sizeof *argv);
    memcpy(argv + argc, w.v, w.n * sizeof *argv);
    argc += w.n;
    for (size_t i = 0; i < o->header_count; i++) {
        argv[argc++] = SLICE_LIT("HEADER");
        argv[argc++] = slice_str(o->headers[i].name);
        argv[argc++] = slice_str(o->headers[i].value);
    }
    status = connection_request(c, REQUEST_IDEMPOTENT, limit_ms, argv, argc, reply);
    if (status != SYNAXIS_OK || c->resp.maybe_executed) {
        c->publisher[0] = '\0'; /* An attempt may still arrive, so its ID must stay. */
    }
    free(argv);
    return status;
}

enum synaxis_status synaxis_queue_publish_id(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                             const struct synaxis_publish_options *options, char **id)
{
    const struct synaxis_publish_options *o = options != NULL ? options : &DEFAULTS;
    if (id != NULL) {
        *id = NULL;
    }
    enum synaxis_status status = client_check(client, topic, "topic");
    status = status == SYNAXIS_OK ? publish_check(slice_of(payload, len), o) : status;
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    char call[CALL_ID_BYTES];
    begin_call(c, call);
    slice_t head[] = {SLICE_LIT("QUEUE.PUBLISH"), slice_str(topic), slice_of(payload, len)}, reply;
    status = send_with_options(c, client->timeout_ms, head, 3, o->id != NULL ? slice_str(o->id) : SLICE_NONE, call, o,
                               &reply);
    if (status == SYNAXIS_OK && id != NULL) {
        struct resp_value v = resp_first_value(reply);
        if (v.type == RT_BULK) {
            *id = memcpy(xcalloc(1, v.str.len + 1), v.str.ptr, v.str.len);
        } else {
            status = client_bad_reply("QUEUE.PUBLISH");
        }
    }
    connection_return(c);
    return status;
}

enum synaxis_status synaxis_queue_publish(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                          const struct synaxis_publish_options *options)
{
    return synaxis_queue_publish_id(client, topic, payload, len, options, NULL);
}

/* --- Batches */

struct batch {
    struct connection *connection;
    const struct synaxis_publish_options *options;
    const char *topic, *const *payloads;
    const size_t *lens;
    size_t count, done;
    struct buf ids; /* the result so far, as a reply */
    bool maybe_stored;
};

static slice_t payload_at(const struct batch *b, size_t i)
{
    return b->lens != NULL ? slice_of(b->payloads[i], b->lens[i]) : slice_str(b->payloads[i]);
}

/* Reads the results for `count` messages, and keeps their IDs if all were stored. Returns SYNAXIS_UNAVAILABLE if the
 * command should be resent. */
static enum synaxis_status read_results(struct batch *b, slice_t reply, uint32_t count)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    if (!resp_next(&r, &v) || v.type != RT_ARRAY || v.count != count) {
        return client_bad_reply("QUEUE.PUBLISHBATCH");
    }
    slice_t results = slice_of(r.p, reader_left(&r));
    enum synaxis_status status = SYNAXIS_OK;
    b->maybe_stored |= b->connection->resp.maybe_executed;
    for (slice_t rest = results; resp_next(&r, &v); rest = slice_of(r.p, reader_left(&r))) {
        b->maybe_stored |= v.type != RT_ERROR || slice_ieq(resp_error_word(rest), "UNCERTAIN");
        if (v.type == RT_ERROR && (status == SYNAXIS_OK || status == SYNAXIS_UNAVAILABLE)) {
            status = connection_explain(b->connection, REQUEST_READ, rest);
        }
    }
    if (status == SYNAXIS_OK) {
        buf_append_slice(&b->ids, results);
        b->done += count;
        return status;
    }
    b->connection->publisher[0] = '\0'; /* A message whose result is UNCERTAIN may still arrive. */
    if (client_failed_with("NOQUORUM")) {
        resp_client_leave(&b->connection->resp);
    }
    return status;
}

/* Publishes as many of the remaining payloads as fit into one command. */
static enum synaxis_status publish_part(struct batch *b)
{
    slice_t head[3 + PART_PAYLOADS_MAX], reply;
    uint32_t n = 0;
    for (size_t bytes = 0; n < PART_PAYLOADS_MAX && b->done + n < b->count; n++) {
        head[3 + n] = payload_at(b, b->done + n);
        bytes += head[3 + n].len;
        if (n > 0 && bytes > PART_BYTES_MAX) {
            break;
        }
    }
    struct words w = WORDS("QUEUE.PUBLISHBATCH", b->topic);
    words_number(&w, n);
    memcpy(head, w.v, 3 * sizeof *head);
    struct buf id = {0};
    if (b->options->id != NULL) {
        buf_printf(&id, "%s/%zu", b->options->id, b->done);
    }
    char call[CALL_ID_BYTES];
    begin_call(b->connection, call);
    uint64_t deadline_ms = now_ms() + b->connection->client->timeout_ms;
    enum synaxis_status status;
    do {
        status = send_with_options(b->connection, time_until(deadline_ms), head, 3 + n, buf_slice(&id), call,
                                   b->options, &reply);
        status = status == SYNAXIS_OK ? read_results(b, reply, n) : status;
    } while (status == SYNAXIS_UNAVAILABLE && pause_before_retry(deadline_ms));
    buf_fini(&id);
    return status == SYNAXIS_OK || status == SYNAXIS_UNKNOWN || !b->maybe_stored ? status : client_partly_done();
}

enum synaxis_status synaxis_queue_publish_batch(struct synaxis *client, const char *topic, size_t count,
                                                const char *const *payloads, const size_t *lens,
                                                const struct synaxis_publish_options *options,
                                                struct synaxis_reply **ids)
{
    const struct synaxis_publish_options *o = options != NULL ? options : &DEFAULTS;
    struct batch b = {.options = o, .topic = topic, .payloads = payloads, .lens = lens, .count = count};
    if (ids != NULL) {
        *ids = NULL;
    }
    enum synaxis_status status = client_check(client, topic, "topic");
    for (size_t i = 0; i < count && status == SYNAXIS_OK; i++) {
        if (count > INT32_MAX || payloads == NULL || payloads[i] == NULL) {
            return client_fail(SYNAXIS_INVALID, "payload %zu is NULL, or there are too many", i);
        }
        if (payload_at(&b, i).len > LIMIT_VALUE_BYTES) {
            return client_fail(SYNAXIS_INVALID, "payload %zu has more than %d bytes", i, LIMIT_VALUE_BYTES);
        }
        status = publish_check(payload_at(&b, i), o);
    }
    if (status != SYNAXIS_OK) {
        return status;
    }
    if (o->id != NULL && strlen(o->id) > BATCH_ID_BYTES_MAX) {
        return client_fail(SYNAXIS_INVALID, "the ID of a batch has at most %d bytes", BATCH_ID_BYTES_MAX);
    }
    b.connection = connection_take(client);
    if (b.connection == NULL) {
        return client_out_of_memory();
    }
    resp_array(&b.ids, (uint32_t)count);
    while (status == SYNAXIS_OK && b.done < count) {
        status = publish_part(&b);
    }
    status = status == SYNAXIS_OK ? reply_return(buf_slice(&b.ids), ids) : status;
    buf_fini(&b.ids);
    connection_return(b.connection);
    return status;
}
