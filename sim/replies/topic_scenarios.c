/* The scenarios on topics (scenarios.h). Each chooses the topic's options, and the actions from which its episodes
 * draw. An action that is listed twice is twice as likely. */
#include "replies/scenarios.h"
#include "replies/topic_actions.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { STEPS = 30, THINK_US = 10 * MS, AUDIT_TRIES = 5 };

static struct topic_model *draw_topic(struct episode *e)
{
    struct topic_model *t = xcalloc(1, sizeof *t);
    t->episode = e;
    t->partitions = 1 + episode_draw(e, TOPIC_PARTITIONS);
    t->max_deliver = 2 + episode_draw(e, 3);
    t->is_ordered = episode_draw(e, 3) == 0;
    t->has_max_age = episode_draw(e, 4) == 0;
    t->has_delays = episode_draw(e, 4) != 0;
    t->has_priorities = episode_draw(e, 2);
    t->padding_max = 20;
    for (uint32_t group = 0; group < TOPIC_GROUPS; group++) {
        t->groups[group].is_shared = episode_draw(e, 2);
    }
    return t;
}

/* Checks over new connections that an abandoned episode has lost no message (topic_actions.h). */
static void audit(struct topic_model *t)
{
    struct episode *e = t->episode;
    for (uint32_t i = 0; i < AUDIT_TRIES && e->is_abandoned && topic_depth(t) > 0; i++) {
        episode_close(e);
        sim_run_until(e->sim, e->sim->now_us + SECOND / 2);
        episode_open(e);
        topic_check_stored(t, false);
    }
    e->is_abandoned = true;
}

/* Runs an episode with up to `groups` consumer groups, and frees the model. The list of actions ends with NULL. */
static void run(struct topic_model *t, uint32_t groups, topic_action *const *actions)
{
    struct episode *e = t->episode;
    uint32_t n_actions = 1;
    while (actions[n_actions] != NULL) {
        n_actions++;
    }
    act_create(t, 0);
    act_publish(t, 0);
    for (uint32_t step = 0; step < STEPS && episode_active(e); step++) {
        topic_action *action = actions[episode_draw(e, n_actions)];
        action(t, episode_draw(e, groups));
        topic_remove_finished(t);
        topic_check_counts(t);
        if (t->is_looked_up) {
            act_look_up(t, episode_draw(e, TOPIC_GROUPS));
        }
        episode_sleep(e, draw_exp(&e->prng, THINK_US));
    }
    for (uint32_t group = 0; group < groups; group++) {
        if (t->groups[group].is_paused) {
            act_pause(t, group);
        }
        act_drain(t, group);
    }
    topic_check_counts(t);
    topic_check_stored(t, true);
    if (e->is_abandoned) {
        audit(t);
    }
    expect_reply(e, episode_call(e, CONTROL, "QUEUE.DELETE %s", e->name), "+OK");
    free(t);
}

void scenario_topic(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish,
                                            act_publish,
                                            act_publish,
                                            act_consume,
                                            act_consume,
                                            act_consume,
                                            act_consume,
                                            act_wait,
                                            act_settle,
                                            act_settle,
                                            act_settle,
                                            act_reject,
                                            act_settle_stale,
                                            act_join,
                                            act_leave,
                                            act_drain,
                                            act_recreate,
                                            act_repeat,
                                            act_alter,
                                            act_seek,
                                            act_switch_group,
                                            act_redrive,
                                            act_discard,
                                            act_cancel,
                                            act_cancel,
                                            act_pause,
                                            act_timed_pause,
                                            act_purge,
                                            act_settle_behind_wait,
                                            act_settle_behind_wait,
                                            NULL};
    run(draw_topic(e), TOPIC_GROUPS, ACTIONS);
}

void scenario_replay(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish,      act_consume, act_consume, act_consume,
                                            act_settle,       act_settle,  act_seek,    act_seek,
                                            act_switch_group, act_alter,   act_cancel,  NULL};
    run(draw_topic(e), TOPIC_GROUPS, ACTIONS);
}

void scenario_dead_letters(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish, act_consume, act_reject, act_redrive, act_discard, NULL};
    run(draw_topic(e), 1, ACTIONS);
}

void scenario_receipts(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish,  act_publish,      act_consume,
                                            act_consume,  act_settle_stale, act_settle_stale,
                                            act_recreate, act_switch_group, NULL};
    uint32_t groups = 1 + episode_draw(e, TOPIC_GROUPS);
    run(draw_topic(e), groups, ACTIONS);
}

void scenario_publish_order(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish, act_publish, act_repeat, act_recreate, NULL};
    run(draw_topic(e), 1, ACTIONS);
}

void scenario_full_replies(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish, act_publish, act_publish, act_consume,
                                            act_wait,    act_drain,   NULL};
    struct topic_model *t = draw_topic(e);
    t->is_ordered = false;
    t->partitions = 1 + episode_draw(e, 2);
    t->padding_max = 600;
    run(t, 1, ACTIONS);
}

void scenario_ordered_keys(struct episode *e)
{
    static topic_action *const ACTIONS[] = {act_publish, act_consume, act_consume, act_settle,
                                            act_reject,  act_redrive, act_drain,   NULL};
    struct topic_model *t = draw_topic(e);
    t->is_ordered = t->has_delays = true;
    run(t, 1, ACTIONS);
}

void scenario_jobs(struct episode *e)
{
    static topic_action *const ACTIONS[] = {
        act_publish,       act_publish,       act_consume, act_consume, act_wait,         act_wait_for_slot,
        act_wait_for_slot, act_wait_for_slot, act_limit,   act_limit,   act_limit,        act_postpone,
        act_postpone,      act_settle,        act_settle,  act_settle,  act_force_cancel, act_force_cancel,
        act_settle_stale,  act_cancel,        act_leave,   act_seek,    act_switch_group, act_redrive,
        act_discard,       act_alter,         act_pause,   act_purge,   act_recreate,     NULL};
    struct topic_model *t = draw_topic(e);
    t->is_looked_up = true;
    run(t, 1 + episode_draw(e, TOPIC_GROUPS), ACTIONS);
}
