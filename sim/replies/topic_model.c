/* Implements topic_model.h. The labels are those of docs/internals/simulator.md, "Replies". */
#include "replies/topic_model.h"

#include "utils/compare.h"

#include <stdio.h>

/* --- State */

struct topic_message *topic_next_stored(struct topic_model *t, struct topic_message *from)
{
    for (; from < t->messages + t->count; from++) {
        if (from->is_stored) {
            return from;
        }
    }
    return NULL;
}

uint32_t topic_depth(struct topic_model *t)
{
    uint32_t count = 0;
    stored_each (m, t) {
        count++;
    }
    return count;
}

uint32_t topic_count(struct topic_model *t, uint32_t group, enum progress_state state)
{
    uint32_t count = 0;
    stored_each (m, t) {
        count += m->groups[group].state == state;
    }
    return count;
}

struct topic_message *topic_any_in_flight(struct topic_model *t, uint32_t group)
{
    struct topic_message *chosen = NULL;
    uint32_t seen = 0;
    stored_each (m, t) {
        if (m->groups[group].state == PROGRESS_IN_FLIGHT && episode_draw(t->episode, ++seen) == 0) {
            chosen = m;
        }
    }
    return chosen;
}

uint32_t topic_connection(struct topic_model *t)
{
    return t->blocked + episode_draw(t->episode, EPISODE_CONNECTIONS - t->blocked);
}

bool topic_needs_split(const struct episode *e, uint32_t partitions, slice_t reply)
{
    return partitions > 1 && e->sim->n_groups > 1 && reply_begins(reply, "-ERR ");
}

bool topic_is_full(struct topic_model *t, uint32_t group)
{
    uint32_t slots = t->groups[group].limits.concurrency / (t->is_split ? t->partitions : 1);
    return slots != 0 && topic_count(t, group, PROGRESS_IN_FLIGHT) >= slots;
}

const struct topic_message *topic_key_blocker(struct topic_model *t, const struct topic_message *m, uint32_t group)
{
    if (!t->is_ordered || m->key == 0) {
        return NULL;
    }
    stored_each (other, t) {
        enum progress_state state = other->groups[group].state;
        bool goes_first = state == PROGRESS_WAITING && other < m;
        if (other->key == m->key && (state == PROGRESS_IN_FLIGHT || goes_first)) {
            return other;
        }
    }
    return NULL;
}

const struct topic_message *topic_deliverable(struct topic_model *t, uint32_t group)
{
    if (t->groups[group].is_paused || topic_is_full(t, group)) {
        return NULL;
    }
    stored_each (m, t) {
        if (m->groups[group].state == PROGRESS_WAITING && m->due_us != NEVER_US &&
            m->groups[group].retry_us != NEVER_US && topic_key_blocker(t, m, group) == NULL) {
            return m;
        }
    }
    return NULL;
}

void topic_payload(const struct topic_model *t, const struct topic_message *m, struct buf *out)
{
    uint32_t number = (uint32_t)(m - t->messages);
    buf_printf(out, "%u", number);
    memset(buf_reserve(out, m->padding), 'a' + (int)(number % 26), m->padding);
    out->len += m->padding;
}

void topic_move(struct topic_model *t, struct topic_message *m, uint32_t group, enum progress_state state)
{
    struct topic_group *g = &t->groups[group];
    if (m->groups[group].state == PROGRESS_IN_FLIGHT) {
        memcpy(g->stale[g->n_stale++ % TOPIC_STALE_RECEIPTS], m->groups[group].receipt, RECEIPT_SIZE);
    }
    m->groups[group].state = state;
}

void topic_fail_delivery(struct topic_model *t, struct topic_message *m, uint32_t group, uint32_t delay_ms)
{
    bool is_last = m->groups[group].deliveries >= t->max_deliver;
    topic_move(t, m, group, is_last ? PROGRESS_DEAD : PROGRESS_WAITING);
    m->groups[group].retry_us = is_last ? 0 : t->episode->sim->now_us + (uint64_t)delay_ms * MS;
}

void topic_rewind(struct topic_model *t, struct topic_message *m, uint32_t group)
{
    topic_move(t, m, group, PROGRESS_WAITING);
    m->groups[group] = (struct progress){0};
}

