/* Creates topics, cancels messages and manages dead letters for libsynaxis (synaxis.h). */
#include "client/client.h"

#include <stdlib.h>

enum { IDS_PER_COMMAND = 1000 };

enum synaxis_status synaxis_queue_create(struct synaxis *client, const char *topic,
                                         const struct synaxis_topic_options *options)
{
    const struct synaxis_topic_options *o = options != NULL ? options : &(struct synaxis_topic_options){0};
    enum synaxis_status status = client_check(client, topic, "topic");
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct words w = WORDS("QUEUE.CREATE", topic);
    words_option(&w, "PARTITIONS", o->partitions);
    words_option(&w, "VISIBILITY", o->visibility_ms);
    words_option(&w, "MAXDELIVER", o->max_deliveries);
    words_pause(&w, "BACKOFF", o->backoff_ms);
    words_pause(&w, "BACKOFFMAX", o->backoff_max_ms);
    words_option(&w, "MAXAGE", o->max_age_ms);
    words_option(&w, "RETENTION", o->retention_bytes);
    if (o->ordered) {
        words_add(&w, "ORDERED");
        words_add(&w, "key");
    }
    return client_request(client, REQUEST_IDEMPOTENT, w.v, w.n);
}

/* Checks the arguments, and sets `w` to a command for a consumer group. */
static enum synaxis_status begin(const struct synaxis *client, struct words *w, const char *command, const char *topic,
                                 const char *group)
{
    enum synaxis_status status = client_check(client, topic, "topic");
    *w = WORDS(command, status == SYNAXIS_OK ? topic : "", "GROUP", group != NULL ? group : DEFAULT_GROUP);
    return status;
}

/* Sends `w` followed by the IDs, in as many commands as they need, and sets *total to the sum of the replies. Nothing
 * is resent, because a repeat could count or affect other messages. */
static enum synaxis_status count_affected(struct synaxis *client, const struct words *w, size_t count,
                                          const char *const *ids, uint64_t *total)
{
    for (size_t i = 0; i < count; i++) {
        if (ids == NULL || ids[i] == NULL) {
            return client_fail(SYNAXIS_INVALID, "ID %zu is NULL", i);
        }
    }
    slice_t argv[WORDS_MAX + IDS_PER_COMMAND];
    memcpy(argv, w->v, w->n * sizeof *argv);
    size_t sent = 0;
    do {
        uint32_t argc = w->n;
        while (sent < count && argc < w->n + IDS_PER_COMMAND) {
            argv[argc++] = slice_str(ids[sent++]);
        }
        struct synaxis_reply *reply;
        enum synaxis_status status = client_query(client, REQUEST_ONCE, 0, argv, argc, &reply);
        if (status != SYNAXIS_OK) {
            return *total > 0 ? client_partly_done() : status;
        }
        *total += (uint64_t)reply->integer;
        free(reply);
    } while (sent < count);
    return SYNAXIS_OK;
}

enum synaxis_status synaxis_queue_cancel(struct synaxis *client, const char *topic, size_t count,
                                         const char *const *ids, uint64_t *cancelled)
{
    uint64_t unused = 0, *total = cancelled != NULL ? cancelled : &unused;
    *total = 0;
    enum synaxis_status status = client_check(client, topic, "topic");
    if (status != SYNAXIS_OK || count == 0) {
        return status;
    }
    struct words w = WORDS("QUEUE.CANCEL", topic);
    return count_affected(client, &w, count, ids, total);
}

enum synaxis_status synaxis_queue_dead_letters(struct synaxis *client, const char *topic, const char *group,
                                               uint32_t count, struct synaxis_reply **letters)
{
    return synaxis_queue_dead_letters_after(client, topic, group, NULL, count, letters);
}

enum synaxis_status synaxis_queue_dead_letters_after(struct synaxis *client, const char *topic, const char *group,
                                                     const char *cursor, uint32_t count, struct synaxis_reply **letters)
{
    if (letters == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the dead letters is NULL");
    }
    *letters = NULL;
    struct words w;
    enum synaxis_status status = begin(client, &w, "QUEUE.DLQ", topic, group);
    words_option(&w, "COUNT", count);
    if (cursor != NULL) {
        words_add(&w, "AFTER");
        words_add(&w, cursor);
    }
    return status == SYNAXIS_OK ? client_query(client, REQUEST_READ, 0, w.v, w.n, letters) : status;
}

enum synaxis_status synaxis_queue_redrive(struct synaxis *client, const char *topic, const char *group, size_t count,
                                          const char *const *ids, uint64_t *redriven)
{
    uint64_t unused = 0, *total = redriven != NULL ? redriven : &unused;
    *total = 0;
    struct words w;
    enum synaxis_status status = begin(client, &w, "QUEUE.REDRIVE", topic, group);
    if (count > 0) {
        words_add(&w, "ID");
    } else {
        words_option(&w, "COUNT", UINT32_MAX);
    }
    return status == SYNAXIS_OK && (ids == NULL || count > 0) ? count_affected(client, &w, count, ids, total) : status;
}

enum synaxis_status synaxis_queue_discard_dead_letters(struct synaxis *client, const char *topic, const char *group,
                                                       uint64_t *discarded)
{
    uint64_t unused = 0, *total = discarded != NULL ? discarded : &unused;
    *total = 0;
    struct words w;
    enum synaxis_status status = begin(client, &w, "QUEUE.DISCARD", topic, group);
    return status == SYNAXIS_OK ? count_affected(client, &w, 0, NULL, total) : status;
}

enum synaxis_status synaxis_queue_discard_ids(struct synaxis *client, const char *topic, const char *group,
                                              size_t count, const char *const *ids, uint64_t *discarded)
{
    uint64_t unused = 0, *total = discarded != NULL ? discarded : &unused;
    *total = 0;
    struct words w;
    enum synaxis_status status = begin(client, &w, "QUEUE.DISCARD", topic, group);
    words_add(&w, "ID");
    return status == SYNAXIS_OK && count > 0 ? count_affected(client, &w, count, ids, total) : status;
}
