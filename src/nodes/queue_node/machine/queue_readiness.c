/* Implements queue_readiness.h. */
#include "nodes/queue_node/machine/queue_readiness.h"

#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "utils/compare.h"

/* Counts the records from the offset `from` on that the position has not taken, and that are due or not. */
static uint64_t records_ahead(const struct position *pos, bool due, uint64_t from)
{
    const struct delay_index *index = pos->part->delays;
    uint64_t count = 0;
    for (unsigned priority = 0; index != NULL && priority < PRIORITIES; priority++) {
        count += delay_tree_count(index->trees[due][priority], max_u64(from, pos->lane_next[priority]));
    }
    return count;
}

/* Counts the other messages that it has not taken. They have been ready since they were published. */
static uint64_t undelayed_ahead(const struct position *pos, uint64_t from)
{
    return minus_or_zero(position_lag_from(pos, from),
                         records_ahead(pos, false, from) + records_ahead(pos, true, from));
}

/* Returns the wall time of the first of those, or UINT64_MAX. */
static uint64_t first_undelayed_ms(const struct position *pos)
{
    uint64_t all = undelayed_ahead(pos, pos->next), low = pos->next, high = pos->part->end - 1;
    if (all == 0) {
        return UINT64_MAX;
    }
    for (uint64_t probe = low; low < high; probe = low + (high - low) / 2) {
        if (undelayed_ahead(pos, probe + 1) < all) {
            high = probe;
        } else {
            low = probe + 1;
        }
    }
    return ids_get(&pos->part->ids, &(struct id_cursor){0}, low).ms;
}

/* Returns the earliest log time at which a ready message became due or available again, or UINT64_MAX. */
static uint64_t first_due_ms(const struct position *pos)
{
    const struct delay_index *index = pos->part->delays;
    uint64_t first =
        list_empty(&pos->ready) ? UINT64_MAX : pend_ready_ms(CONTAINER_OF(pos->ready.next, struct pend, in_consumer));
    for (unsigned priority = 0; index != NULL && priority < PRIORITIES; priority++) {
        first = delay_tree_earliest(index->trees[true][priority], pos->slot,
                                    max_u64(pos->next, pos->lane_next[priority]), first);
    }
    return first;
}

/* Divides the waiting messages as QUEUE.STATE does. A blocked pend has no timer, so only the time shows whether its
 * delay has passed. Those beyond the first LIMIT_SCAN_RECORDS pends count as delayed. */
static void count_waiting(const struct position *pos, uint64_t log_ms, struct queue_readiness *out)
{
    out->retrying = pos->n_backing_off;
    out->blocked = pos->n_waiting - pos->n_delayed;
    uint32_t left = pos->n_blocked_delayed, steps = LIMIT_SCAN_RECORDS;
    for (const struct list *it = pos->pends.next; left > 0 && steps > 0; it = it->next, steps--) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (r->state == PEND_BLOCKED && r->not_before_ms != 0) {
            bool is_due = r->not_before_ms <= log_ms;
            out->delayed -= is_due;
            out->blocked += is_due;
            out->retrying += !is_due && r->deliveries > 0;
            left--;
        }
    }
}

uint64_t position_count_ready(const struct position *pos)
{
    return pos->n_available + minus_or_zero(position_lag(pos), records_ahead(pos, false, pos->next));
}

uint64_t newcomer_count_ready(const struct partition *p)
{
    struct position newcomer = {.part = (struct partition *)p, .next = p->floor};
    position_rewind_lanes(&newcomer);
    return position_count_ready(&newcomer) + delays_count(p, true, 0) - records_ahead(&newcomer, true, p->floor);
}

struct queue_readiness queue_sm_readiness(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group,
                                          uint64_t log_ms, uint64_t wall_ms)
{
    const struct topic *t = topic_live(sm, topic);
    struct partition *p = t != NULL ? topic_part(t, partition) : NULL;
    if (p == NULL) {
        return (struct queue_readiness){0};
    }
    const struct position *pos = position_find(sm, p, group);
    struct position newcomer = {.part = p, .next = p->floor};
    if (pos == NULL) {
        list_init(&newcomer.ready);
        position_rewind_lanes(&newcomer);
        pos = &newcomer;
    }
    uint64_t not_due = records_ahead(pos, false, pos->next);
    struct queue_readiness readiness = {.ready = pos != &newcomer ? position_count_ready(pos) : newcomer_count_ready(p),
                                        .delayed = pos != &newcomer ? pos->n_delayed + not_due : p->n_delayed,
                                        .oldest_ready_ms = max_u64(minus_or_zero(log_ms, first_due_ms(pos)),
                                                                   minus_or_zero(wall_ms, first_undelayed_ms(pos))),
                                        .is_paused = pos->is_paused};
    if (pos->is_paused && timer_armed(&pos->pause.timer)) {
        readiness.pause_remaining_ms = max_u64(1, minus_or_zero(pos->pause.timer.at_ms, log_ms));
    }
    count_waiting(pos, log_ms, &readiness);
    if (pos->limiter != NULL) {
        limiter_describe(sm, pos->limiter, log_ms, &readiness);
    }
    return readiness;
}
