/* Bounds are size limits that the simulator and tests may lower, so that they are reached often
 * (docs/internals/simulator.md, "Tiny limits").
 *
 * The production values are given below or in limits.h. A bound marked "replicated" affects how entries are applied, so
 * replicas with different values would diverge. The server therefore always uses the production values. */
#ifndef SYN_UTILS_BOUNDS_H
#define SYN_UTILS_BOUNDS_H

#include "utils/limits.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The bounds, as X(NAME, "name", production value). */
#define BOUNDS(X)                                                                                                      \
    /* client sessions in the cluster (replicated) */                                                                  \
    X(SESSIONS, "sessions", LIMIT_SESSIONS)                                                                            \
    /* lock resources in a Raft group (replicated) */                                                                  \
    X(LOCKS, "locks", LIMIT_LOCKS_PER_GROUP)                                                                           \
    /* waiters for one lock (replicated) */                                                                            \
    X(WAITERS, "waiters", LIMIT_WAITERS_PER_RESOURCE)                                                                  \
    /* holders of one lock (replicated) */                                                                             \
    X(SHARERS, "sharers", LIMIT_HOLDERS_PER_RESOURCE)                                                                  \
    /* free locks whose last fencing token is remembered (replicated) */                                               \
    X(FREE_LOCKS, "free_locks", 100 * 1000)                                                                            \
    /* replies that each state machine remembers, to answer retried requests (replicated) */                           \
    X(IDEM_ENTRIES, "answers", LIMIT_IDEM_ENTRIES)                                                                     \
    /* milliseconds for which such a reply is remembered (replicated) */                                               \
    X(IDEM_MS, "answers_ms", LIMIT_IDEM_MS)                                                                            \
    /* unacknowledged messages of a consumer group in a partition (replicated) */                                      \
    X(PENDING, "pending", LIMIT_PENDING_PER_POSITION)                                                                  \
    /* dead letters of a consumer group in a partition (replicated) */                                                 \
    X(DEAD, "dead", LIMIT_DEAD_PER_POSITION)                                                                           \
    /* delayed messages in a partition (replicated) */                                                                 \
    X(DELAYED, "delayed", LIMIT_DELAYED_PER_PARTITION)                                                                 \
    /* messages deleted from the middle of a partition (replicated) */                                                 \
    X(ERASED, "erased", LIMIT_ERASED_PER_PARTITION)                                                                    \
    /* messages in an ORDERED partition (replicated) */                                                                \
    X(ORDERED, "ordered", LIMIT_ORDERED_BACKLOG)                                                                       \
    /* consumers of a consumer group in a partition (replicated) */                                                    \
    X(CONSUMERS, "consumers", LIMIT_CONSUMERS_PER_POSITION)                                                            \
    /* consumer groups of a partition (replicated) */                                                                  \
    X(POSITIONS, "positions", LIMIT_GROUPS_PER_PARTITION)                                                              \
    /* topics in the cluster (replicated) */                                                                           \
    X(TOPICS, "topics", LIMIT_TOPICS)                                                                                  \
    /* consumer groups of a topic (replicated) */                                                                      \
    X(CONSUMER_GROUPS, "consumer_groups", LIMIT_GROUPS_PER_TOPIC)                                                      \
    /* members of a consumer group (replicated) */                                                                     \
    X(CONSUMER_MEMBERS, "consumer_members", LIMIT_MEMBERS_PER_GROUP)                                                   \
    /* bytes of messages that one claim takes, unless its first is larger (replicated) */                              \
    X(CLAIM_BYTES, "claim_bytes", 2 * 1024 * 1024)                                                                     \
    /* requests that wait for a leader */                                                                              \
    X(PARKED, "parked", LIMIT_REQUESTS_PARKED)                                                                         \
    /* unanswered commands of a connection */                                                                          \
    X(PIPELINE, "pipeline", LIMIT_PIPELINE)                                                                            \
    /* snapshot bytes that are written in one step */                                                                  \
    X(SLICE_BYTES, "slice_bytes", 256 * 1024)                                                                          \
    /* snapshot bytes that are sent in one message */                                                                  \
    X(CHUNK_BYTES, "chunk_bytes", 256 * 1024)                                                                          \
    /* applied log entries that are kept in memory */                                                                  \
    X(KEEP_ENTRIES, "keep_entries", 20 * 1000)                                                                         \
    /* bytes of log entries in one message to a peer */                                                                \
    X(APPEND_BYTES, "append_bytes", 256 * 1024)                                                                        \
    /* bytes of messages to a peer after which a new frame (batch of messages) begins */                               \
    X(FRAME_BYTES, "frame_bytes", 1024 * 1024)                                                                         \
    /* unread reply bytes at which no further command of the client starts */                                          \
    X(OUTPUT_BYTES, "output_bytes", 1024 * 1024)                                                                       \
    /* value size from which a read waits until the client's output buffer has room for the reply */                   \
    X(LARGE_BYTES, "large_bytes", 16 * 1024)                                                                           \
    /* bytes of values of that size that are copied into replies in one loop iteration (about 1 ms) */                 \
    X(TURN_BYTES, "turn_bytes", 1024 * 1024)                                                                           \
    /* units of client work (see WORK_UNIT_BYTES) started in one loop iteration */                                     \
    X(TURN_WORK, "turn_work", 32 * 1024)                                                                               \
    /* units of client work that have started and wait for a result from the cluster */                                \
    X(PENDING_WORK, "pending_work", 8 * 1024)                                                                          \
    /* work done by user scripts in one loop iteration, after which no further script starts in it */                  \
    X(COSTLY_WORK, "costly_work", 16 * 1000 * 1000)                                                                    \
    /* work that a Raft group's user scripts may do until a log entry resets the count (replicated) */                 \
    X(SCRIPT_BUDGET, "script_budget", 32 * 1000 * 1000)                                                                \
    /* size at which a batch of the command engine takes no further unit; a single unit may be larger */               \
    X(BATCH_BYTES, "batch_bytes", 512 * 1024)                                                                          \
    /* work after which a batch starts no further unit (replicated) */                                                 \
    X(BATCH_WORK, "batch_work", 16 * 1000 * 1000)                                                                      \
    /* bytes of results after which a batch in the log starts no further unit (replicated) */                          \
    X(BATCH_REPLY_BYTES, "batch_reply_bytes", 256 * 1024)                                                              \
    /* bytes of one client's results after which a batch starts no further unit of that client (replicated) */         \
    X(CLIENT_REPLY_BYTES, "client_reply_bytes", 1024 * 1024)                                                           \
    /* bytes of entries up to which a stream keeps them in the replicated state (replicated) */                        \
    X(SMALL_STREAM_BYTES, "small_stream_bytes", LIMIT_SMALL_STREAM_BYTES)                                              \
    /* keys of one command that are processed in one loop iteration (replicated) */                                    \
    X(PORTION_KEYS, "portion_keys", 1024)                                                                              \
    /* size up to which a cache value is stored whole; a larger one is split into parts */                             \
    X(VALUE_BYTES, "value_bytes", LIMIT_VALUE_BYTES)                                                                   \
    /* size beyond which a command splits a string, into parts of a quarter of this size (replicated) */               \
    X(STRING_BYTES, "string_bytes", LIMIT_VALUE_BYTES)                                                                 \
    /* size of each part of an uploaded value */                                                                       \
    X(VALUE_PART_BYTES, "value_part_bytes", 256 * 1024)                                                                \
    /* milliseconds for which the parts of a large value are kept while no key refers to it (replicated) */            \
    X(VALUE_IDLE_MS, "value_idle_ms", 60 * 1000)                                                                       \
    /* size of one part of a PBFT checkpoint (replicated) */                                                           \
    X(PART_BYTES, "part_bytes", 1024 * 1024)                                                                           \
    /* chunks (runs of queue messages that are written as a unit) in a PBFT checkpoint (replicated) */                 \
    X(CHUNKS, "chunks", LIMIT_CHECKPOINT_CHUNKS)                                                                       \
    /* number of clients writing at one node at which it starts to delay their writes in order to batch them */        \
    X(WAVE, "wave", 16)                                                                                                \
    /* bytes of published messages that a node keeps for all its groups together */                                    \
    X(BACKLOG_BYTES, "backlog_bytes", 32 * 1024 * 1024)                                                                \
    /* size from which a unit of the command engine is uploaded, in parts of a quarter of this */                      \
    X(WHOLE_UNIT_BYTES, "whole_unit_bytes", 1024 * 1024)                                                               \
    /* gateways that can have a lease of one Raft group at a time, which must not exceed GATEWAY_SLOTS */              \
    X(GATEWAY_SLOTS, "gateway_slots", 1024)                                                                            \
    /* size from which a reply to another node is transferred in pieces of a quarter of this */                        \
    X(WHOLE_REPLY_BYTES, "whole_reply_bytes", 2 * 1024 * 1024)

