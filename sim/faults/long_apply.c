/* Makes some entries take seconds to apply, and plays the part of the server's monitor thread meanwhile.
 *
 * If this is a run's only fault, it must cause no election and no UNCERTAIN. The guaranteed lifetimes of locks and
 * sessions then also outlast the pause that covers them, so that their checkers report an expiry that a pause has
 * caused. */
#include "sim_internal.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/hash.h"

enum {
    FIRST_US = 8000000, /* By then a calm cluster has moved its leaderships to their preferred nodes. */
    APPLY_US_MIN = 300000,
    APPLY_US_MAX = 6000000,
    NOTICED_US = (BUSY_PAUSE_MS + 100) * 1000,
    RENEWAL_US = 1000000, /* A holder has at least this long to renew after a pause. */
    CALM_LATENCY_US = 1000,
};

/* The fault draws nothing from the run's generator, so that it leaves a seed's other choices unchanged. */
static uint64_t draw(const struct sim *s, uint64_t salt, uint64_t below)
{
    return hash_u64(hash_u64(s->o.seed ^ 0x6c6f6e67) + salt) % below;
}

void long_apply_shape(struct sim *s)
{
    uint64_t bit = UINT64_C(1) << FAULT_LONG_APPLY;
    bool only = s->o.acts_given && s->o.acts == 0 && s->o.ample;
    s->on[FAULT_LONG_APPLY] = (draw(s, 0, 2) == 0 || s->o.faults_on & bit) && !(s->o.faults_off & bit);
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        only &= s->on[f] == (f == FAULT_LONG_APPLY);
    }
    s->long_applies.is_only_fault = only;
    s->long_applies.next_us = (only ? FIRST_US : 0) + draw(s, 1, FIRST_US);
    if (only) { /* A slow network or disk could cause an election by itself. */
        s->latency_us_mean = s->disk_us_mean = CALM_LATENCY_US;
    }
}

static bool is_calm(const struct sim *s)
{
    return s->long_applies.is_only_fault && s->byzantine_node == 0 && !s->healed;
}

static void choose_entry(struct sim *s, uint32_t group, uint64_t index)
{
    struct long_applies *all = &s->long_applies;
    uint64_t us = APPLY_US_MIN + draw(s, s->now_us, APPLY_US_MAX - APPLY_US_MIN);
    bool is_local = !consensus_is_bft(s->o.protocol) && draw(s, index, 4) == 0;
    all->elections = all->count == 0 ? s->r->elections : all->elections;
    all->follows_pause = all->count > 0 && s->now_us < all->paused_us + 2 * RENEWAL_US;
    all->paused_us = s->now_us;
    all->entries[all->count++] = (struct long_entry){group, index, us, is_local};
    all->next_us = s->now_us + draw(s, s->now_us + 1, 10 * us);
    fire(s, FAULT_LONG_APPLY);
}

void long_apply_entry(struct sim_node *n, uint32_t group, uint64_t index)
{
    struct sim *s = n->sim;
    struct long_applies *all = &s->long_applies;
    if (s->on[FAULT_LONG_APPLY] && !s->healed && n->new_entry && s->now_us >= all->next_us &&
        all->count < LONG_ENTRIES_MAX && node_group_version(n->node, group) >= CLUSTER_VERSION_FLOOR &&
        node_busy_frame(n->node, 0).index == index) {
        choose_entry(s, group, index);
    }
    for (const struct long_entry *e = all->entries; e < all->entries + all->count; e++) {
        if (e->group == group && e->index == index && (n->new_entry || !e->is_local)) {
            /* The engine reports a long entry in the same way. */
            struct applied_op op = {.requester = consensus_is_bft(s->o.protocol)};
            group_clock_on_long_entry(&n->node->groups[group], &op, e->us * 1000);
            n->long_step.left_us += s->healed ? 0 : e->us + draw(s, index << 8 | n->index, e->us / 2);
        }
    }
}

static uint64_t interval_us(const struct sim_node *n)
{
    return node_busy_interval_ms(n->node) * 1000;
}

static void keep_working(struct sim *s, struct sim_node *n)
{
    sim_node_pause(s, n, interval_us(n) + 1);
    sim_at(s, s->now_us + interval_us(n), SIM_BUSY, n->index, 0, 0, NULL);
}

static void move_effects(struct effects *to, struct effects *from)
{
    for (uint32_t i = 0; i < from->count; i++) {
        effects_move(to, &from->items[i]);
    }
    effects_clear(from);
}

bool long_apply_holds(struct sim *s, struct sim_node *n)
{
    struct long_step *step = &n->long_step;
    if (!step->running && step->left_us > 0) {
        TRACE(s, "n%u is busy for %llu ms", n->index + 1, (unsigned long long)step->left_us / 1000);
        step->running = true;
        keep_working(s, n);
    }
    if (step->running) {
        move_effects(&step->effects, &n->fx);
    }
    return step->running;
}

/* Returns true if the current pause must extend the deadlines that it covers. They may have had their one extension if
 * it directly follows another, and a minority that pauses again may count as slow. */
static bool must_extend(const struct sim *s)
{
    uint32_t n_free = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        n_free += s->nodes[i].up && s->nodes[i].long_step.done_us <= NOTICED_US;
    }
    return s->long_applies.count == 1 || (!s->long_applies.follows_pause && n_free <= 1);
}

static void extend_lifetime(const struct sim *s, uint64_t *safe_until_us)
{
    if (*safe_until_us > s->now_us && *safe_until_us < s->now_us + RENEWAL_US) {
        *safe_until_us = s->now_us + RENEWAL_US;
    }
}

static void extend_lifetimes(struct sim *s)
{
    for (uint64_t i = 1; i < s->n_ops; i++) {
        if (!s->ops[i].ended) {
            extend_lifetime(s, &s->ops[i].safe_until_us);
        }
    }
    for (uint32_t i = 0; i < s->n_sessions; i++) {
        extend_lifetime(s, &s->sessions[i].safe_until_us);
    }
}

bool long_apply_tick(struct sim *s, struct sim_node *n)
{
    struct long_step *step = &n->long_step;
    uint64_t us = interval_us(n), now_ms = sim_node_mono_ms(s, n);
    step->done_us += us;
    uint64_t done_ms = step->done_us / 1000 < now_ms ? step->done_us / 1000 : now_ms;
    node_was_busy(n->node, (struct busy_period){now_ms - done_ms, now_ms});
    net_send_busy(s, n, done_ms);
    s->long_applies.paused_us = s->now_us;
    if (is_calm(s) && step->done_us > NOTICED_US && must_extend(s)) {
        extend_lifetimes(s);
    }
    if (step->left_us > us && !s->healed) {
        step->left_us -= us;
        keep_working(s, n);
        return false;
    }
    move_effects(&n->fx, &step->effects);
    long_apply_reset(n);
    return true;
}

void long_apply_reset(struct sim_node *n)
{
    effects_fini(&n->long_step.effects);
    n->long_step = (struct long_step){0};
}

void long_apply_check(struct sim *s)
{
    if (!is_calm(s) || s->long_applies.count == 0) {
        return;
    }
    if (s->r->elections != s->long_applies.elections) {
        sim_fail(s, "a long apply caused an election or a view change");
    } else if (s->r->answers_uncertain > 0) {
        sim_fail(s, "a long apply gave a client UNCERTAIN");
    }
}
