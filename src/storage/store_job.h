/* One call of a store's upkeep side as a thing that can wait: the log thread runs them one after the other, and so does
 * the simulator. */
#ifndef SYN_STORAGE_STORE_JOB_H
#define SYN_STORAGE_STORE_JOB_H

#include "storage/store.h"

enum store_job_kind {
    JOB_SNAPSHOT_WRITE,
    JOB_READ_RAW,
    JOB_WRITE_RAW,
    JOB_LOAD,
    JOB_TRIM,
    JOB_ATTACH,
    JOB_LOG_READ,
    JOB_BACKLOG_WRITE,
    JOB_BACKLOG_READ,
    JOB_BACKLOG_KEEP,
    JOB_DROP,
    JOB_CLUSTER_META,
    JOB_SNAPSHOT_READ
};

/* The fields are the arguments of the store's function of that name. */
struct store_job {
    enum store_job_kind kind;
    uint32_t group;
    uint64_t index; /* BACKLOG: the file's number */
    uint64_t term;
    uint64_t offset; /* LOG_READ: the last index that is wanted */
    uint32_t max;    /* READ_RAW, SNAPSHOT_READ, BACKLOG_READ; LOG_READ: out, how many entries */
    bool last;       /* SNAPSHOT_WRITE, WRITE_RAW: in; READ_RAW: out; KNOWN: sealed */
    struct buf data; /* in: the piece (TRIM, BACKLOG_KEEP: u64 each, little-endian). out: READ_RAW, SNAPSHOT_READ,
                        LOG_READ, BACKLOG_READ, and LOAD: all of the snapshot */
    enum store_status status;
    /* The asker's own. */
    uint64_t seq;
    node_id_t peer;
    size_t request_bytes; /* bytes of data when it was asked */
};

void store_job_run(struct store *s, struct store_job *j);

#endif
