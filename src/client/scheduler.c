/* Implements the client's side of schedules (scheduler.h). Nothing here reads this machine's wall clock. */
#include "client/scheduler.h"

#include "communication/resp_fields.h"
#include "utils/hash.h"

#include <poll.h>
#include <stdio.h>

extern const unsigned char schedule_lua[];
extern const size_t schedule_lua_bytes;

enum { RETRY_MS = 200 };
#define TIME_MS_MAX INT64_C(99999999999999)

void scheduler_select(struct scheduler *s, slice_t topic)
{
    s->topic = topic;
    buf_clear(&s->store);
    buf_append_slice(&s->store, topic);
    buf_append_str(&s->store, SCHEDULE_STORE_SUFFIX);
    if (hash_tag(topic).len > 0) {
        return;
    }
    if (memchr(topic.ptr, '{', topic.len) == NULL && memchr(topic.ptr, '}', topic.len) == NULL) {
        buf_append_str(&s->store, "{");
        buf_append_slice(&s->store, topic);
        buf_append_str(&s->store, "}");
        return;
    }
    /* A name with a stray brace cannot be a tag, so a number brings the store into its slot. */
    size_t len = s->store.len;
    uint16_t slot = hash_slot(topic);
    for (uint32_t number = 0; hash_slot(buf_slice(&s->store)) != slot; number++) {
        s->store.len = len;
        buf_printf(&s->store, "%u", number);
    }
}

void scheduler_fini(struct scheduler *s)
{
    buf_fini(&s->store);
    buf_fini(&s->offsets);
}

void scheduler_words(struct words *w, const struct scheduler *s, const char *operation, const char *name)
{
    w->n = 0;
    words_add(w, strcmp(operation, "list") == 0 ? "EVAL_RO" : "EVAL");
    words_bytes(w, slice_of(schedule_lua, schedule_lua_bytes));
    words_add(w, "2");
    words_bytes(w, buf_slice(&s->store));
    words_bytes(w, s->topic);
    words_add(w, operation);
    words_add(w, name);
}

void scheduler_words_define(struct words *w, const struct scheduler *s, const char *name,
                            const struct synaxis_schedule_options *o)
{
    scheduler_words(w, s, "define", name);
    words_number(w, o->every_ms);
    words_add(w, o->cron != NULL ? o->cron : "");
    words_add(w, o->tz != NULL ? o->tz : "UTC");
    words_bytes(w, o->payload != NULL ? slice_of(o->payload, o->len) : slice_str(name));
    words_number(w, o->priority);
}

bool scheduler_call(struct scheduler *s, const slice_t *argv, uint32_t argc)
{
    s->status = resp_call(s->client, now_ms() + s->timeout_ms, argv, argc, &s->reply);
    return s->status == CALL_OK && !resp_is_error(s->reply);
}

bool scheduler_failed_with(const struct scheduler *s, const char *text)
{
    return s->status == CALL_OK && resp_is_error(s->reply) && s->reply.len > strlen(text) &&
           memcmp(s->reply.ptr + 1, text, strlen(text)) == 0;
}

int64_t schedule_field_ms(slice_t map, const char *name)
{
    struct resp_value v;
    return resp_map_get(map, name, &v) && v.type == RT_INT && v.num > 0 && v.num <= TIME_MS_MAX ? v.num : 0;
}

/* Creates the topic and its store, unless they exist. */
static bool create_topics(struct scheduler *s)
{
    const slice_t topic[] = {SLICE_LIT("QUEUE.CREATE"), s->topic};
    const slice_t store[] = {SLICE_LIT("QUEUE.CREATE"), buf_slice(&s->store), SLICE_LIT("PARTITIONS"), SLICE_LIT("1"),
                             SLICE_LIT("MAXAGE"),       SLICE_LIT("0"),       SLICE_LIT("RETENTION"),  SLICE_LIT("0")};
    return (scheduler_call(s, topic, 2) || scheduler_failed_with(s, "TOPICEXISTS")) &&
           (scheduler_call(s, store, sizeof store / sizeof *store) || scheduler_failed_with(s, "TOPICEXISTS"));
}

bool scheduler_call_with_topics(struct scheduler *s, const slice_t *argv, uint32_t argc)
{
    bool ok = scheduler_call(s, argv, argc);
    uint64_t deadline_ms = now_ms() + s->timeout_ms;
    for (int pause_ms = 0; scheduler_failed_with(s, "NOTOPIC") && now_ms() < deadline_ms; pause_ms = RETRY_MS) {
        poll(NULL, 0, pause_ms);
        ok = create_topics(s) && scheduler_call(s, argv, argc);
    }
    return ok;
}

/* Reads the offsets that the script has asked for. */
static bool load_zone(struct scheduler *s)
{
    slice_t name = resp_field_text(s->reply, "tz");
    snprintf(s->zone, sizeof s->zone, "%.*s", (int)name.len, name.len > 0 ? (const char *)name.ptr : "");
    s->zone_ms = schedule_field_ms(s->reply, "now_ms");
    buf_clear(&s->offsets);
    return time_zone_put_offsets(&s->offsets, s->zone, s->zone_ms);
}

static bool is_temporary(const struct scheduler *s)
{
    return s->status != CALL_OK || resp_client_would_retry(s->client, s->reply) ||
           scheduler_failed_with(s, "NOTOPIC") || scheduler_failed_with(s, "FULL") || scheduler_failed_with(s, "OOM");
}

enum schedule_tick scheduler_tick(struct scheduler *s, const char *name, uint64_t *pause_ms)
{
    do {
        struct words w;
        scheduler_words(&w, s, "tick", name);
        words_add(&w, s->offsets.len > 0 ? s->zone : "");
        words_number(&w, (uint64_t)s->zone_ms);
        words_bytes(&w, buf_slice(&s->offsets));
        if (!scheduler_call_with_topics(s, w.v, w.n)) {
            return is_temporary(s) ? SCHEDULE_UNAVAILABLE : SCHEDULE_REFUSED;
        }
        slice_t status = resp_field_text(s->reply, "status");
        int64_t left_ms = schedule_field_ms(s->reply, "next_ms") - schedule_field_ms(s->reply, "now_ms");
        if (left_ms > 0) {
            *pause_ms = (uint64_t)left_ms < *pause_ms ? (uint64_t)left_ms : *pause_ms;
            return SCHEDULE_RUNNING;
        }
        if (!slice_ieq(status, "zone")) {
            return slice_ieq(status, "removed") ? SCHEDULE_REMOVED : SCHEDULE_REFUSED;
        }
    } while (load_zone(s));
    return SCHEDULE_UNKNOWN_ZONE;
}
