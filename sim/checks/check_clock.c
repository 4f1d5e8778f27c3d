/* Checks a group's clocks against simulated time whenever its Raft leader changes (docs/internals/time.md). A group has
 * two: log time stops while the group has no leader, and key time, by which keys expire, also counts that downtime.
 * Failure messages name one of these properties:
 *
 * C1: with a deadline pending, the new leader's log time is at most one second behind the old leader's.
 * C2: log time does not run faster than real time.
 * C3: key time does not run faster than real time, as long as at most one wall clock is wrong.
 * C4: while all wall clocks are right, key time counts the time without a leader, to within one second. */
#include "sim_internal.h"

#include "nodes/base_node/clocks/group_clock.h"
#include "nodes/node_state.h"

enum {
    LOST_MS_MAX = 1000,
    DRIFT_MS_MAX = 250,
};

bool clocks_trusted(const struct sim *s)
{
    bool several = (s->wrong_clocks & (s->wrong_clocks - 1)) != 0;
    return consensus_is_bft(s->o.protocol) || s->wrong_clocks == 0 || (!several && !s->led_by_one_clock);
}

static void compare(struct sim *s, uint32_t group, const struct clock_sample *old, const struct clock_view *now)
{
    int64_t real = (int64_t)(s->now_us - old->at_us) / 1000, margin = real * TTL_MARGIN_PERCENT / 100;
    int64_t log = (int64_t)(now->log_ms - old->log_ms), key = (int64_t)(now->key_ms - old->key_ms);
    /* A new leader also corrects the drift that the old leader's clock accumulated, for example while it was
     * suspended. */
    int64_t drift = (int64_t)(s->now_us - old->in_step_us) / 1000 * TTL_MARGIN_PERCENT / 100 + DRIFT_MS_MAX;
    bool measured = s->wrong_clocks == 0 && old->precise && now->precise;
    const char *broken = NULL;
    if ((old->idle_limit_ms == 0 || (old->idle_limit_ms != UINT64_MAX && measured)) && log < -LOST_MS_MAX) {
        broken = "C1: a new leader forgot elapsed log time";
    } else if (clocks_trusted(s) && log > real + drift) {
        broken = "C2: log time ran ahead";
    } else if (clocks_trusted(s) && key > real + drift) {
        broken = "C3: key time ran ahead";
    } else if (measured && key < real - margin - LOST_MS_MAX) {
        broken = "C4: key time did not count the downtime";
    }
    if (broken != NULL) {
        sim_fail(s, "%s: in %lld ms, group %u advanced log time by %lld ms and key time by %lld ms", broken,
                 (long long)real, group, (long long)log, (long long)key);
    }
}

/* Returns true if the node is a new leader that has measured the downtime while the wall time is uncertain. It counts
 * only the time that has certainly passed, and its entry may be committed even if it never becomes ready. */
static bool resumes_imprecisely(const struct node *n, uint32_t group)
{
    const struct node_group *g = &n->groups[group];
    return g->leads && !g->ready && g->clock_duty.resumed && !wall_clock_is_precise(n);
}

void clock_check_turn(struct sim *s, const struct sim_node *n)
{
    for (uint32_t group = 0; group < s->n_groups && !s->failed; group++) {
        struct clock_sample *old = &s->clock_samples[group];
        struct clock_view now;
        if (!group_clock_inspect(n->node, group, &now)) {
            old->precise = old->precise && !resumes_imprecisely(n->node, group);
            continue;
        }
        s->led_by_one_clock |= now.alone;
        if (now.term < old->term) {
            continue;
        }
        if (now.term > old->term && old->at_us != 0) {
            compare(s, group, old, &now);
            old->at_us = 0;
        }
        old->term = now.term;
        /* Sample the clocks only while the leader is up to date with the periodic log entries that record them. If such
         * an entry is stuck on a disk or in the network, the leader counts as having failed at the previous sample.
         * The same holds if a correction of the origin is due but has not been proposed yet. */
        bool correction_due = now.precise && !now.in_step;
        if (now.recorded && !correction_due) {
            *old = (struct clock_sample){now.term,
                                         s->now_us,
                                         now.log_ms,
                                         now.key_ms,
                                         now.idle_limit_ms,
                                         now.precise,
                                         now.in_step ? s->now_us : old->in_step_us};
        }
    }
}
