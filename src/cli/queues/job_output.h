/* Collects the standard output of a command of `synaxis queue work` as its job's result, and passes it on to the
 * worker's own standard output. */
#ifndef SYN_CLI_QUEUES_JOB_OUTPUT_H
#define SYN_CLI_QUEUES_JOB_OUTPUT_H

#include "utils/buf.h"

#include <limits.h>
#include <poll.h>

struct job_output {
    int ends[2];        /* the pipe from the command, or -1 */
    struct buf *result; /* It receives the output, and stops growing once it exceeds LIMIT_VALUE_BYTES. */
    int error;          /* the errno of a failed write, after which nothing is passed on */
    uint8_t piece[PIPE_BUF];
    size_t piece_len; /* what has been read but not written */
};

/* Opens the pipe, unless `result` is NULL, in which case the other functions do nothing. Returns 0 or an errno. */
int job_output_open(struct job_output *o, struct buf *result);

/* Returns the event that job_output_step() needs. */
struct pollfd job_output_event(const struct job_output *o);

/* Reads or writes one piece. It does not block after that event. */
void job_output_step(struct job_output *o);

/* Passes on what the command has left in the pipe, and closes it. */
void job_output_close(struct job_output *o);

#endif
