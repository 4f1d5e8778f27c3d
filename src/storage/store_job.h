/* A call to the store, packaged so that it can be queued. Jobs cover the store's background ("upkeep") work: snapshots,
 * trimming and reading the log, and backlog files, which hold queue messages outside the log. The server and the
 * simulator both run the jobs one at a time. */
#ifndef SYN_STORAGE_STORE_JOB_H
#define SYN_STORAGE_STORE_JOB_H

#include "storage/store.h"

/* Selects the store function that a job calls. */
enum store_job_kind {
    JOB_SNAPSHOT_WRITE,
    JOB_READ_RAW,
    JOB_HOLD,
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

/* The arguments and results of one call. The fields correspond to the parameters of the store function. */
struct store_job {
    enum store_job_kind kind;
    uint32_t group;
    /* The snapshot's log index. For backlog jobs it is the file's number, and for JOB_LOG_READ the first index
     * wanted. */
    uint64_t index;
    uint64_t term;
    uint64_t offset; /* The byte offset in the snapshot or file. For JOB_LOG_READ it is the last index wanted. */
    /* The number of bytes to read for JOB_READ_RAW, JOB_SNAPSHOT_READ and JOB_BACKLOG_READ. JOB_LOG_READ sets it to the
     * number of entries read. */
    uint32_t max;
    /* Marks a snapshot's last piece: an input of JOB_SNAPSHOT_WRITE, and an output of JOB_READ_RAW. */
    bool last;
    /* The bytes to write; for JOB_TRIM, JOB_HOLD and JOB_BACKLOG_KEEP, an array of little-endian u64. A job that reads
     * replaces them with its result. */
    struct buf data;
    enum store_status status;
    uint64_t stored_bytes; /* JOB_SNAPSHOT_WRITE sets it to the stored size of the group's newest snapshot. */
    /* The remaining fields belong to the submitter; store_job_run does not use them. */
    uint64_t seq;
    node_id_t peer;
    size_t request_bytes; /* The length of `data` when the job was submitted. */
};

/* Runs the job synchronously, and stores its result in j->status and the output fields. */
void store_job_run(struct store *s, struct store_job *j);

/* Returns true if the oldest waiting JOB_BACKLOG_READ runs next, and false if the oldest of the other jobs does. Reads
 * go first because consumers wait for them. *reads_in_a_row starts at 0, and keeps them from starving the others. */
bool store_job_picks_read(bool has_read, bool has_other, uint32_t *reads_in_a_row);

#endif
