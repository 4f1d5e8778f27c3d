/* Keeps the groups' deadlines and their minimum (group_schedule.h). */
#include "nodes/base_node/replica/group_schedule.h"

#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

void schedule_init(struct node *n)
{
    struct group_schedule *s = &n->schedule;
    *s = (struct group_schedule){.wake_ms = xcalloc(n->opt.groups, sizeof *s->wake_ms),
                                 .is_marked = xcalloc(n->opt.groups, sizeof *s->is_marked),
                                 .marked = xcalloc(n->opt.groups, sizeof *s->marked)};
    schedule_mark_all(n);
}

void schedule_fini(struct node *n)
{
    free(n->schedule.wake_ms);
    free(n->schedule.is_marked);
    free(n->schedule.marked);
}

void schedule_mark(struct node *n, uint32_t id)
{
    struct group_schedule *s = &n->schedule;
    if (!s->is_marked[id]) {
        s->is_marked[id] = true;
        s->marked[s->n_marked++] = id;
    }
}

void schedule_mark_all(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        schedule_mark(n, i);
    }
}

static uint64_t true_deadline(const struct node *n, uint32_t id)
{
    return n->groups[id].hosted ? group_deadline(n, &n->groups[id]) : UINT64_MAX;
}

bool schedule_is_due(struct node *n, uint32_t id)
{
    if (n->schedule.wake_ms[id] > n->now_ms && !n->schedule.is_marked[id]) {
        return false;
    }
    schedule_mark(n, id);
    return true_deadline(n, id) <= n->now_ms;
}

static uint64_t earliest(const struct node *n)
{
    uint64_t at = UINT64_MAX;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        at = n->schedule.wake_ms[i] < at ? n->schedule.wake_ms[i] : at;
    }
    return at;
}

/* Asserts that no group would be woken late. */
static void check(const struct node *n)
{
    syn_assert(n->schedule.first_ms == earliest(n));
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        syn_assert(n->schedule.wake_ms[i] <= n->now_ms || n->schedule.wake_ms[i] <= true_deadline(n, i));
    }
}

uint64_t schedule_update(struct node *n)
{
    struct group_schedule *s = &n->schedule;
    bool first_postponed = false;
    while (s->n_marked > 0) {
        uint32_t id = s->marked[--s->n_marked];
        uint64_t at = true_deadline(n, id);
        first_postponed |= s->wake_ms[id] == s->first_ms && at > s->first_ms;
        s->first_ms = at < s->first_ms ? at : s->first_ms;
        s->wake_ms[id] = at;
        s->is_marked[id] = false;
    }
    if (first_postponed) {
        s->first_ms = earliest(n);
    }
    if (n->opt.sim_checks) {
        check(n);
    }
    return s->first_ms;
}
