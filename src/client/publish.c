/* Publishes messages for libsynaxis (synaxis.h). */
#include "client/client.h"

#include <stdlib.h>

enum { PRIORITY_MAX = 3, HEADERS_MAX = 1 << 16 };

/* Sends the command `w` followed by the headers, for which `w` has no room. */
static enum synaxis_status send_with_headers(struct synaxis *client, const struct words *w,
                                             const struct synaxis_header *headers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (headers == NULL || headers[i].name == NULL || headers[i].value == NULL) {
            return client_fail(SYNAXIS_INVALID, "header %zu has no name or no value", i);
        }
    }
    slice_t *argv = calloc(w->n + 3 * count, sizeof *argv);
    if (argv == NULL) {
        return client_out_of_memory();
    }
    uint32_t argc = w->n;
    memcpy(argv, w->v, w->n * sizeof *argv);
    for (size_t i = 0; i < count; i++) {
        argv[argc++] = SLICE_LIT("HEADER");
        argv[argc++] = slice_str(headers[i].name);
        argv[argc++] = slice_str(headers[i].value);
    }
    enum synaxis_status status = client_request(client, REQUEST_IDEMPOTENT, argv, argc);
    free(argv);
    return status;
}

enum synaxis_status synaxis_queue_publish(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                          const struct synaxis_publish_options *options)
{
    const struct synaxis_publish_options *o = options != NULL ? options : &(struct synaxis_publish_options){0};
    enum synaxis_status status = client_check(client, topic, "topic");
    if (status != SYNAXIS_OK) {
        return status;
    }
    if (payload == NULL && len > 0) {
        return client_fail(SYNAXIS_INVALID, "the payload is NULL");
    }
    if (o->priority > PRIORITY_MAX || o->header_count > HEADERS_MAX) {
        return client_fail(SYNAXIS_INVALID, "priority is at most %d, and header_count at most %d", PRIORITY_MAX,
                           HEADERS_MAX);
    }
    /* With an empty ID, a retry could add a second message. */
    if (o->id != NULL && o->id[0] == '\0') {
        return client_fail(SYNAXIS_INVALID, "the message's ID is empty");
    }
    char id[17];
    struct words w = {.n = 0};
    random_id(id);
    words_add(&w, "QUEUE.PUBLISH");
    words_add(&w, topic);
    words_bytes(&w, slice_of(payload, len));
    words_add(&w, "ID");
    words_add(&w, o->id != NULL ? o->id : id);
    if (o->key != NULL) {
        words_add(&w, "KEY");
        words_add(&w, o->key);
    }
    if (o->priority > 0) {
        words_add(&w, "PRIORITY");
        words_number(&w, o->priority);
    }
    if (o->delay_ms > 0) {
        words_add(&w, "DELAY");
        words_number(&w, o->delay_ms);
    }
    status = lock_add_fence(&w, o->fence);
    return status == SYNAXIS_OK ? send_with_headers(client, &w, o->headers, o->header_count) : status;
}
