/* A state machine with every table at its limit: what it writes is read back, and is written again by its copy, byte
 * for byte. Pieces go from one to the other as they come, so that no snapshot is held in memory.
 *
 * The limits are drawn, and so are the pieces, mostly shorter than a record. With SYN_FULL set (./test --long) they are
 * those of every day. */
#ifndef TESTS_STATE_MACHINE_FULL_H
#define TESTS_STATE_MACHINE_FULL_H

#include "steps.h"

#include "utils/bounds.h"
#include "utils/prng.h"

#include <stdlib.h>

enum { FULL_SEEDS = 60, FULL_STEP_BYTES = 256 * 1024, FULL_PIECE_BYTES = 64 * 1024, FULL_PIECE_TINY = 200 };

struct full {
    struct prng g;
    struct bounds bounds;
    uint64_t reached[BOUND_COUNT];
    bool every_day;
};

struct full_machine {
    void (*begin)(void *m);
    bool (*step)(void *m, size_t max, struct buf *out);
    bool (*read)(void *m, slice_t piece);
    bool (*end)(void *m);
};

static inline bool full_size(void)
{
    return getenv("SYN_FULL") != NULL;
}

static inline void full_begin(struct full *f, uint64_t seed)
{
    *f = (struct full){.bounds = BOUNDS_DEFAULT, .every_day = full_size()};
    f->bounds.reached = f->reached;
    prng_init(&f->g, seed);
}

/* A small bound between these, or that of every day. */
static inline void full_draw(struct full *f, enum bound which, uint64_t least, uint64_t most)
{
    uint64_t drawn = prng_range(&f->g, least, most);
    f->bounds.max[which] = f->every_day ? f->bounds.max[which] : drawn;
}

static inline void full_copy(struct full *f, const struct full_machine *t, void *from, void *to)
{
    struct steps writing = {0}, reading = {0};
    struct buf b = {0};
    clock_t began = clock();
    t->begin(from);
    steps_add(&writing, began);
    for (bool done = false; !done;) {
        size_t most = f->every_day ? FULL_PIECE_BYTES : 1 + prng_below(&f->g, FULL_PIECE_TINY);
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
    if (f->every_day) {
        steps_print("writing", &writing);
        steps_print("reading", &reading);
    }
}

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
