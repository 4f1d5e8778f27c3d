/* Lowers the server's limits in more than half of the seeds, so that a limit which a real cluster reaches at a million
 * is reached at three (docs/internals/simulator.md, "Tiny limits").
 *
 * All nodes of a run share the same limits, because the result of applying an entry depends on them. The limits are
 * drawn from their own random generator. */
#include "sim_cache.h"

/* The range of each lowered limit, chosen so that the guarantees to clients still hold. These limits are never lowered:
 * - BOUND_CONSUMERS, because the queue checker does not count consumers.
 * - BOUND_FREE_LOCKS, because a fencing token older than those remembered cannot be distinguished from a new one.
 * - BOUND_POSITIONS and BOUND_CONSUMER_GROUPS (consumer groups per partition and per topic), because a client that
 * arrives late would be refused permanently. */
static const struct tiny {
    uint8_t bound;
    uint32_t min, max;
} TINY[] = {
    {BOUND_SESSIONS, 1, 6},
    {BOUND_LOCKS, 5, 14},
    {BOUND_WAITERS, 1, 4},
    {BOUND_SHARERS, 1, 3},
    {BOUND_IDEM_ENTRIES, 300, 1000},
    {BOUND_IDEM_MS, 60000, 120000},
    {BOUND_PENDING, 2, 20},
    {BOUND_DEAD, 2, 10},
    {BOUND_DELAYED, 1, 5},
    {BOUND_ORDERED, 20, 200},
    {BOUND_TOPICS, 2, 4},
    {BOUND_CONSUMER_MEMBERS, 1, 4},
    {BOUND_PARKED, 1, 20},
    {BOUND_PIPELINE, 4, 64},
    {BOUND_SLICE_BYTES, 300, 20000},
    {BOUND_CHUNK_BYTES, 300, 20000},
    {BOUND_KEEP_ENTRIES, 1, 500},
    {BOUND_APPEND_BYTES, 200, 20000},
    {BOUND_FRAME_BYTES, 500, 20000},
    {BOUND_OUTPUT_BYTES, 1, 500},
    {BOUND_LARGE_BYTES, 1, 30},
    {BOUND_TURN_BYTES, 1, 200},
    {BOUND_PORTION_KEYS, 1, 3},
    {BOUND_PART_BYTES, 200, 20000},
    {BOUND_CHUNKS, 30, 300},
    {BOUND_WAVE, 2, 4},
    {BOUND_TURN_WORK, 1, 40},
    {BOUND_PENDING_WORK, 8, 60},
    {BOUND_COSTLY_WORK, 1, 5000},
    {BOUND_SCRIPT_BUDGET, 1, 40000},
    {BOUND_SMALL_STREAM_BYTES, 1, 200},
    {BOUND_BATCH_BYTES, 1, 400},
    {BOUND_BATCH_WORK, 1, 40000},
    {BOUND_BATCH_REPLY_BYTES, 1, 150},
    {BOUND_CLIENT_REPLY_BYTES, 1, 100},
    {BOUND_BACKLOG_BYTES, 100, 2000},
    {BOUND_WHOLE_UNIT_BYTES, 80, 400},
    {BOUND_WHOLE_REPLY_BYTES, 60, 600},
    {BOUND_CLAIM_BYTES, 100, 2000},
};

/* Counts the limit `which` as reached, for the run's statistics, if a part of `bytes` bytes has the maximum size. This
 * is for limits that split data into parts instead of refusing it. */
void tiny_limits_count_part(struct sim *s, enum bound which, size_t bytes)
{
    bound_reached(&s->bounds, which, bytes);
}

void tiny_limits_draw(struct sim *s)
{
    struct prng g;
    prng_init(&g, s->o.seed ^ 0x9e6c63d0876a9a47ull);
    s->bounds = BOUNDS_DEFAULT;
    s->bounds.reached = s->r->reached;
    bool tiny = prng_chance(&g, 600000) && !s->o.ample;
    for (size_t i = 0; i < sizeof TINY / sizeof TINY[0]; i++) {
        uint64_t limit = prng_range(&g, TINY[i].min, TINY[i].max);
        bool drawn = prng_chance(&g, 400000);
        if (tiny && drawn) {
            s->bounds.max[TINY[i].bound] = limit;
        }
    }
    /* The strings of these workloads consist of a few short markers, and are never numbers. */
    if (tiny && keyspace_on(s) && !keyspace_evicts(s)) {
        s->bounds.max[BOUND_STRING_BYTES] = prng_range(&g, 4, 16);
    }
    cache_bounds(s);
}
