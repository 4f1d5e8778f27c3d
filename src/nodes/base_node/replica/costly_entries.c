/* Schedules the entries that run user scripts. After a turn that used up the work budget, a node runs no scripts for a
 * short time, which lets heartbeats and other entries through. */
#include "nodes/base_node/replica/costly_entries.h"

#include "nodes/node_state.h"

enum {
    /* After a turn that used up the work budget, no script runs for 1 / REST_SHARE of that turn's duration, and at most
     * for REST_MS_MAX. */
    REST_SHARE = 4,
    REST_MS_MAX = 50,
    LEADER_HEAD_START_MS = 2000,
};

void costly_begin_turn(struct node *n)
{
    struct costly_entries *costly = &n->costly;
    if (costly->done >= bound_of(n->opt.bounds, BOUND_COSTLY_WORK)) {
        uint64_t rest = (n->now_ms - costly->turn_began_ms) / REST_SHARE;
        costly->rest_until_ms = n->now_ms + (rest < REST_MS_MAX ? rest : REST_MS_MAX);
        schedule_mark_all(n); /* This can be earlier than the time for which other groups are waiting. */
    }
    costly->done = 0;
    costly->turn_began_ms = n->now_ms;
}

void costly_add_work(struct node *n, uint64_t work)
{
    n->costly.done += work;
}

/* Returns the group's rank in the queue; the lowest rank goes first. That is the group that has waited longest, except
 * that leaders get a head start because clients are waiting for them. */
static uint64_t waiting_rank(const struct node_group *g, uint64_t waiting_since_ms)
{
    return waiting_since_ms + (g->leads ? 0 : LEADER_HEAD_START_MS);
}

static bool has_lowest_rank(struct node *n, const struct node_group *g, uint64_t waiting_since_ms)
{
    bool others = false, first = true;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        const struct node_group *other = &n->groups[i];
        if (other->hosted && other->waiting_since_ms != 0) {
            others = true;
            first &= waiting_rank(g, waiting_since_ms) <= waiting_rank(other, other->waiting_since_ms);
        }
    }
    n->costly.contended = others;
    return first;
}

bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms)
{
    uint64_t since = waiting_since_ms != 0 ? waiting_since_ms : n->now_ms + 1;
    if (n->now_ms >= n->costly.rest_until_ms && !bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done) &&
        has_lowest_rank(n, g, since)) {
        return true;
    }
    g->waiting_since_ms = since;
    n->costly.contended = true;
    return false;
}

uint64_t costly_deadline(const struct node *n, const struct node_group *g)
{
    if (g->waiting_since_ms == 0) {
        return UINT64_MAX;
    }
    return n->costly.rest_until_ms > n->now_ms ? n->costly.rest_until_ms : n->now_ms;
}

bool costly_has_backlog(const struct node *n)
{
    bool any = false;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        any |= n->groups[i].hosted && n->groups[i].waiting_since_ms != 0;
    }
    return any;
}
