/* The options of a published message that concern its outcome, its uniqueness and its batch, as a log entry has them.
 * Names are replaced by digests, so that the state machine keeps a few bytes for each. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_JOB_OPTIONS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_JOB_OPTIONS_H

#include "utils/buf.h"
#include "utils/limits.h"

/* The last message of a batch is stored with this delay of a century, which the batch's end cuts short. */
#define BATCH_DELAY_MS (100ULL * 366 * 24 * 60 * 60 * 1000)

#define OUTCOME_MS_MAX (LIMIT_OUTCOME_DAYS * 24ULL * 60 * 60 * 1000)

/* 126 bits of a name's BLAKE2 digest. `key` is odd and below 2^63, or 0 if there is no name. */
struct name_digest {
    uint64_t key, check;
};

/* A member that is 0 stands for a missing option. */
struct job_options {
    uint64_t outcome_ms;
    uint64_t group; /* consumer_group_digest() of the consumer group whose end counts */
    struct name_digest unique, batch, after;
    uint64_t batch_size; /* the count of AFTER */
};

/* Returns the digest of a name. The same name has another digest in each scope. */
struct name_digest name_digest_of(slice_t scope, slice_t name);

/* Returns a digest of a consumer group's name, whose low 32 bits are not all 0. */
uint64_t consumer_group_digest(slice_t name);

void job_options_put(struct buf *out, const struct job_options *o);

/* Decodes publish_item.job, which may be empty. Returns false if it is malformed. */
bool job_options_get(slice_t bytes, struct job_options *o);

#endif
