/* What a node wants of its store, and what it hears of it: for the drivers of a node (src/io, the simulator). */
#ifndef SYN_NODES_DISK_JOB_H
#define SYN_NODES_DISK_JOB_H

#include "nodes/node.h"
#include "storage/store_job.h"

/* Of any effect for the store but EF_LOG; takes its data. */
void disk_job_of(struct effect *e, struct store_job *out);
/* The answer to a job that was run. False: the node hears nothing of it. A snapshot that was loaded (JOB_LOAD, OK) is
 * the driver's to hand over in EV_SNAP_PIECE. */
bool disk_job_event(const struct store_job *j, struct event *out);

#endif
