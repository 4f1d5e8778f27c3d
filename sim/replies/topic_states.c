/* Compares QUEUE.STATE and QUEUE.SCAN with the model of a topic (topic_actions.h). The model knows neither exactly when
 * a delay ends nor how far consumers have looked into an ORDERED topic, so it allows a set of states for a message. */
#include "replies/topic_actions.h"

#include <stdio.h>

/* The first four are those that exist without GROUP, where the lowest of all consumer groups is reported. */
enum state { READY, DELAYED, DEAD, FINISHED, BLOCKED, IN_FLIGHT, RETRYING, UNKNOWN, STATES };
static const char *const NAMES[STATES] = {"ready",   "delayed",   "dead",     "finished",
                                          "blocked", "in_flight", "retrying", "unknown"};

enum { ALL_GROUPS = TOPIC_GROUPS, LATE_US = 500 * MS };
static const char *const GROUP_OPTIONS[TOPIC_GROUPS + 1] = {" GROUP g0", " GROUP g1", ""};

static enum state state_of(slice_t row)
{
    enum state state = READY;
    while (state < STATES && !slice_eq(reply_text(reply_field(row, "state")), slice_str(NAMES[state]))) {
        state++;
    }
    return state;
}

static uint64_t earliest_us(const struct topic_message *m, uint32_t group)
{
    return m->due_us > m->groups[group].retry_us ? m->due_us : m->groups[group].retry_us;
}

/* Returns a bit for each state that a reply which has just arrived may show. */
static uint32_t allowed_in_group(struct topic_model *t, const struct topic_message *m, uint32_t group)
{
    const struct progress *p = &m->groups[group];
    if (p->state != PROGRESS_WAITING) {
        return 1u << (p->state == PROGRESS_IN_FLIGHT ? IN_FLIGHT : p->state == PROGRESS_DEAD ? DEAD : FINISHED);
    }
    uint64_t now_us = t->episode->sim->now_us, due_us = earliest_us(m, group);
    uint32_t early = due_us == 0 ? 0 : 1u << (p->deliveries > 0 ? RETRYING : DELAYED);
    uint32_t due = 1u << READY | (topic_key_blocker(t, m, group) != NULL ? 1u << BLOCKED : 0);
    if (due_us == NEVER_US) {
        return early;
    }
    if (!episode_healthy(t->episode)) {
        return early | due;
    }
    return now_us + ROUNDING_US < due_us ? early : now_us > due_us + LATE_US ? due : early | due;
}

static uint32_t allowed_in_all_groups(struct topic_model *t, const struct topic_message *m)
{
    uint32_t allowed = 0, highest = FINISHED;
    for (uint32_t group = 0; group < TOPIC_GROUPS; group++) {
        if (t->groups[group].exists) {
            uint32_t states = allowed_in_group(t, m, group);
            states = states % (1u << BLOCKED) | (states >> BLOCKED != 0 ? 1u << READY : 0);
            while (states >> highest == 0) {
                highest--;
            }
            allowed |= states;
        }
    }
    return allowed != 0 ? allowed % (2u << highest) : allowed_in_group(t, m, 0);
}

static void check_details(struct topic_model *t, const struct topic_message *m, uint32_t group, slice_t row)
{
    struct episode *e = t->episode;
    const struct progress *p = &m->groups[group];
    enum state state = state_of(row);
    uint64_t remaining_ms = reply_number(reply_field(row, "remaining_ms")), due_us = earliest_us(m, group);
    char consumer[16] = "";
    if (state == IN_FLIGHT) {
        snprintf(consumer, sizeof consumer, "c%u", p->consumer);
    }
    bool is_plausible = remaining_ms == UINT64_MAX;
    if (state == IN_FLIGHT) {
        is_plausible = remaining_ms > HOUR_MS / 2 && remaining_ms <= HOUR_MS + ROUNDING_US / MS;
    } else if (state == DELAYED || state == RETRYING) {
        is_plausible = due_us == NEVER_US
                           ? remaining_ms > HOUR_MS / 2 && remaining_ms != UINT64_MAX
                           : remaining_ms < LATE_US / MS && e->sim->now_us + remaining_ms * MS + ROUNDING_US >= due_us;
    }
    expect(e, slice_eq(reply_text(reply_field(row, "consumer")), slice_str(consumer)),
           "RP-state: expected the consumer \"%s\" for %s", consumer, m->id);
    expect_if_healthy(e, is_plausible, "RP-state: %s has %" PRIu64 " ms left", m->id, remaining_ms);
    expect_if_healthy(e, state == FINISHED || reply_number(reply_field(row, "deliveries")) == p->deliveries,
                      "RP-state: expected %u deliveries of %s", p->deliveries, m->id);
}

