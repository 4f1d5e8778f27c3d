/* What the clients of the scenario `outcomes` have sent and received, and the checks of it (docs/internals/outcomes.md,
 * Q21 to Q24).
 *
 * Commands overlap, and faults leave some of them unanswered. The history therefore has two kinds of facts. A command
 * that was sent may have taken effect, at any time until its reply. A command that was confirmed has taken effect by
 * then. Every report needs a cause of the first kind, and must agree with all facts of the second. */
#ifndef SYN_SIM_REPLIES_JOB_HISTORY_H
#define SYN_SIM_REPLIES_JOB_HISTORY_H

#include "replies/topic_model.h"

enum {
    JOB_TOPICS = 3,
    JOB_BATCH_TOPICS = 2, /* The first topics have one hash tag, and so can share batches. */
    JOBS_MAX = 4096,
    JOB_DELIVERIES_MAX = 16384,
    JOB_OPERATIONS_MAX = 16384,
    JOB_WAIT_MAX = 12,
};

/* Neither time passes during a run, even if all machines are suspended. */
#define JOB_LONG_MS (300 * 24 * (uint64_t)HOUR_MS)

/* The states that replies name. Those from SEEN_DEAD on end a QUEUE.WAIT. */
enum seen_state {
    SEEN_NOTHING,
    SEEN_UNFINISHED,
    SEEN_WAITING,
    SEEN_DEAD,
    SEEN_FINISHED,
    SEEN_UNKNOWN,
    SEEN_OUTCOME_EXPIRED,
    SEEN_SUCCEEDED, /* This and the following ones are outcomes. */
    SEEN_CANCELLED,
    SEEN_DISCARDED,
    SEEN_PURGED, /* This and the following ones keep neither their message nor any details. */
    SEEN_SKIPPED,
    SEEN_EXPIRED,
    SEEN_STATES
};

/* What became of a command. One that has no reply, or an error such as UNCERTAIN, stays COMMAND_SENT. */
enum command_fate { COMMAND_UNSENT, COMMAND_REFUSED, COMMAND_SENT, COMMAND_CONFIRMED };

struct job_topic {
    char name[48];
    uint32_t max_deliver;
    bool has_two_groups; /* Otherwise only g0 consumes it. */
    bool retains;        /* It keeps finished messages. */
    bool expires;        /* Its MAXAGE or RETENTION is low enough to delete messages. */
};

struct job_batch {
    struct job *last;
    uint32_t size, confirmed;
    bool is_closed; /* A member was refused with NOBATCH. */
    bool may_hang;  /* One of its members may be the last message of a batch that nobody fills. */
    uint64_t released_us, failed;
};

/* A time in these records is NEVER_US until its event has happened. */
struct job {
    struct job_topic *topic;
    char id[64]; /* This is empty until a reply has named it. */
    enum command_fate fate;
    uint32_t padding;
    uint32_t unique; /* The number of its UNIQUE key, or 0. */
    uint64_t delay_ms;
    uint64_t outcome_ms; /* This is 0 unless it has certainly asked for an outcome. */
    bool names_group;    /* It has the option GROUP g0. */
    struct job_batch *member_of, *opens;
    struct job_delivery *deliveries; /* The newest is first. */
    struct job_delivery *decider;    /* The delivery whose confirmed acknowledgement must be its outcome. */
    uint64_t sent_us, stored_us;
    uint64_t ended_us;   /* By this time it had ended. */
    uint64_t removed_us; /* By this time it was cancelled or purged. */
    uint64_t gone_us;    /* By this time its topic was deleted. */
    uint64_t dead_us;    /* A reply has last found it dead at this time. */
    /* The times of the first command that has found it dead since it may last have been revived. */
    uint64_t dead_asked_us, dead_since_us;
    bool is_cancelled;    /* A confirmed QUEUE.CANCEL must be its outcome. */
    bool is_forgotten;    /* A reply has shown that its outcome has expired. */
    bool has_final_state; /* A reply has shown that it has ended. */
    enum seen_state outcome;
    uint64_t details; /* A digest of the first description of its outcome, or 0. */
};

struct job_delivery {
    struct job *job;
    struct job_delivery *earlier;
    char receipt[RECEIPT_SIZE];
    uint32_t group, count;
    bool decides;   /* It had the field `outcome`. */
    bool is_fatal;  /* Its worker has sent QUEUE.NACK with FATAL. */
    bool asks_late; /* Its acknowledgement has the option OUTCOME. */
    bool has_result, has_type;
    uint32_t padding; /* of its result */
    enum command_fate ack, early_ack, progress;
    uint64_t received_us;
    uint64_t ack_sent_us, acked_us; /* These refer to the first acknowledgement, which may be the early one. */
    uint64_t due_us;                /* Its worker sends the next command at this time. */
};

