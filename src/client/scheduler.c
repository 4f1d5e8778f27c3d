/* Implements the client's side of schedules (scheduler.h). Nothing here reads this machine's wall clock. */
#include "client/scheduler.h"

#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/hash.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

extern const unsigned char schedule_lua[];
extern const size_t schedule_lua_bytes;
/* The build computes this digest, because OpenSSL crashes in a thread that calls it while the program exits. */
extern const char schedule_lua_sha1[];

enum { RETRY_MS = 200, SCHEDULES_PER_INTERVAL = 10, INTERVALS_MAX = 60 };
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
    buf_fini(&s->previous_id);
    buf_fini(&s->release);
    free(s->resume);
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
    scheduler_words(w, s, o->skip_overlap ? "define_without_overlap" : "define", name);
    words_number(w, o->every_ms);
    words_add(w, o->cron != NULL ? o->cron : "");
    words_add(w, o->tz != NULL ? o->tz : "UTC");
    words_bytes(w, o->payload != NULL ? slice_of(o->payload, o->len) : slice_str(name));
    words_number(w, o->priority);
}

void scheduler_keep_definition(struct scheduler *s, const slice_t *argv, uint32_t argc)
{
    enum { OPERATION = 5, NAME = 6 };
    size_t bytes = 0;
    for (uint32_t i = NAME + 1; i < argc; i++) {
        bytes += argv[i].len;
    }
    s->resume_argc = argc + 1;
    s->resume = memcpy(xcalloc(1, s->resume_argc * sizeof *argv + bytes), argv, (NAME + 1) * sizeof *argv);
    s->resume[OPERATION] = SLICE_LIT("resume");
    s->resume[NAME + 1] = argv[OPERATION];
    uint8_t *copy = (uint8_t *)(s->resume + s->resume_argc);
    for (uint32_t i = NAME + 1; i < argc; copy += argv[i++].len) {
        s->resume[i + 1] = slice_of(memcpy(copy, argv[i].ptr, argv[i].len), argv[i].len);
    }
    buf_append_slice(&s->release, resp_first_value(s->reply).str);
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

/* Returns true if QUEUE.STATE has failed because the topic was deleted, or recreated with fewer partitions. */
static bool is_partition_gone(const struct scheduler *s)
{
    const slice_t text = SLICE_LIT("is not a message ID");
    return scheduler_failed_with(s, "NOTOPIC") ||
           (scheduler_failed_with(s, "ERR") && memmem(s->reply.ptr, s->reply.len, text.ptr, text.len) != NULL);
}

/* Adds previous_id and that message's state to `w`. Returns false if the state cannot be read. */
static bool add_previous_state(struct scheduler *s, struct words *w)
{
    const slice_t argv[] = {SLICE_LIT("QUEUE.STATE"), s->topic, SLICE_LIT("ID"), buf_slice(&s->previous_id)};
    slice_t state = SLICE_LIT("unknown");
    if (scheduler_call(s, argv, sizeof argv / sizeof *argv)) {
        struct reader r = reader_of(s->reply);
        state = resp_next(&r, &(struct resp_value){0}) ? resp_field_text(slice_of(r.p, reader_left(&r)), "state")
                                                       : SLICE_NONE;
    } else if (!is_partition_gone(s)) {
        return false;
    }
    words_bytes(w, buf_slice(&s->previous_id));
    snprintf(w->text[w->n], sizeof w->text[0], "%.*s", (int)state.len, state.len > 0 ? (const char *)state.ptr : "");
    words_add(w, w->text[w->n]);
    return true;
}

bool scheduler_can_skip(struct scheduler *s)
{
    buf_clear(&s->previous_id);
    buf_append_slice(&s->previous_id, s->topic);
    buf_append_str(&s->previous_id, ":0:0");
    return add_previous_state(s, &(struct words){0});
}

/* Sends the EVAL in `w` as EVALSHA, and unchanged if that is refused. */
static bool call_by_sha(struct scheduler *s, const struct words *w)
{
    if (!s->sends_text) {
        struct words by_sha = *w;
        by_sha.v[0] = SLICE_LIT("EVALSHA");
        by_sha.v[1] = slice_str(schedule_lua_sha1);
        bool ok = scheduler_call_with_topics(s, by_sha.v, by_sha.n);
        s->sends_text = scheduler_failed_with(s, "NOPERM");
        if (!s->sends_text && !scheduler_failed_with(s, "NOSCRIPT")) {
            return ok;
        }
    }
    return scheduler_call_with_topics(s, w->v, w->n);
}

static int64_t time_left_ms(const struct scheduler *s)
{
    return schedule_field_ms(s->reply, "next_ms") - schedule_field_ms(s->reply, "now_ms");
}

enum schedule_tick scheduler_tick(struct scheduler *s, const char *name, uint64_t interval_ms, uint64_t running)
{
    for (bool checks = false;;) {
        struct words w;
        scheduler_words(&w, s, "tick", name);
        words_add(&w, s->offsets.len > 0 ? s->zone : "");
        words_number(&w, (uint64_t)s->zone_ms);
        words_bytes(&w, buf_slice(&s->offsets));
        if (!checks) {
            words_add(&w, "");
            words_add(&w, "");
        } else if (!add_previous_state(s, &w)) {
            break;
        }
        s->idle_ms = interval_ms * min_u64(1 + max_u64(s->stored, running) / SCHEDULES_PER_INTERVAL, INTERVALS_MAX);
        words_bytes(&w, buf_slice(&s->release));
        words_number(&w, s->idle_ms);
        if (!call_by_sha(s, &w)) {
            break;
        }
        slice_t status = resp_field_text(s->reply, "status");
        checks = slice_ieq(status, "check");
        s->stored = checks ? s->stored : (uint64_t)schedule_field_ms(s->reply, "schedules");
        if (time_left_ms(s) > 0) {
            return SCHEDULE_RUNNING;
        }
        if (checks) {
            buf_clear(&s->previous_id);
            buf_append_slice(&s->previous_id, resp_field_text(s->reply, "id"));
        } else if (slice_ieq(status, "resume")) {
            if (!scheduler_call_with_topics(s, s->resume, s->resume_argc)) {
                break;
            }
        } else if (!slice_ieq(status, "zone")) {
            return slice_ieq(status, "removed") ? SCHEDULE_REMOVED : SCHEDULE_REFUSED;
        } else if (!load_zone(s)) {
            return SCHEDULE_UNKNOWN_ZONE;
        }
    }
    return is_temporary(s) ? SCHEDULE_UNAVAILABLE : SCHEDULE_REFUSED;
}

uint64_t scheduler_pause_ms(const struct scheduler *s)
{
    return min_u64((uint64_t)time_left_ms(s), s->idle_ms);
}