enum bound {
#define X(name, text, value) BOUND_##name,
    BOUNDS(X)
#undef X
        BOUND_COUNT
};

/* BOUND_TURN_WORK and BOUND_PENDING_WORK count units of work. A unit is one key, message or simple command, or
 * WORK_UNIT_BYTES of a large one (nodes/doors/connections/throttle.c). */
enum { WORK_UNIT_BYTES = 1024 };

/* One value for each bound. */
struct bounds {
    uint64_t max[BOUND_COUNT];
    /* An array of BOUND_COUNT counters of how often each bound was reached, or NULL if that is not counted. */
    uint64_t *reached;
};

/* The production values. */
extern const struct bounds BOUNDS_DEFAULT;
/* Returns the bound's name in lower case, as a static string. */
const char *bound_name(enum bound b);

/* Returns `b`, or the production values if it is NULL. */
static inline const struct bounds *bounds_or_default(const struct bounds *b)
{
    return b != NULL ? b : &BOUNDS_DEFAULT;
}

/* Returns the value of a bound. */
static inline uint64_t bound_of(const struct bounds *b, enum bound which)
{
    return b->max[which];
}

/* Returns true if `have` is at or above the bound, and counts that in b->reached. */
static inline bool bound_reached(const struct bounds *b, enum bound which, uint64_t have)
{
    bool full = have >= b->max[which];
    if (full && b->reached != NULL) {
        b->reached[which]++;
    }
    return full;
}

#endif
