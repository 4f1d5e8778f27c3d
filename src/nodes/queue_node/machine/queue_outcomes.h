/* Keeps how messages have ended (docs/internals/outcomes.md).
 *
 * A partition numbers its outcomes in the order in which they happened, and evicts them in that order. Memory has a
 * row for each. Its details are a record in the message store, where its number is the offset in an auxiliary
 * partition, and the message itself stays where it is. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_OUTCOMES_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_OUTCOMES_H

#include "nodes/queue_node/machine/queue_jobs.h"

/* The records of partition p are in the message store's partition p + OUTCOME_PARTITIONS. */
enum { OUTCOME_PARTITIONS = 1 << 16 };

/* An outcome's row, its index entry and their share of the tables' overhead take at most this much memory. */
enum { OUTCOME_MEMORY_BYTES = 64 };

struct outcome_row {
    uint64_t number, offset;
    uint64_t expires_ms; /* in log time */
    uint64_t packed[2];  /* the other members of struct outcome */
};

/* Outcomes mostly expire in their order. A sweep over all rows finds those that expire before an older one. */
struct outcome_cursors {
    uint64_t zero;          /* the row's key */
    uint64_t next_number;   /* No later outcome has a lower number, even if no row is left. */
    uint64_t sweep_ms;      /* the log time from which the sweep is due, or UINT64_MAX */
    uint64_t swept;         /* During a sweep, the number at which it continues; otherwise 0. */
    uint64_t next_sweep_ms; /* During a sweep, the time of the next one as far as it is known. */
};

struct outcome {
    uint64_t number, offset, expires_ms;
    uint64_t ended_ms; /* a wall time, which never falls within a partition */
    enum job_state state;
    uint32_t deliveries;
    uint32_t group; /* the low bits of the request's group */
    bool is_range;  /* It stands for `count` consecutive messages, and keeps neither them nor any details. */
    uint32_t count, disk_bytes;
};

struct outcome outcome_unpack(const struct outcome_row *row);

/* These add the outcome of one message, whose size is at most `message_bytes`, and that of a range. The request says
 * how long it is kept. */
void outcome_add(struct queue_sm *sm, struct partition *p, const struct request_run *request, uint64_t offset,
                 enum job_state state, const struct job_details *details, uint64_t message_bytes);
void outcome_add_range(struct queue_sm *sm, struct partition *p, const struct request_run *request,
                       struct offset_run offsets, enum job_state state);

/* Returns the row that has a message's outcome, even if its time has passed, or NULL. */
const struct outcome_row *outcome_find(const struct partition *p, uint64_t offset);

/* Returns a message's outcome, JOB_OUTCOME_EXPIRED, or JOB_FINISHED if nothing is known about one. */
enum job_state outcome_state(const struct partition *p, uint64_t offset, uint64_t now_log_ms);

/* Adds a stored row to the indexes and to its database's use. Returns false if it contradicts another one. */
bool outcome_index(struct queue_sm *sm, struct partition *p, const struct outcome_row *row);

/* Sets the timer for the oldest outcome and the next sweep. Then outcomes_on_timer() forgets a bounded number of
 * expired outcomes. */
void outcomes_set_timer(struct queue_sm *sm, struct part_jobs *jobs);
void outcomes_on_timer(struct queue_sm *sm, struct part_jobs *jobs);

/* Releases everything that a partition's outcomes have outside its tables, which are about to be freed. */
void outcomes_remove_all(struct queue_sm *sm, struct partition *p);

/* QUEUE_OP_EVICT has a u8 database and the u64 bytes of memory and of disk that its outcomes may keep. It forgets the
 * oldest ones beyond that, up to a bounded number. */
void queue_put_evict(struct buf *out, uint32_t database, struct outcome_usage kept);
bool queue_get_evict(struct reader *r, uint32_t *database, struct outcome_usage *kept);
void queue_op_evict(struct queue_sm *sm, struct reader *r);

/* Counts the offsets in [from, to] of a partition of the message store that outcomes keep. */
uint64_t outcomes_count_kept(const struct topic *t, uint32_t partition, uint64_t from, uint64_t to);

#endif