void topic_remove(struct topic_model *t, struct topic_message *m)
{
    for (uint32_t group = 0; group < TOPIC_GROUPS; group++) {
        topic_move(t, m, group, PROGRESS_FINISHED);
    }
    m->is_stored = false;
}

/* The manual does not promise to keep a message that died before the topic had a MAXAGE, so the model asks. */
static bool is_kept_for_replay(struct topic_model *t, const struct topic_message *m)
{
    struct episode *e = t->episode;
    if (!t->has_max_age || !m->died_without_max_age) {
        return t->has_max_age;
    }
    slice_t page = episode_retry(e, CONTROL, "QUEUE.PEEK %s %u %" PRIu64, e->name, m->partition, m->offset);
    return slice_eq(reply_text(reply_field(reply_element(page, 0), "id")), slice_str(m->id));
}

void topic_remove_finished(struct topic_model *t)
{
    stored_each (m, t) {
        uint32_t groups = 0, finished = 0;
        for (uint32_t group = 0; group < TOPIC_GROUPS; group++) {
            groups += t->groups[group].exists;
            finished += t->groups[group].exists && m->groups[group].state == PROGRESS_FINISHED;
        }
        m->is_stored = groups == 0 || finished < groups || is_kept_for_replay(t, m);
    }
}

/* --- Publishes and deliveries */

void topic_on_published(struct topic_model *t, struct topic_message *m, slice_t reply)
{
    struct episode *e = t->episode;
    expect_if_healthy(e, !reply_begins(reply, "-"), "RP-served: a publish failed");
    reply_copy(reply, m->id, sizeof m->id);
    bool is_id = sscanf(m->id, "%*[^:]:%u:%" SCNu64, &m->partition, &m->offset) == 2 && m->partition < t->partitions;
    if (!expect(e, is_id, "RP-result: expected the ID of a message")) {
        return;
    }
    for (const struct topic_message *earlier = t->messages + t->first; earlier < m; earlier++) {
        expect(e, m->key == 0 || earlier->key != m->key || earlier->partition == m->partition,
               "RP-publish: %s and %s have the same key", earlier->id, m->id);
    }
    for (const struct topic_message *former = t->messages; former < t->messages + t->first; former++) {
        expect(e, m->offset > former->offset, "Q3: %s follows %s of a deleted topic", m->id, former->id);
    }
    for (uint32_t p = 0; p < t->partitions && t->first > 0 && m == t->messages + t->first; p++) {
        t->ends[p] = m->offset; /* All partitions of a recreated topic begin at the same offset. */
    }
    m->is_stored = expect(e, m->offset == t->ends[m->partition],
                          "RP-publish: the message that was sent as number %" PRIu64 " of its partition became %s",
                          t->ends[m->partition], m->id);
    t->ends[m->partition]++;
    e->sim->r->publishes++;
}

struct topic_message *topic_identify(struct topic_model *t, slice_t element)
{
    struct episode *e = t->episode;
    uint64_t number = reply_number(reply_field(element, "payload"));
    if (!expect(e, number < t->count, "RP-stored: a reply has a message that nobody published")) {
        return NULL;
    }
    struct topic_message *m = &t->messages[number];
    struct buf payload = {0};
    topic_payload(t, m, &payload);
    bool is_intact = slice_eq(reply_text(reply_field(element, "payload")), buf_slice(&payload)) &&
                     slice_eq(reply_text(reply_field(element, "id")), slice_str(m->id)) &&
                     reply_number(reply_field(reply_field(element, "headers"), "priority")) == m->priority &&
                     reply_number(reply_field(element, "key")) == (m->key != 0 ? m->key : UINT64_MAX);
    buf_fini(&payload);
    expect(e, m->is_stored, "RP-stored: a reply has %s, which was deleted", m->id);
    return expect(e, is_intact, "RP-stored: %s differs from what was published", m->id) ? m : NULL;
}

