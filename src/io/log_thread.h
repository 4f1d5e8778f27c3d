/* Two threads around one store: the log thread makes what it is given durable, group commit by group commit, and the
 * upkeep thread does everything that may take longer (the next segment, snapshots, trimming) without ever delaying it.
 * Where a flush takes no longer than two threads need to wake each other, the loop may do it by itself.
 *
 * All functions and all callbacks are for the loop's thread. Callbacks come in the order of the work of their thread. */
#ifndef SYN_IO_LOG_THREAD_H
#define SYN_IO_LOG_THREAD_H

#include "storage/store_job.h"

#include <uv.h>

struct log_thread;

struct log_thread_callbacks {
    void *arg;
    /* Everything appended up to and including seq is durable; the write and sync took sync_us. */
    void (*done)(void *arg, uint64_t upto_seq, uint64_t sync_us, const struct store_state *state);
    /* The store has failed: nothing more will ever become durable, the process must stop. Once. text lives for the call. */
    void (*failed)(void *arg, enum store_status status, const char *text);
    /* Once per change of the level or of the free MiB. 0: there is room; 1: only for what gives room back (store_prepare); 2: none for what is in flight. */
    void (*space)(void *arg, int level, const struct store_state *state);
    /* What flushes are timed by: monotonic, and called by any thread. */
    uint64_t (*clock_ns)(void);
};

/* One job of the upkeep thread. Freed by log_thread after finished; the fields may be read, and data may be swapped out, until then. */
struct log_job {
    struct store_job job;
    char text[256];         /* why job.status is not OK */
    void (*finished)(void *arg, struct log_job *job); /* arg of the callbacks; may be NULL */
    struct log_job *next;   /* log_thread's */
};

/* Starts both threads. The store stays the caller's, who must not touch it until log_thread_stop has returned. NULL: no
 * threads could be made. */
struct log_thread *log_thread_start(struct store *store, uv_loop_t *loop, const struct log_thread_callbacks *callbacks);
/* Records of one loop turn; takes the bytes (records is empty afterwards). seq grows. Never blocks on the disk. Before the loop sleeps, one of the next two is called. */
void log_thread_append(struct log_thread *t, struct buf *take_records, uint64_t seq);
/* The log thread makes durable what was appended. */
void log_thread_go(struct log_thread *t);
/* Returns true if records wait, and the disk has been so quick of late that the caller should write them itself. */
bool log_thread_prefers_caller(struct log_thread *t);
/* Takes the waiting records for log_thread_write_taken if log_thread_prefers_caller still holds, and returns whether it did. */
bool log_thread_take(struct log_thread *t);
/* Writes and syncs the taken records on the calling thread, and calls no callback: log_thread_deliver or log_thread_settle must follow. While it blocks, another
 * thread may act as the loop's thread. */
void log_thread_write_taken(struct log_thread *t);
/* Calls the callbacks that are due. */
void log_thread_deliver(struct log_thread *t);
/* The loop has nothing else to do until what was appended up to seq is durable: it waits for the log thread, at most us
 * microseconds. True: something is done, and its callback was called. False: the callback comes by the loop as ever. */
bool log_thread_settle(struct log_thread *t, uint64_t seq, uint32_t us);
struct log_job *log_job_new(void);
/* After log_thread_stop was called a job is dropped: the process ends as if it had ended before. Jobs run in the order given, on the upkeep thread; but BACKLOG_READ comes before what waits, a
 * consumer is waiting for it; after 16 of them in a row one other job has its turn. What a read needs must have been written: it does not wait
 * for jobs given before. */
void log_thread_submit(struct log_thread *t, struct log_job *take_job);
/* Runs a JOB_BACKLOG_READ before all jobs that wait, and blocks until it is done. No callback is called meanwhile. */
void log_thread_read_now(struct log_thread *t, struct store_job *job);
/* Drains: everything appended is durable and every job is done (unless the store failed, or has had no room for a last
 * try), its callbacks are called, the threads have ended. Blocks. closed (may be NULL) is called by the loop when it no
 * longer knows of t; t is freed then. */
void log_thread_stop(struct log_thread *t, void (*closed)(void *arg));

struct log_thread_stats { uint64_t batches, appends, waiting_bytes; };
void log_thread_stats(struct log_thread *t, struct log_thread_stats *out);

#endif
