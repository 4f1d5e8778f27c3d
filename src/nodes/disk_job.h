/* Translates between a node's storage effects (its requests for disk I/O) and the jobs that a store runs. It is shared
 * by the two drivers that perform a node's I/O: the server in src/io, and the simulator. */
#ifndef SYN_NODES_DISK_JOB_H
#define SYN_NODES_DISK_JOB_H

#include "nodes/node.h"
#include "storage/store_job.h"

/* Builds the store job for `e`, which may be any storage effect except EF_LOG. Moves the effect's data into the job. */
void disk_job_of(struct effect *e, struct store_job *out);
/* Builds the event that reports a finished job to the node. The event may borrow the job's data. Returns false if this
 * kind of job has no event. */
bool disk_job_event(const struct store_job *j, struct event *out);

#endif