static void check_delivery(struct topic_model *t, const struct topic_message *m, uint32_t group, uint64_t deliveries)
{
    static const char *const STATES[] = {"waiting", "in flight", "dead", "finished"};
    struct episode *e = t->episode;
    const struct progress *p = &m->groups[group];
    const struct topic_message *blocker = topic_key_blocker(t, m, group);
    uint64_t now_us = e->sim->now_us + ROUNDING_US;
    TRACE(e->sim, "episode delivery %" PRIu64 " of %s", deliveries, m->id);
    expect(e, p->state == PROGRESS_WAITING, "RP-delivery: %s is delivered while it is %s", m->id, STATES[p->state]);
    expect(e, !t->groups[group].is_paused, "RP-delivery: %s is delivered to a paused consumer group", m->id);
    expect(e, m->due_us != NEVER_US && p->retry_us != NEVER_US, "RP-delivery: %s is delivered far too early", m->id);
    uint32_t slots = t->groups[group].limits.concurrency;
    expect(e, slots == 0 || topic_count(t, group, PROGRESS_IN_FLIGHT) < slots,
           "RP-limit: %s is delivered beyond a concurrency of %u", m->id, slots);
    expect(e, blocker == NULL, "RP-order: %s does not wait for %s of its key", m->id, blocker ? blocker->id : "");
    expect(e, !p->was_passed || deliveries > 1, "RP-order: %s is first delivered after a later message", m->id);
    expect_if_healthy(e, now_us >= t->groups[group].resume_us, "RP-delivery: %s is delivered during a pause", m->id);
    expect_if_healthy(e, now_us >= m->due_us && now_us >= p->retry_us, "RP-delivery: %s is delivered early", m->id);
    expect_if_healthy(e, deliveries == p->deliveries + 1, "RP-delivery: delivery %u of %s is counted as %" PRIu64,
                      p->deliveries + 1, m->id, deliveries);
}

void topic_on_consumed(struct topic_model *t, uint32_t group, uint32_t consumer, slice_t reply)
{
    expect(t->episode, reply_begins(reply, "*") || reply_begins(reply, "_"), "RP-result: expected messages");
    for (uint32_t i = 0; i < reply_count(reply); i++) {
        slice_t element = reply_element(reply, i);
        struct topic_message *m = topic_identify(t, element);
        if (m == NULL) {
            return;
        }
        check_delivery(t, m, group, reply_number(reply_field(element, "deliveries")));
        struct progress *p = &m->groups[group];
        *p = (struct progress){.state = PROGRESS_IN_FLIGHT,
                               .was_delivered = true,
                               .deliveries = p->deliveries + 1,
                               .consumer = consumer,
                               .round = p->was_delivered ? p->round : t->round,
                               .place = i};
        reply_copy(reply_field(element, "receipt"), p->receipt, sizeof p->receipt);
        uint64_t *received = &t->groups[group].received_min[m->partition];
        *received = max_u64(*received, m->offset + 1);
        t->episode->sim->r->deliveries++;
    }
}

void topic_on_offered(struct topic_model *t, uint32_t group)
{
    for (uint32_t partition = 0; partition < t->partitions; partition++) {
        uint64_t *received = &t->groups[group].received_max[partition];
        *received = max_u64(*received, t->ends[partition]);
    }
    stored_each (m, t) {
        m->groups[group].was_offered = true;
    }
}

/* Returns true if the first delivery of `m`, in this round, should have followed that of `earlier`. Replies of one
 * round to different consumers have no order. */
static bool overtakes(const struct topic_message *m, const struct topic_message *earlier, uint32_t group)
{
    const struct progress *p = &m->groups[group], *q = &earlier->groups[group];
    bool has_precedence =
        earlier < m && earlier->partition == m->partition && earlier->due_us == 0 && earlier->priority >= m->priority;
    bool is_left_behind = q->state == PROGRESS_WAITING && !q->was_delivered;
    return has_precedence &&
           (is_left_behind || (q->round == p->round && q->consumer == p->consumer && q->place > p->place));
}

void topic_check_round(struct topic_model *t, uint32_t group)
{
    stored_each (m, t) {
        if (m->groups[group].round != t->round || t->is_ordered) {
            continue;
        }
        stored_each (earlier, t) {
            if (overtakes(m, earlier, group)) {
                struct progress *p = &earlier->groups[group];
                p->was_passed = expect(t->episode, !episode_healthy(t->episode) && !p->was_delivered,
                                       "RP-order: %s is first delivered before %s", m->id, earlier->id);
            }
        }
    }
}

/* --- Queries */

