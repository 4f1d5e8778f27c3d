/* The commands of the publisher, the workers, the waiter, the inspector and the operator in the scenario `outcomes`. */
#ifndef SYN_SIM_REPLIES_JOB_CLIENTS_H
#define SYN_SIM_REPLIES_JOB_CLIENTS_H

#include "replies/job_history.h"

/* An episode has these phases, in this order. */
enum job_phase {
    PHASE_WORK,  /* Everybody acts at random. */
    PHASE_DRAIN, /* Batches are filled, dead letters are redriven, and workers only acknowledge. */
    PHASE_AUDIT, /* Every job is described once more. */
};

struct job_load {
    struct job_history history;
    enum job_phase phase;
    bool evicts;          /* The operator may lower the database's quota. */
    uint32_t next_job;    /* The inspector describes this job next, once the work has ended. */
    uint32_t audited;     /* The number of jobs that the audit has passed. */
    uint32_t drain_steps; /* The number of the operator's commands since the work ended. */
    struct job_wait wait; /* The newest wait, at whose jobs the inspector and the operator aim. */
};

/* A command, or a transaction or pipeline, whose reply has not been read. */
struct job_request {
    /* Takes the reply, which is an error only if that means that nothing was done. */
    void (*on_reply)(struct job_load *l, const struct job_request *r, slice_t reply);
    uint64_t sent_us;
    uint32_t leading_replies; /* The number of replies that precede that of its last command. */
    uint32_t group, n_jobs;
    struct job *job; /* A transaction publishes `n_jobs` jobs from this one on. */
    struct job_delivery *delivery;
    struct job_operation *operation;
    struct job_wait wait;
};

/* A client appends its next command to `text`, as episode_send() takes it, and completes the request. It leaves `text`
 * empty if it has nothing to do. */
typedef void job_client(struct job_load *l, struct job_request *r, struct buf *text);
job_client job_publisher, job_worker, job_waiter, job_inspector, job_operator;

/* Returns true if the job has certainly asked for an outcome, and no reply has shown its end yet. */
bool job_is_open(const struct job *job);

#endif