enum operation_kind {
    OPERATION_CANCEL = 1 << 0,
    OPERATION_PROMOTE = 1 << 1,
    OPERATION_PURGE = 1 << 2,
    OPERATION_SEEK = 1 << 3,
    OPERATION_FORGET = 1 << 4,
    OPERATION_DISCARD = 1 << 5,
    OPERATION_REDRIVE = 1 << 6,
    OPERATION_DELETE = 1 << 7,
    OPERATION_QUOTA = 1 << 8,
    OPERATIONS_THAT_REMOVE = OPERATION_CANCEL | OPERATION_PURGE | OPERATION_SEEK | OPERATION_FORGET | OPERATION_DELETE,
    OPERATIONS_THAT_REVIVE = OPERATION_SEEK | OPERATION_FORGET | OPERATION_REDRIVE,
};

/* A command of the operator. */
struct job_operation {
    enum operation_kind kind;
    struct job_topic *topic;
    struct job *job; /* This is NULL if it concerns the whole topic. */
    uint64_t sent_us, done_us;
};

struct job_wait {
    struct job *jobs[JOB_WAIT_MAX];
    uint32_t count, timeout_ms;
    uint64_t sent_us, replaced_us;
};

struct job_history {
    struct episode *episode;
    bool has_deleted; /* The operator has deleted a topic, which the next publish creates again. */
    bool may_evict;   /* The operator has lowered the database's quota at some time. */
    struct job_topic topics[JOB_TOPICS];
    uint32_t n_jobs, n_batches, n_deliveries, n_operations;
    struct job jobs[JOBS_MAX];
    struct job_batch batches[JOBS_MAX];
    struct job_delivery deliveries[JOB_DELIVERIES_MAX];
    struct job_operation operations[JOB_OPERATIONS_MAX];
};

#define jobs_each(j, h) for (struct job *j = (h)->jobs; j < (h)->jobs + (h)->n_jobs; j++)

/* --- Facts (job_history.c) */

/* Appends a payload or a result, which begins with the index of its job or delivery. */
void history_put_text(struct buf *out, size_t index, uint32_t padding);
/* Returns true if a reply is the string that history_put_text() makes. */
bool history_is_text(slice_t reply, size_t index, uint32_t padding);
/* Returns the job that has the ID in this reply, or NULL. */
struct job *history_find(struct job_history *h, slice_t id);
/* Returns true if an operation of one of these kinds may have affected the job between two times. */
bool history_has_operation(const struct job_history *h, const struct job *job, unsigned kinds, uint64_t from_us,
                           uint64_t to_us);
/* Returns true if only one consumer group can decide the job's outcome. */
bool history_has_one_decider(const struct job *job);
/* Returns true if the job may have asked for an outcome, by whatever command. */
bool history_may_have_asked(const struct job *job);
/* Returns true if the job may have been lost to its consumer group, because that did not exist. */
bool history_may_lack_group(const struct job_history *h, const struct job *job);
/* Returns true if a delivery that a worker has received may have made the job a dead letter. */
bool history_shows_death(const struct job_history *h, const struct job *job);
/* Returns true if anything may have ended the job, or made it a dead letter. */
bool history_may_be_over(const struct job_history *h, const struct job *job);
/* Notes that the job has ended. */
void history_note_end(const struct job_history *h, struct job *job);

/* These check and record the replies to a job's QUEUE.PUBLISH, to a QUEUE.ACK, and to an operation. The reply is an
 * error only if that means that nothing was done. */
void history_on_published(struct job_history *h, struct job *job, slice_t reply);
void history_on_acknowledged(struct job_history *h, struct job_delivery *d, slice_t reply);
void history_on_operated(struct job_history *h, struct job_operation *o, slice_t reply);
/* Checks and records an element of the reply to a QUEUE.CONSUME. Returns NULL if the run has failed. */
struct job_delivery *history_on_delivered(struct job_history *h, uint32_t group, uint64_t asked_us, slice_t message);

/* --- Reports (job_reports.c) */

/* Checks a row of QUEUE.STATE or QUEUE.SCAN for all consumer groups, and returns its state. */
enum seen_state report_check_state(struct job_history *h, struct job *job, uint64_t asked_us, slice_t row);
/* Checks a reply to QUEUE.DESCRIBE with PAYLOAD, which may be the error NOTOPIC. */
void report_check_description(struct job_history *h, struct job *job, uint64_t asked_us, slice_t reply);
/* Checks a reply to QUEUE.WAIT. */
void report_check_wait(struct job_history *h, const struct job_wait *w, slice_t reply);
/* Checks that a QUEUE.WAIT has a reason to be still unanswered, if the episode is healthy. */
void report_check_waiting(struct job_history *h, const struct job_wait *w);
/* Compares the failures that each released batch has reported with the outcomes of its members. */
void report_check_batches(struct job_history *h);

#endif
