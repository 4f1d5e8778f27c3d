/* The state of synaxis_queue_work. It is shared by the calling thread (worker.c), the handler threads (consumer.c), and
 * the threads that extend deliveries (extension.c) and renew memberships (membership.c).
 *
 * Each handler thread is a consumer of its own that asks for one message at a time, so no message waits in this process
 * while another worker is idle. */
#ifndef SYN_CLIENT_WORKER_H
#define SYN_CLIENT_WORKER_H

#include "client/client.h"

enum {
    RECEIPT_BYTES = 128,
    WORKER_TICK_MS = 20,
    NOTES_MAX = 4096,
    UPKEEP_MS = 3000, /* the longest wait for an extension or a change of membership */
};

#define REASON_LATE "the handler exceeded its time limit"
#define REASON_HALFWAY "the commit was stopped at a ceiling: its earlier writes remain"

/* A busy consumer has a message or is asking for one. A suspect one has a message that may have crashed a process. */
enum consumer_activity { CONSUMER_IDLE, CONSUMER_BUSY, CONSUMER_SUSPECT };

/* What a worker remembers about a message between its deliveries. */
struct message_note {
    uint64_t id_hash;
    uint64_t deferred_until_ms; /* when its last delivery stops avoiding suspect consumers, or 0 */
    bool failed;                /* A handler of this worker has failed on it without a crash. */
};

/* The delivery that a consumer is handling. */
struct worker_delivery {
    char receipt[RECEIPT_BYTES]; /* empty while there is no delivery */
    uint64_t visibility_ms;
    uint64_t extended_ms;  /* when the delivery arrived, or its latest confirmed extension was sent */
    uint64_t extend_at_ms; /* when the next extension is due */
    uint64_t limit_at_ms;  /* when the handler exceeds its time limit; UINT64_MAX: never */
    uint64_t joined_ms;    /* when the consumer's membership was last renewed */
    uint64_t slack_ms;     /* the extra time that a request gets on the consumer's link */
    int64_t partition;
    bool is_sole; /* The topic has topic_is_sole, so the worker's clock does not end this delivery. */
    bool stale;   /* The server no longer accepts the receipt. */
    bool expired; /* The visibility timeout passed before an extension was confirmed. */
    bool repeats; /* The latest extension has failed. */
    /* COMMIT_HALFWAY has left writes without the acknowledgement, which a redelivery would repeat. COMMIT_NO_ROOM has
     * stopped waiting for a full database. */
    enum { COMMIT_NONE, COMMIT_TRIED, COMMIT_NO_ROOM, COMMIT_HALFWAY, COMMIT_DONE } commit;
};

/* A place for one handler thread. */
struct consumer {
    struct synaxis_message message; /* This is first, so that synaxis_message_lost finds the consumer. */
    struct worker *worker;
    pthread_t thread;
    struct connection *connection; /* NULL if the place is free */
    char name[UNIQUE_NAME_BYTES];
    /* The receipt of a delivery whose handler has run, but whose report has failed. It has to time out. */
    char unreported[RECEIPT_BYTES];
    uint64_t asked_ms; /* when the latest QUEUE.CONSUME was sent */
    bool received;     /* That request has returned a message. */
    bool gave_up;      /* The message is handed back without using up a delivery. */
    uint64_t retry_ms; /* what the handler has chosen, in the form of words_pause */
    /* The memory of `message`. It is still set if the handler has ended its thread. */
    struct synaxis_reply *reply;
    struct synaxis_header *headers;
    bool decides_outcome, has_result; /* The acknowledgement decides an outcome, and carries `result`. */
    struct buf result;

    _Atomic enum consumer_activity activity;
    _Atomic bool joining;            /* The worker is sending QUEUE.JOIN for `name`. */
    _Atomic bool knows_of_loss;      /* synaxis_message_lost() has returned true, so the handler may stop early. */
    _Atomic bool abandoned;          /* Another consumer has replaced this one, which ends with its handler. */
    struct worker_delivery delivery; /* guarded by the worker's mutex */
};

/* One call of synaxis_queue_work. */
struct worker {
    struct synaxis *client;
    const char *topic, *group;
    synaxis_handler *handler;
    void *arg;
    struct synaxis_work_options options;
    struct worker_extras extras;
    volatile sig_atomic_t stopping;  /* accessed atomically */
    volatile sig_atomic_t paused;    /* Interrupts QUEUE.CONSUME; accessed atomically. */
    volatile sig_atomic_t ended;     /* All handler threads have ended; accessed atomically. */
    _Atomic uint64_t warn_at_ms;     /* when a full database may be logged again */
    struct extension_batch *batches; /* those that are running; only the calling thread uses the list */
    struct connection *membership;   /* the connection of membership_run */