/* Checks an element of a reply to either command, and returns its state. */
static enum state check_row(struct topic_model *t, const struct topic_message *m, uint32_t group, slice_t row)
{
    struct episode *e = t->episode;
    enum state state = state_of(row);
    bool is_its_row = state < STATES && slice_eq(reply_text(reply_field(row, "id")), slice_str(m->id));
    if (!expect(e, is_its_row, "RP-state: expected the state of %s", m->id)) {
        return UNKNOWN;
    }
    uint32_t allowed = !m->is_stored         ? 1u << FINISHED
                       : group == ALL_GROUPS ? allowed_in_all_groups(t, m)
                                             : allowed_in_group(t, m, group);
    /* After a fault, a claim whose consumer has given up can still take a message. */
    expect_if_healthy(e, state != IN_FLIGHT || !(allowed >> READY & 1), "RP-state: nobody holds %s", m->id);
    expect(e, allowed >> state & 1, "RP-state: %s is %s instead of %s", m->id, NAMES[state],
           NAMES[__builtin_ctz(allowed)]);
    bool has_reason = reply_begins(reply_field(row, "reason"), "$");
    if (group == ALL_GROUPS || state == DEAD || state == IN_FLIGHT || state == FINISHED) {
        expect(e, has_reason == (state == DEAD), "RP-state: %s must have a reason exactly if it is dead", m->id);
    } else {
        /* Without faults, a waiting message has a counted delivery only if that has failed. */
        expect_if_healthy(e, has_reason == (m->groups[group].deliveries > 0),
                          "RP-state: %s must have a reason exactly if it has failed", m->id);
    }
    if (group != ALL_GROUPS) {
        check_details(t, m, group, row);
    }
    return state;
}

/* Checks the state of every message and of the next unused ID. It stores the states by the messages' indexes. */
static void read_states(struct topic_model *t, uint32_t group, enum state *states)
{
    struct episode *e = t->episode;
    struct buf ids = {0};
    uint32_t partition = episode_draw(e, t->partitions);
    buf_printf(&ids, "%s:%u:%" PRIu64, e->name, partition, t->ends[partition]);
    for (uint32_t i = t->first; i < t->count; i++) {
        buf_printf(&ids, " %s", t->messages[i].id);
    }
    slice_t rows = episode_retry(e, topic_connection(t), "QUEUE.STATE %s%s ID %.*s", e->name, GROUP_OPTIONS[group],
                                 (int)ids.len, (const char *)ids.ptr);
    buf_fini(&ids);
    expect(e, reply_count(rows) == 1 + t->count - t->first, "RP-state: expected a state for each ID");
    expect(e, state_of(reply_element(rows, 0)) == UNKNOWN, "RP-state: a message is known before it is published");
    for (uint32_t i = t->first; i < t->count; i++) {
        states[i] = check_row(t, &t->messages[i], group, reply_element(rows, 1 + i - t->first));
    }
}

static const struct topic_message *stored_message(struct topic_model *t, slice_t id)
{
    stored_each (m, t) {
        if (slice_eq(id, slice_str(m->id))) {
            return m;
        }
    }
    return NULL;
}

