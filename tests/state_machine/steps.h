/* Helpers for checking that no single step of a snapshot does much of the work. The check is based on the bytes that a
 * step leaves buffered, which are the same on every machine. CPU time is only printed. */
#ifndef TESTS_STATE_MACHINE_STEPS_H
#define TESTS_STATE_MACHINE_STEPS_H

#include "nodes/state_machine/snapshot_writer.h"

#include "../utils/test.h"

#include <time.h>

/* The most bytes that a snapshot writer may hold as undrained output, and as copies of modified items. */
enum { STEPS_WAITING_MAX = 512 * 1024, STEPS_COPIED_MAX = 1024 * 1024 };

/* The total CPU time of a series of steps, and the time of the longest. It starts zeroed. */
struct steps {
    double all_ms, longest_ms;
};

/* Records a step that has just finished. `began` is the value of clock() at its start. */
static inline void steps_add(struct steps *s, clock_t began)
{
    double ms = (double)(clock() - began) * 1000 / CLOCKS_PER_SEC;
    s->all_ms += ms;
    s->longest_ms = ms > s->longest_ms ? ms : s->longest_ms;
}

/* Fails the test if the writer holds too much undrained output, or too many copies of modified items. */
static inline void steps_assert_small(const struct snap_writer *c)
{
    assert_true(c->out.len - c->out_at <= STEPS_WAITING_MAX && c->copied_bytes <= STEPS_COPIED_MAX);
}

/* Prints the recorded times under the label `what`. */
static inline void steps_print(const char *what, const struct steps *s)
{
    print_message("%s: %.0f ms, the longest step %.1f ms\n", what, s->all_ms, s->longest_ms);
}

#endif