    pthread_mutex_t mutex;         /* Guards the fields below. */
    uint64_t topic_visibility_ms;  /* 0 if it could not be read */
    uint64_t topic_max_deliveries; /* the latest known limit; 0: none */
    bool knows_max_deliveries;     /* That limit is the topic's, and not a fallback. */
    bool topic_is_sole;            /* With MAXDELIVER 1 and without ORDERED, a timeout starts no other handler. */
    uint64_t reread_at_ms;         /* when those become too old */
    uint64_t reserved;             /* the number of deliveries so far, plus the requests that may yield one */
    uint32_t handling;             /* the number of consumers that have a delivery */
    uint64_t active_ms;            /* when the worker started, or a delivery last began or ended */
    enum synaxis_status status;
    struct failure failure; /* of `status` */
    struct consumer *last;  /* the consumer whose delivery runs alone, or NULL */
    uint64_t last_began_ms; /* when its handler began; 0 while it waits */
    struct message_note notes[NOTES_MAX];
    uint32_t notes_added;
    struct buf retired; /* an array of struct retired_name */

    uint32_t count;
    struct consumer consumers[];
};

/* Returns true if the worker takes no further messages. */
bool worker_is_stopping(const struct worker *w);

/* Stops the worker with `status`, which is this thread's latest result. */
void worker_stop_with(struct worker *w, enum synaxis_status status);

/* Stops the worker if `status` is an error that retrying cannot cure. */
void worker_stop_if_fatal(struct worker *w, enum synaxis_status status);

/* Sends `count` commands for the worker's topic in one pipeline, and passes their replies to `on_reply`. Returns
 * SYNAXIS_OK if all were answered within limit_ms. */
enum synaxis_status worker_pipeline(struct worker *w, struct connection *connection, uint64_t limit_ms,
                                    const struct buf *commands, uint32_t count,
                                    void (*on_reply)(void *arg, uint32_t i, slice_t reply), void *arg);

/* Starts the extensions that are due, and frees the batches that have ended (extension.c). It does not block. */
void worker_extend(struct worker *w);

/* Runs the thread that looks after the memberships of the worker `arg`, until that has ended (membership.c). */
void *membership_run(void *arg);

/* Leaves the consumer group, which returns a message whose delivery was not received. The worker repeats that for a
 * while. The consumer gets a new name, so that no repeat can take back a later message. c->unreported stays in flight,
 * and is cleared. */
void consumer_retire_name(struct consumer *c, uint64_t limit_ms);

/* Returns true if this thread's latest failure means that the database is full, and that waiting can help. */
bool failed_for_lack_of_room(void);

/* Logs this thread's latest failure as a full database, and waits before the request is repeated. *pause_ms starts as 0
 * and grows. Returns false as soon as the worker stops or the consumer's delivery has expired. */
bool consumer_await_room(struct consumer *c, uint64_t *pause_ms);

/* Lets the handler run for `ms` from now, where INT64_MAX or more means without a limit. Returns the time that it had
 * left. If that is 0, the limit has passed and does not move. */
uint64_t consumer_move_time_limit(struct consumer *c, uint64_t ms);

/* Passes a sentence to the application's log (commit.c). */
void worker_log(const struct worker *w, const char *text);

/* Runs the thread of the consumer `arg`. If a handler has ended the previous thread, it first reports that failure. */
void *consumer_run(void *arg);

/* Returns a copy of the consumer's delivery. */
struct worker_delivery consumer_delivery(const struct consumer *c);

/* Returns the buffer for a result that the message's acknowledgement will store, or NULL if nobody has asked for one.
 */
struct buf *worker_result_of(struct synaxis_message *message);

/* Frees the memory of the consumer's message. */
void consumer_free_message(struct consumer *c);

/* Updates and returns w->paused, which is set while the worker is stopping or runs a last delivery alone. */
bool worker_update_pause(struct worker *w);

/* Returns false if the consumer must hand back its message, with the delay c->retry_ms. A last delivery first waits a
 * bounded time for the other consumers. `previous` says how the delivery before it ended, or is NULL if the message
 * needs no isolation. */
bool last_delivery_admit(struct consumer *c, const char *previous);

/* Records that the consumer's handler has failed without a crash. Returns true if that is the message's first
 * failure in this worker. */
bool last_delivery_note_failure(struct consumer *c);

/* Returns the time from which another consumer may get the message or its key, or UINT64_MAX if none ever can. */
static inline uint64_t delivery_expiry_ms(const struct worker_delivery *d)
{
    return d->is_sole ? UINT64_MAX : d->extended_ms + d->visibility_ms;
}

/* Returns true if the server may have given the message to another consumer. */
static inline bool delivery_has_expired(const struct worker_delivery *d)
{
    return d->receipt[0] != '\0' && (d->stale || d->expired || now_ms() >= delivery_expiry_ms(d));
}

/* Returns true if, at that time, the handler is so far beyond its time limit that the worker abandons it. */
static inline bool delivery_is_overdue(const struct worker_delivery *d, uint64_t at_ms)
{
    enum { GRACE_MS = 500 };
    return d->receipt[0] != '\0' && at_ms >= d->limit_at_ms && at_ms - d->limit_at_ms >= GRACE_MS;
}

/* Returns the time between extensions. It is bounded, because only an extension shows that a message was cancelled. */
static inline uint64_t extension_interval_ms(uint64_t visibility_ms)
{
    enum { INTERVAL_MAX_MS = 10000 };
    return visibility_ms / 3 < INTERVAL_MAX_MS ? visibility_ms / 3 : INTERVAL_MAX_MS;
}

#endif
