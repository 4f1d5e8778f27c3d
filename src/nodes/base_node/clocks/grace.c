/* Keeps the grace periods, and derives each group's horizon from them (grace.h). */
#include "nodes/base_node/clocks/grace.h"

#include "nodes/node_state.h"

static void find_oldest(struct node *n)
{
    struct grace *all = &n->busy.grace;
    all->from_ms = UINT64_MAX;
    for (uint32_t i = 0; i < all->n_periods; i++) {
        all->from_ms = all->periods[i].from_ms < all->from_ms ? all->periods[i].from_ms : all->from_ms;
    }
    schedule_mark_all(n);
}

void grace_cover(struct node *n, uint64_t from_ms, uint64_t until_ms)
{
    struct grace *all = &n->busy.grace;
    struct grace_period period = {from_ms, until_ms + GRACE_PERIOD_MS};
    uint32_t kept = 0;
    for (uint32_t i = 0; i < all->n_periods; i++) {
        if (all->periods[i].from_ms <= period.from_ms && all->periods[i].until_ms >= period.until_ms) {
            return;
        }
    }
    for (uint32_t i = 0; i < all->n_periods; i++) {
        bool is_contained = all->periods[i].from_ms >= period.from_ms && all->periods[i].until_ms <= period.until_ms;
        all->periods[kept] = all->periods[i];
        kept += !is_contained;
    }
    /* In a full table the periods overlap so closely that the new one can replace the last. */
    kept -= kept == GRACE_PERIODS_MAX;
    all->periods[kept] = period;
    all->n_periods = kept + 1;
    n->busy.active = true;
    find_oldest(n);
}

void grace_advance(struct node *n)
{
    struct grace *all = &n->busy.grace;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < all->n_periods; i++) {
        all->periods[kept] = all->periods[i];
        kept += all->periods[i].until_ms > n->read_ms;
    }
    if (kept < all->n_periods) {
        all->n_periods = kept;
        find_oldest(n);
    }
}

/* Returns how far the horizon is behind the present. */
static uint64_t lag_ms(const struct node *n)
{
    const struct grace *all = &n->busy.grace;
    return all->n_periods > 0 && all->from_ms < n->now_ms ? n->now_ms - all->from_ms : 0;
}

bool grace_has_expired(const struct node *n, uint64_t deadline_ms)
{
    return deadline_ms <= n->now_ms - lag_ms(n);
}

uint64_t grace_horizon_ms(const struct node *n, const struct node_group *g)
{
    uint64_t now_ms = group_duty_now(n, g);
    return now_ms > lag_ms(n) ? now_ms - lag_ms(n) : 0;
}

void grace_put_horizon(const struct node *n, const struct node_group *g, struct buf *op)
{
    buf_put_u64(op, grace_horizon_ms(n, g));
}

uint64_t grace_due_ms(const struct node *n, const struct node_group *g, uint64_t fixed_ms, uint64_t renewable_ms)
{
    uint64_t first_ms = fixed_ms < renewable_ms ? fixed_ms : renewable_ms;
    if (lag_ms(n) == 0 || first_ms == UINT64_MAX) {
        return first_ms;
    }
    renewable_ms = renewable_ms <= grace_horizon_ms(n, g) ? renewable_ms + lag_ms(n) : UINT64_MAX;
    return fixed_ms < renewable_ms ? fixed_ms : renewable_ms;
}