/* Pages through the messages in a state, and marks them by their indexes. */
static void scan(struct topic_model *t, uint32_t group, enum state state, bool *is_listed)
{
    struct episode *e = t->episode;
    char cursor[48] = "0";
    uint32_t pages = 0;
    do {
        uint32_t count = 1 + episode_draw(e, 6);
        slice_t page = episode_retry(e, topic_connection(t), "QUEUE.SCAN %s%s CURSOR %s STATE %s COUNT %u", e->name,
                                     GROUP_OPTIONS[group], cursor, NAMES[state], count);
        slice_t rows = reply_field(page, "messages");
        expect(e, reply_begins(rows, "*") && reply_count(rows) <= count, "RP-scan: expected up to %u messages", count);
        for (uint32_t i = 0; i < reply_count(rows); i++) {
            slice_t row = reply_element(rows, i);
            const struct topic_message *m = stored_message(t, reply_text(reply_field(row, "id")));
            expect(e, m != NULL, "RP-scan: a listed message is not stored");
            if (m != NULL) {
                expect(e, check_row(t, m, group, row) == state && !is_listed[m - t->messages],
                       "RP-scan: %s is listed twice, or is not %s", m->id, NAMES[state]);
                is_listed[m - t->messages] = true;
            }
        }
        reply_copy(reply_field(page, "cursor"), cursor, sizeof cursor);
    } while (strcmp(cursor, "0") != 0 && expect(e, ++pages <= t->count + t->partitions, "RP-scan: it does not end"));
}

/* QUEUE.DESCRIBE must agree with the model too, and QUEUE.WAIT must return a message that is gone. */
static void describe(struct topic_model *t, const struct topic_message *m, uint32_t group)
{
    struct episode *e = t->episode;
    /* It differs from QUEUE.STATE in that a message in flight keeps its last error. */
    if (group != ALL_GROUPS && m->groups[group].state != PROGRESS_IN_FLIGHT) {
        slice_t row =
            episode_retry(e, topic_connection(t), "QUEUE.DESCRIBE %s %s%s", e->name, m->id, GROUP_OPTIONS[group]);
        check_row(t, m, group, row);
    }
    if (!m->is_stored) {
        slice_t rows = episode_retry(e, topic_connection(t), "QUEUE.WAIT 0 %s %s", e->name, m->id);
        check_row(t, m, ALL_GROUPS, reply_element(rows, 0));
    }
}

void act_look_up(struct topic_model *t, uint32_t group)
{
    static const enum state LISTABLE[] = {DELAYED, DEAD, BLOCKED, IN_FLIGHT, RETRYING};
    struct episode *e = t->episode;
    group = episode_draw(e, 4) == 0 ? ALL_GROUPS : group;
    enum state state = LISTABLE[episode_draw(e, group == ALL_GROUPS ? 2 : sizeof LISTABLE / sizeof LISTABLE[0])];
    enum state before[TOPIC_MESSAGES] = {0}, after[TOPIC_MESSAGES] = {0};
    bool is_listed[TOPIC_MESSAGES] = {0};
    read_states(t, group, before);
    if (group != ALL_GROUPS && !t->groups[group].exists && t->groups[(group + 1) % TOPIC_GROUPS].exists) {
        slice_t reply = episode_retry(e, topic_connection(t), "QUEUE.SCAN %s%s CURSOR 0 STATE %s", e->name,
                                      GROUP_OPTIONS[group], NAMES[state]);
        expect_reply(e, reply, "-NOGROUP");
        return;
    }
    scan(t, group, state, is_listed);
    read_states(t, group, after);
    for (uint32_t i = t->first; i < t->count; i++) {
        expect(e, is_listed[i] || before[i] != state || after[i] != state, "RP-scan: %s is %s, but is not listed",
               t->messages[i].id, NAMES[state]);
    }
    if (t->count > t->first) {
        describe(t, &t->messages[t->first + episode_draw(e, t->count - t->first)], group);
    }
}