slice_t topic_settled_lag(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    uint32_t held = topic_count(t, group, PROGRESS_IN_FLIGHT);
    for (uint64_t since_us = e->sim->now_us;;) {
        slice_t lag = episode_retry(e, CONTROL, "QUEUE.LAG %s GROUP g%u", e->name, group);
        uint64_t in_flight = reply_number(reply_field(lag, "in_flight"));
        expect_reply(e, lag, "%");
        expect(e, in_flight >= held, "RP-count: expected %u messages in flight", held);
        if (in_flight == held || !episode_poll(e, since_us, "messages that nobody holds to come back")) {
            return lag;
        }
    }
}

static void check_limits(struct topic_model *t, uint32_t group, slice_t lag)
{
    const struct topic_limits *limits = &t->groups[group].limits;
    bool are_shown = reply_number(reply_field(lag, "concurrency")) == limits->concurrency &&
                     reply_number(reply_field(lag, "rate")) == limits->rate &&
                     reply_number(reply_field(lag, "rate_ms")) == limits->rate_ms &&
                     reply_number(reply_field(lag, "burst")) == limits->burst;
    expect(t->episode, are_shown, "RP-limit: expected CONCURRENCY %u RATE %u %u BURST %u", limits->concurrency,
           limits->rate, limits->rate_ms, limits->burst);
}

static void check_lag(struct topic_model *t, uint32_t group)
{
    slice_t lag = topic_settled_lag(t, group);
    uint32_t dead = topic_count(t, group, PROGRESS_DEAD), waiting = topic_count(t, group, PROGRESS_WAITING);
    uint64_t reported = reply_number(reply_field(lag, "ready")) + reply_number(reply_field(lag, "delayed"));
    expect(t->episode, reply_number(reply_field(lag, "dead")) == dead, "RP-count: expected %u dead letters", dead);
    /* A message that waits for its ORDERED key may count as neither. */
    expect(t->episode, t->is_ordered ? reported <= waiting : reported == waiting,
           "RP-count: %" PRIu64 " messages are ready or delayed, instead of %u", reported, waiting);
    check_limits(t, group, lag);
}

void topic_check_counts(struct topic_model *t)
{
    struct episode *e = t->episode;
    uint64_t depth = reply_number(reply_field(episode_retry(e, CONTROL, "QUEUE.INFO %s", e->name), "messages"));
    expect(e, depth == topic_depth(t), "RP-stored: %" PRIu64 " messages are stored, instead of %u", depth,
           topic_depth(t));
    for (uint32_t group = 0; group < TOPIC_GROUPS; group++) {
        if (t->groups[group].exists) {
            check_lag(t, group);
        }
    }
}

/* Reads one page of a partition, and returns the offset of the next, or UINT64_MAX if it was empty. */
static uint64_t peek(struct topic_model *t, uint32_t partition, uint64_t offset, bool is_exact)
{
    struct episode *e = t->episode;
    slice_t page =
        episode_retry(e, CONTROL, "QUEUE.PEEK %s %u %" PRIu64 " COUNT %u", e->name, partition, offset, TOPIC_MESSAGES);
    uint64_t last = UINT64_MAX - 1;
    for (uint32_t i = 0; i < reply_count(page); i++) {
        slice_t element = reply_element(page, i);
        char id[sizeof t->messages[0].id];
        reply_copy(reply_field(element, "id"), id, sizeof id);
        expect(e, sscanf(id, "%*[^:]:%*u:%" SCNu64, &last) == 1 && last >= offset, "RP-result: %s is out of range", id);
        uint64_t number = reply_number(reply_field(element, "payload"));
        bool is_checked = is_exact || (number < t->count && t->messages[number].is_stored);
        struct topic_message *m = is_checked ? topic_identify(t, element) : NULL;
        if (m != NULL) {
            m->timestamp = reply_number(reply_field(element, "timestamp"));
        }
    }
    return last + 1;
}

void topic_check_stored(struct topic_model *t, bool is_exact)
{
    stored_each (m, t) {
        m->timestamp = 0;
    }
    for (uint32_t partition = 0; partition < t->partitions; partition++) {
        for (uint64_t offset = 0; offset < t->ends[partition];) {
            offset = peek(t, partition, offset, is_exact);
        }
    }
    stored_each (m, t) {
        expect(t->episode, m->timestamp != 0, "RP-stored: %s is lost", m->id);
    }
}
