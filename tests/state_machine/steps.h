/* Steps of a snapshot: none of them does much of what there is to do. What decides is what a step leaves behind, and
 * that is the same on any machine; its processor time is printed. */
#ifndef TESTS_STATE_MACHINE_STEPS_H
#define TESTS_STATE_MACHINE_STEPS_H

#include "nodes/state_machine/snapshot_writer.h"

#include "../utils/test.h"

#include <time.h>

enum { STEPS_WAITING_MAX = 512 * 1024, STEPS_COPIED_MAX = 1024 * 1024 };

struct steps {
    double all_ms, longest_ms;
};

static inline void steps_add(struct steps *s, clock_t began)
{
    double ms = (double)(clock() - began) * 1000 / CLOCKS_PER_SEC;
    s->all_ms += ms;
    s->longest_ms = ms > s->longest_ms ? ms : s->longest_ms;
}

/* Records that were written before anybody took them, and copies of what changed. */
static inline void steps_assert_small(const struct snap_writer *c)
{
    assert_true(c->out.len - c->out_at <= STEPS_WAITING_MAX && c->copied_bytes <= STEPS_COPIED_MAX);
}

static inline void steps_print(const char *what, const struct steps *s)
{
    print_message("%s: %.0f ms, the longest step %.1f ms\n", what, s->all_ms, s->longest_ms);
}

#endif
