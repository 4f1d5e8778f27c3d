/* Calls share/schedule.lua (docs/internals/schedules.md), for libsynaxis and the command line. */
#ifndef SYN_CLIENT_SCHEDULER_H
#define SYN_CLIENT_SCHEDULER_H

#include "cli/resp_client.h"
#include "client/synaxis.h"
#include "client/time_zone.h"
#include "client/words.h"

#define SCHEDULE_STORE_SUFFIX ":schedules"

/* The caller sets the first two fields, zeroes the rest, and selects a topic. */
struct scheduler {
    struct resp_client *client;
    uint64_t timeout_ms;
    slice_t topic;
    struct buf store; /* the name of the topic that stores the schedules */
    char zone[TIME_ZONE_NAME_BYTES];
    struct buf offsets; /* those of `zone` around zone_ms; empty if they are not known */
    int64_t zone_ms;
    struct buf previous_id; /* the message whose state the script has asked for */
    struct buf release;     /* the script's reply to this process's definition */
    slice_t *resume;        /* the call that puts that definition back into force, followed by its bytes */
    uint32_t resume_argc;
    uint64_t stored;  /* the number of the topic's schedules */
    uint64_t idle_ms; /* the longest pause, as the latest tick has announced it to the script */
    bool sends_text;  /* The user may not run EVALSHA. */
    /* The result of the latest call. */
    enum call_status status;
    slice_t reply;
};

/* The result of scheduler_tick. */
enum schedule_tick {
    SCHEDULE_RUNNING, /* The reply says what was published, and when the next occurrence is due. */
    SCHEDULE_REMOVED,
    SCHEDULE_UNKNOWN_ZONE, /* This machine lacks `zone`, which another process may have chosen. */
    SCHEDULE_UNAVAILABLE,  /* The failure is temporary. */
    SCHEDULE_REFUSED,
};

/* Selects the topic of later calls, and borrows its name. */
void scheduler_select(struct scheduler *s, slice_t topic);

/* Frees the buffers. */
void scheduler_fini(struct scheduler *s);

/* Sets `w` to a call of the script. */
void scheduler_words(struct words *w, const struct scheduler *s, const char *operation, const char *name);

/* Sets `w` to the call `define`, to which the caller adds the names and values of the headers. */
void scheduler_words_define(struct words *w, const struct scheduler *s, const char *name,
                            const struct synaxis_schedule_options *o);

/* Keeps the call `define` that has just succeeded, for scheduler_tick. It borrows the name, and copies the rest. */
void scheduler_keep_definition(struct scheduler *s, const slice_t *argv, uint32_t argc);

/* Sends a command, and returns true if it has succeeded. */
bool scheduler_call(struct scheduler *s, const slice_t *argv, uint32_t argc);

/* Calls the script, and creates the topics if it misses one, which a script cannot do itself. */
bool scheduler_call_with_topics(struct scheduler *s, const slice_t *argv, uint32_t argc);

/* Returns true if the latest reply is an error that begins with `text`. */
bool scheduler_failed_with(const struct scheduler *s, const char *text);

/* Returns true if the cluster and the user have QUEUE.STATE, which skip_overlap needs. */
bool scheduler_can_skip(struct scheduler *s);

/* Publishes an occurrence if one is due. An idle schedule then waits for interval_ms, or for longer if there are many:
 * either in its topic, or `running` in this process. */
enum schedule_tick scheduler_tick(struct scheduler *s, const char *name, uint64_t interval_ms, uint64_t running);

/* Returns the time until the next tick, given SCHEDULE_RUNNING. */
uint64_t scheduler_pause_ms(const struct scheduler *s);

/* Returns a time or duration of the script's reply, or 0 if it has none. */
int64_t schedule_field_ms(slice_t map, const char *name);

#endif
