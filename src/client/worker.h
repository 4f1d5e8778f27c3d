/* The state of synaxis_queue_work, which the calling thread (worker.c) and the handler threads (consumer.c) share.
 *
 * Each handler thread is a consumer of its own that asks for one message at a time, so no message waits in this process
 * while another worker is idle. */
#ifndef SYN_CLIENT_WORKER_H
#define SYN_CLIENT_WORKER_H

#include "client/client.h"

enum { RECEIPT_BYTES = 128, WORKER_TICK_MS = 20, NOTES_MAX = 4096 };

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
    bool stale;            /* The server has refused an extension. */
    /* COMMIT_HALFWAY has left writes without the acknowledgement. A redelivery would repeat them. */
    enum { COMMIT_NONE, COMMIT_TRIED, COMMIT_HALFWAY, COMMIT_DONE } commit;
};

/* A place for one handler thread. */
struct consumer {
    struct synaxis_message message; /* This is first, so that synaxis_message_lost finds the consumer. */
    struct worker *worker;
    pthread_t thread;
    struct connection *connection; /* NULL if the place is free */
    char name[UNIQUE_NAME_BYTES];
    uint64_t asked_ms; /* when the latest QUEUE.CONSUME was sent */
    bool received;     /* That request has returned a message. */
    bool gave_up;      /* The message is handed back without using up a delivery. */
    uint64_t retry_ms; /* what the handler has chosen, in the form of words_pause */
    /* The memory of `message`. It is still set if the handler has ended its thread. */
    struct synaxis_reply *reply;
    struct synaxis_header *headers;

    _Atomic enum consumer_activity activity;
    _Atomic bool joining;            /* The calling thread is sending QUEUE.JOIN for `name`. */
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
    volatile sig_atomic_t stopping; /* accessed atomically */
    volatile sig_atomic_t paused;   /* Interrupts QUEUE.CONSUME; accessed atomically. */

    pthread_mutex_t mutex;         /* Guards the fields below. */
    uint64_t topic_visibility_ms;  /* 0 if it could not be read */
    uint64_t topic_max_deliveries; /* the latest known limit; 0: none */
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

    uint32_t count;
    struct consumer consumers[];
};

/* Returns true if the worker takes no further messages. */
bool worker_is_stopping(const struct worker *w);

/* Stops the worker with `status`, which is this thread's latest result. */
void worker_stop_with(struct worker *w, enum synaxis_status status);

/* Stops the worker if `status` is an error that retrying cannot cure. */
void worker_stop_if_fatal(struct worker *w, enum synaxis_status status);

/* Runs the thread of the consumer `arg`. If a handler has ended the previous thread, it first reports that failure. */
void *consumer_run(void *arg);

/* Returns a copy of the consumer's delivery. */
struct worker_delivery consumer_delivery(const struct consumer *c);

/* Frees the memory of the consumer's message. */
void consumer_free_message(struct consumer *c);

/* Updates and returns w->paused, which is set while the worker is stopping or runs a last delivery alone. */
bool worker_update_pause(struct worker *w);

/* Returns false if the consumer must hand back its message, with the delay c->retry_ms. A last delivery first waits a
 * bounded time for the other consumers. */
bool last_delivery_admit(struct consumer *c, bool may_be_last);

/* Records that the consumer's handler has failed without a crash. */
void last_delivery_note_failure(struct consumer *c);

/* Sends the transaction of synaxis_message_commit, and logs its failed commands (commit.c). */
enum synaxis_status consumer_commit(struct consumer *c, size_t count, const struct synaxis_statement *commands,
                                    const struct words *acknowledgement, struct synaxis_reply **replies);

/* Returns the time between extensions. It is bounded, because only an extension shows that a message was cancelled. */
static inline uint64_t extension_interval_ms(uint64_t visibility_ms)
{
    enum { INTERVAL_MAX_MS = 10000 };
    return visibility_ms / 3 < INTERVAL_MAX_MS ? visibility_ms / 3 : INTERVAL_MAX_MS;
}

#endif
