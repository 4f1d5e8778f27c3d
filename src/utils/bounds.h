/* Bounds of tables and pieces that whoever drives a node may make smaller, so that they are reached all the time
 * (docs/internals/simulator.md, "Tiny limits").
 *
 * Their values of every day are in limits.h. Those marked * decide what applying an entry does: replicas with other
 * ones would differ, so a server never sets any. */
#ifndef SYN_UTILS_BOUNDS_H
#define SYN_UTILS_BOUNDS_H

#include "utils/limits.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* X(NAME, "name", its value of every day) */
#define BOUNDS(X)                                                                                                      \
    X(SESSIONS, "sessions", LIMIT_SESSIONS)                          /* * of group 0 */                                \
    X(LOCKS, "locks", LIMIT_LOCKS_PER_GROUP)                         /* * names of a group */                          \
    X(WAITERS, "waiters", LIMIT_WAITERS_PER_RESOURCE)                /* * */                                           \
    X(SHARERS, "sharers", LIMIT_HOLDERS_PER_RESOURCE)                /* * */                                           \
    X(FREE_LOCKS, "free_locks", 100 * 1000)                          /* * whose newest token is remembered */          \
    X(IDEM_ENTRIES, "answers", LIMIT_IDEM_ENTRIES)                   /* * remembered by each machine */                \
    X(IDEM_MS, "answers_ms", LIMIT_IDEM_MS)                          /* * */                                           \
    X(PENDING, "pending", LIMIT_PENDING_PER_POSITION)                /* * */                                           \
    X(DEAD, "dead", LIMIT_DEAD_PER_POSITION)                         /* * */                                           \
    X(DELAYED, "delayed", LIMIT_DELAYED_PER_PARTITION)               /* * */                                           \
    X(ERASED, "erased", LIMIT_ERASED_PER_PARTITION)                  /* * */                                           \
    X(ORDERED, "ordered", LIMIT_ORDERED_BACKLOG)                     /* * */                                           \
    X(CONSUMERS, "consumers", LIMIT_CONSUMERS_PER_POSITION)          /* * */                                           \
    X(POSITIONS, "positions", LIMIT_GROUPS_PER_PARTITION)            /* * */                                           \
    X(TOPICS, "topics", LIMIT_TOPICS)                                /* * */                                           \
    X(CONSUMER_GROUPS, "consumer_groups", LIMIT_GROUPS_PER_TOPIC)    /* * */                                           \
    X(CONSUMER_MEMBERS, "consumer_members", LIMIT_MEMBERS_PER_GROUP) /* * */                                           \
    X(PARKED, "parked", LIMIT_REQUESTS_PARKED)                       /* requests without a leader */                   \
    X(PIPELINE, "pipeline", LIMIT_PIPELINE)                          /* unanswered, of a connection */                 \
    X(SLICE_BYTES, "slice_bytes", 256 * 1024)                        /* of a snapshot made in one step */              \
    X(CHUNK_BYTES, "chunk_bytes", 256 * 1024)                        /* of a snapshot sent in one message */           \
    X(KEEP_ENTRIES, "keep_entries", 20 * 1000)                       /* behind a snapshot */                           \
    X(APPEND_BYTES, "append_bytes", 256 * 1024)                      /* of entries in one message */                   \
    X(FRAME_BYTES, "frame_bytes", 1024 * 1024)                       /* of messages before a new frame */              \
    X(OUTPUT_BYTES, "output_bytes", 1024 * 1024) /* owed to a client; then nothing more is begun for it */             \
    X(LARGE_BYTES, "large_bytes", 16 * 1024)     /* of a value that is copied only for who has room for it */          \
    X(TURN_BYTES, "turn_bytes",                                                                                        \
      1024 * 1024)                       /* of such values copied in one turn: a ms, others are heard in between */    \
    X(TURN_WORK, "turn_work", 32 * 1024) /* units of work begun in one loop iteration */                               \
    X(PENDING_WORK, "pending_work", 8 * 1024)           /* units of work that wait for the cluster */                  \
    X(COSTLY_WORK, "costly_work", 16 * 1000 * 1000)     /* of scripts in one turn, after which no more begin */        \
    X(SCRIPT_BUDGET, "script_budget", 32 * 1000 * 1000) /* * work of a group's scripts between two refills */          \
    X(PORTION_KEYS, "portion_keys", 1024)               /* of one command done in one turn */                          \
    X(VALUE_BYTES, "value_bytes", LIMIT_VALUE_BYTES)    /* of a value in one piece */                                  \
    X(VALUE_PART_BYTES, "value_part_bytes", 256 * 1024) /* of a value that is too long for that */                     \
    X(VALUE_IDLE_MS, "value_idle_ms", 60 * 1000)        /* * that parts stay which no key has */                       \
    X(PART_BYTES, "part_bytes", 1024 * 1024)     /* * of a state that replicas who may lie prove to each other */      \
    X(CHUNKS, "chunks", LIMIT_CHECKPOINT_CHUNKS) /* * of messages in such a state */                                   \
    X(WAVE, "wave", 16) /* clients that write at one node, from which on they wait for each other */

enum bound {
#define X(name, text, value) BOUND_##name,
    BOUNDS(X)
#undef X
        BOUND_COUNT
};

/* A unit of work is one key, message or simple command, or this many bytes of one (nodes/doors/throttle.c). */
enum { WORK_UNIT_BYTES = 1024 };

struct bounds {
    uint64_t max[BOUND_COUNT];
    uint64_t *reached; /* how often each was, BOUND_COUNT of them; NULL: nobody counts */
};

extern const struct bounds BOUNDS_DEFAULT;
const char *bound_name(enum bound b);

static inline const struct bounds *bounds_or_default(const struct bounds *b)
{
    return b != NULL ? b : &BOUNDS_DEFAULT;
}

static inline uint64_t bound_of(const struct bounds *b, enum bound which)
{
    return b->max[which];
}

static inline bool bound_reached(const struct bounds *b, enum bound which, uint64_t have)
{
    bool full = have >= b->max[which];
    if (full && b->reached != NULL) {
        b->reached[which]++;
    }
    return full;
}

#endif
