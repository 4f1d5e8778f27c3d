/* Helpers for snapshot tests of a state machine whose tables are all at their limits. The tests restore a snapshot into
 * a copy, and check that the copy writes the same bytes. Pieces are passed on as they are written, so the whole
 * snapshot is never in memory.
 *
 * By default the limits are small and random, and the pieces have random sizes, mostly shorter than a record. If
 * SYN_FULL is set (./test --long), the production limits are used. */
#ifndef TESTS_STATE_MACHINE_FULL_H
#define TESTS_STATE_MACHINE_FULL_H

#include "steps.h"

#include "utils/bounds.h"
#include "utils/prng.h"

#include <stdlib.h>

/* The number of seeds to run with small limits; the step size when snapshots are compared; the piece size with
 * production limits; and the largest piece with small limits. */
enum { FULL_SEEDS = 60, FULL_STEP_BYTES = 256 * 1024, FULL_PIECE_BYTES = 64 * 1024, FULL_PIECE_TINY = 200 };

/* The random generator and the limits of one run. It must not be moved, because `bounds` points to `reached`. */
struct full {
    struct prng g;
    struct bounds bounds;
    uint64_t reached[BOUND_COUNT];
    bool production_size;
};

/* The snapshot functions of the state machine `m` under test. */
struct full_machine {
    /* Starts a snapshot. */
    void (*begin)(void *m);
    /* Appends at most `max` bytes of the snapshot to `out`. Returns true when the snapshot is complete. */
    bool (*step)(void *m, size_t max, struct buf *out);
    /* Restores from the next piece of a snapshot. Returns false if the piece is malformed. */
    bool (*read)(void *m, slice_t piece);
    /* Finishes restoring. Returns false if the snapshot was incomplete or invalid. */
    bool (*end)(void *m);
};

/* Returns true if the tests should use the production limits. */
static inline bool full_size(void)
{
    return getenv("SYN_FULL") != NULL;
}

/* Initialises *f with the production limits, which full_draw can then lower. */
static inline void full_begin(struct full *f, uint64_t seed)
{
    *f = (struct full){.bounds = BOUNDS_DEFAULT, .production_size = full_size()};
    f->bounds.reached = f->reached;
    prng_init(&f->g, seed);
}

/* Sets the limit `which` to a random value from `least` to `most`, unless the run uses the production limits. */
static inline void full_draw(struct full *f, enum bound which, uint64_t least, uint64_t most)
{
    uint64_t drawn = prng_range(&f->g, least, most);
    f->bounds.max[which] = f->production_size ? f->bounds.max[which] : drawn;
}

/* Restores the empty state machine `to` from a snapshot of `from`, piece by piece. Fails the test if a piece is too
 * long or is rejected. */
static inline void full_copy(struct full *f, const struct full_machine *t, void *from, void *to)
{
    struct steps writing = {0}, reading = {0};
    struct buf b = {0};
    clock_t began = clock();
    t->begin(from);
    steps_add(&writing, began);
    for (bool done = false; !done;) {
        size_t most = f->production_size ? FULL_PIECE_BYTES : 1 + prng_below(&f->g, FULL_PIECE_TINY);
        buf_clear(&b);
        began = clock();
        done = t->step(from, most, &b);
        steps_add(&writing, began);
        assert_true(b.len <= most);
        began = clock();
        assert_true(t->read(to, buf_slice(&b)));
        steps_add(&reading, began);
    }
    began = clock();
    assert_true(t->end(to));
    steps_add(&reading, began);
    buf_fini(&b);
    if (f->production_size) {
        steps_print("writing", &writing);
        steps_print("reading", &reading);
    }
}

/* Fails the test unless the state machines a and b write identical snapshots, step for step. */
static inline void full_assert_same(const struct full_machine *t, void *a, void *b)
{
    struct buf x = {0}, y = {0};
    t->begin(a);
    t->begin(b);
    for (bool done = false; !done;) {
        buf_clear(&x);
        buf_clear(&y);
        done = t->step(a, FULL_STEP_BYTES, &x);
        assert_true(t->step(b, FULL_STEP_BYTES, &y) == done && slice_eq(buf_slice(&x), buf_slice(&y)));
    }
    buf_fini(&x);
    buf_fini(&y);
}

#endif
