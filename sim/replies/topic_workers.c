/* Implements the actions of producers and consumers (topic_actions.h). */
#include "replies/topic_actions.h"

#include <stdio.h>

enum { PIPELINE_MAX = 10, BATCH_MAX = 4, DELAY_MS_MAX = 200, BLOCK_MS = 30 };

/* --- Publishing */

/* Sends a QUEUE.PUBLISHBATCH, or a QUEUE.PUBLISH if `count` is 1. */
static void send_publish(struct topic_model *t, uint32_t connection, uint32_t count)
{
    struct episode *e = t->episode;
    struct topic_message message = {.key = episode_draw(e, TOPIC_KEYS + 1)};
    struct buf options = {0}, payloads = {0};
    message.priority = t->has_priorities && episode_draw(e, 2) ? episode_draw(e, 4) : 0;
    buf_printf(&options, " HEADER priority %u PRIORITY %u", message.priority, message.priority);
    if (message.key != 0) {
        buf_printf(&options, " KEY %u", message.key);
    }
    if (episode_draw(e, 4) == 0) {
        buf_printf(&options, " ID %u", t->count);
    }
    if (t->has_delays && episode_draw(e, 4) == 0) {
        uint64_t delay_ms = episode_draw(e, 3) == 0 ? MONTH_S * 1000ull : 1 + episode_draw(e, DELAY_MS_MAX);
        message.due_us = delay_ms > DELAY_MS_MAX ? NEVER_US : e->sim->now_us + delay_ms * MS;
        buf_printf(&options, " DELAY %" PRIu64, delay_ms);
    }
    if (count > 1) {
        buf_printf(&payloads, " %u", count);
    }
    for (uint32_t i = 0; i < count; i++) {
        message.padding = episode_draw(e, t->padding_max + 1);
        t->messages[t->count] = message;
        buf_append_str(&payloads, " ");
        topic_payload(t, &t->messages[t->count++], &payloads);
    }
    episode_send(e, connection, "QUEUE.PUBLISH%s %s%.*s%.*s", count > 1 ? "BATCH" : "", e->name, (int)payloads.len,
                 (const char *)payloads.ptr, (int)options.len, (const char *)options.ptr);
    buf_fini(&options);
    buf_fini(&payloads);
}

void act_publish(struct topic_model *t, uint32_t group)
{
    (void)group;
    struct episode *e = t->episode;
    uint32_t connection = TOPIC_CONSUMERS + episode_draw(e, EPISODE_CONNECTIONS - TOPIC_CONSUMERS);
    uint32_t counts[PIPELINE_MAX], sent = 0, wanted = 1 + episode_draw(e, PIPELINE_MAX);
    uint32_t gap_us = episode_draw(e, 3) * (e->sim->latency_us_mean + e->sim->disk_us_mean);
    struct topic_message *m = &t->messages[t->count];
    episode_sleep(e, 2 * PIPELINE_MARGIN_MS * MS);
    for (; sent < wanted && t->count + BATCH_MAX <= TOPIC_MESSAGES; sent++) {
        counts[sent] = episode_draw(e, 4) == 0 ? 1 + episode_draw(e, BATCH_MAX) : 1;
        send_publish(t, connection, counts[sent]);
        m->begins_pipeline = true;
        episode_sleep(e, draw_exp(&e->prng, gap_us));
    }
    for (uint32_t i = 0; i < sent; i++) {
        slice_t reply = episode_receive(e, connection);
        for (uint32_t k = 0; k < counts[i]; k++) {
            topic_on_published(t, m++, reply_count(reply) > 0 ? reply_element(reply, k) : reply);
        }
    }
}

/* Publishes the next message with an ID, and with a name for the call. */
static slice_t publish_with_id(struct topic_model *t, const struct topic_message *m, uint32_t key, uint32_t id,
                               uint32_t call)
{
    struct buf payload = {0};
    topic_payload(t, m, &payload);
    slice_t reply = episode_call(t->episode, topic_connection(t),
                                 "QUEUE.PUBLISH %s %.*s HEADER priority 0 KEY %u IDEM call%u ID repeat%u",
                                 t->episode->name, (int)payload.len, (const char *)payload.ptr, key, call, id);
    buf_fini(&payload);
    return reply;
}

void act_repeat(struct topic_model *t, uint32_t group)
{
    (void)group;
    struct episode *e = t->episode;
    uint32_t id = t->count, key = 1 + episode_draw(e, TOPIC_KEYS), other_key = 1 + key % TOPIC_KEYS;
    if (id + 2 > TOPIC_MESSAGES) {
        return;
    }
    struct topic_message *m = &t->messages[t->count++];
    *m = (struct topic_message){.key = key};
    topic_on_published(t, m, publish_with_id(t, m, key, id, 0));
    expect(e, slice_eq(reply_text(publish_with_id(t, m, key, id, 1)), slice_str(m->id)), "Q9: %s was stored again",
           m->id);
    expect(e, reply_begins(publish_with_id(t, m, other_key, id, 2), "-DUPLICATE "),
           "Q9: %s was repeated with another key", m->id);
    topic_remove(t, m);
    expect_integer(e, episode_call(e, topic_connection(t), "QUEUE.CANCEL %s FORCE %s", e->name, m->id), 1);
    expect(e, slice_eq(reply_text(publish_with_id(t, m, key, id, 0)), slice_str(m->id)),
           "Q9: a retry has brought %s back", m->id);
    m = &t->messages[t->count++];
    *m = (struct topic_message){.key = other_key};
    topic_on_published(t, m, publish_with_id(t, m, other_key, id, 3));
}

/* --- Consuming */

static const char *mode_option(const struct topic_model *t, uint32_t group)
{
    return t->groups[group].is_shared ? " SHARED" : "";
}

static void note_joined(struct topic_model *t, uint32_t group)
{
    if (episode_active(t->episode)) {
        t->groups[group].exists = t->groups[group].was_joined = true;
    }
}

void act_join(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    uint32_t consumer = episode_draw(e, TOPIC_CONSUMERS);
    slice_t reply = episode_retry(e, consumer, "QUEUE.JOIN %s GROUP g%u CONSUMER c%u%s", e->name, group, consumer,
                                  mode_option(t, group));
    expect_reply(e, reply, "%");
    note_joined(t, group);
}

static void send_consume(struct topic_model *t, uint32_t group, uint32_t consumer, uint32_t count, uint32_t block_ms)
{
    struct episode *e = t->episode;
    char block[32] = "";
    if (block_ms > 0) {
        snprintf(block, sizeof block, " BLOCK %u", block_ms);
    }
    episode_send(e, consumer, "QUEUE.CONSUME %s GROUP g%u CONSUMER c%u COUNT %u%s%s", e->name, group, consumer, count,
                 block, mode_option(t, group));
}

static void receive_round(struct topic_model *t, uint32_t group, uint32_t consumers, uint32_t count)
{
    struct episode *e = t->episode;
    t->round++;
    for (uint32_t i = 0; i < consumers; i++) {
        slice_t reply = episode_receive(e, i);
        expect_if_healthy(e, !reply_begins(reply, "-UNBLOCKED"), "RP-served: a consumer was unblocked");
        expect(e, reply_count(reply) <= count, "RP-result: expected at most %u messages", count);
        topic_on_consumed(t, group, i, reply);
    }
    topic_on_offered(t, group);
    topic_check_round(t, group);
    note_joined(t, group);
}

static void consume_round(struct topic_model *t, uint32_t group, uint32_t consumers, uint32_t count)
{
    for (uint32_t i = 0; i < consumers; i++) {
        send_consume(t, group, i, count, episode_draw(t->episode, 2) * BLOCK_MS);
    }
    receive_round(t, group, consumers, count);
}

void act_consume(struct topic_model *t, uint32_t group)
{
    uint32_t consumers = 1 + episode_draw(t->episode, TOPIC_CONSUMERS);
    consume_round(t, group, consumers, 1 + episode_draw(t->episode, 12));
}

/* Returns the COUNT with which the consumers wait. */
static uint32_t block_consumers(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    uint32_t count = 1 + episode_draw(e, 4);
    for (uint32_t i = 0; i < TOPIC_CONSUMERS; i++) {
        send_consume(t, group, i, count, HOUR_MS);
    }
    episode_sleep(e, episode_draw(e, BLOCK_MS * MS));
    t->blocked = TOPIC_CONSUMERS;
    return count;
}

static void end_waits(struct topic_model *t, uint32_t group, uint32_t count, bool awaits_delivery)
{
    struct episode *e = t->episode;
    if (awaits_delivery && topic_deliverable(t, group) != NULL) {
        episode_await_any(e, TOPIC_CONSUMERS);
    }
    for (uint32_t i = 0; i < TOPIC_CONSUMERS; i++) {
        episode_unblock(e, i, "TIMEOUT");
    }
    receive_round(t, group, TOPIC_CONSUMERS, count);
    t->blocked = 0;
}

void act_wait(struct topic_model *t, uint32_t group)
{
    uint32_t count = block_consumers(t, group);
    act_publish(t, group);
    end_waits(t, group, count, episode_draw(t->episode, 2));
}

void act_leave(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    stored_each (m, t) {
        if (m->groups[group].state == PROGRESS_IN_FLIGHT) {
            topic_move(t, m, group, PROGRESS_WAITING);
            m->groups[group].deliveries--;
        }
    }
    for (uint32_t i = 0; i < TOPIC_CONSUMERS && t->groups[group].was_joined; i++) {
        expect_reply(e, episode_call(e, i, "QUEUE.LEAVE %s GROUP g%u CONSUMER c%u", e->name, group, i), ":");
    }
}

/* --- Settling */

enum settlement { ACK, NACK_FAIL, NACK_SILENT, NACK_FATAL, EXTEND, EXPIRE, SETTLEMENTS };

static void send_settlement(struct episode *e, uint32_t connection, uint32_t group, const char *receipt,
                            enum settlement how)
{
    static const struct {
        const char *command, *options;
    } FORMS[] = {
        [ACK] = {"ACK", ""},
        [NACK_FAIL] = {"NACK", " DELAY 100"},
        [NACK_SILENT] = {"NACK", " SILENT"},
        [NACK_FATAL] = {"NACK", " FATAL REASON rejected"},
        [EXTEND] = {"EXTEND", " 3600000"},
        [EXPIRE] = {"EXTEND", " 10"},
    };
    episode_send(e, connection, "QUEUE.%s %s GROUP g%u %s%s", FORMS[how].command, e->name, group, receipt,
                 FORMS[how].options);
}

static void apply_settlement(struct topic_model *t, struct topic_message *m, uint32_t group, enum settlement how)
{
    m->groups[group].has_timed_out = how == EXPIRE;
    m->groups[group].was_offered = t->blocked > 0;
    if (how == ACK || how == NACK_FATAL) {
        topic_move(t, m, group, how == ACK ? PROGRESS_FINISHED : PROGRESS_DEAD);
    } else if (how != EXTEND) {
        m->groups[group].deliveries -= how == NACK_SILENT;
        topic_fail_delivery(t, m, group, how == NACK_FAIL ? 100 : how == EXPIRE ? 10 : 0);
    }
}

/* Settles every message in flight in one of the given ways. Some receipts are used twice in a row, and the replies then
 * show whether the pipeline kept its order. */
static void settle_all(struct topic_model *t, uint32_t group, const enum settlement *ways, uint32_t n_ways)
{
    struct episode *e = t->episode;
    uint32_t connection = episode_draw(e, EPISODE_CONNECTIONS), sent = 0;
    const char *expected[2 * TOPIC_MESSAGES];
    stored_each (m, t) {
        if (m->groups[group].state != PROGRESS_IN_FLIGHT) {
            continue;
        }
        enum settlement how = ways[episode_draw(e, n_ways)];
        send_settlement(e, connection, group, m->groups[group].receipt, how);
        apply_settlement(t, m, group, how);
        expected[sent++] = ":1\r";
        if (how != EXPIRE && episode_draw(e, 8) == 0) {
            send_settlement(e, connection, group, m->groups[group].receipt, EXTEND);
            expected[sent++] = how == EXTEND ? ":1\r" : "-STALERECEIPT";
        }
    }
    for (uint32_t i = 0; i < sent; i++) {
        expect_reply(e, episode_receive(e, connection), expected[i]);
    }
    topic_remove_finished(t);
}

void act_settle(struct topic_model *t, uint32_t group)
{
    static const enum settlement WAYS[] = {ACK, ACK, ACK, NACK_FAIL, NACK_SILENT, NACK_FATAL, EXTEND, EXTEND, EXPIRE};
    settle_all(t, group, WAYS, sizeof WAYS / sizeof WAYS[0]);
}

void act_reject(struct topic_model *t, uint32_t group)
{
    settle_all(t, group, &(enum settlement){NACK_FATAL}, 1);
}

void act_postpone(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_message *m = topic_any_in_flight(t, group);
    if (m == NULL) {
        return;
    }
    struct progress *p = &m->groups[group];
    uint32_t delay_ms = episode_draw(e, 3) == 0 ? HOUR_MS : 1 + episode_draw(e, DELAY_MS_MAX);
    topic_move(t, m, group, PROGRESS_WAITING);
    p->deliveries--;
    p->retry_us = delay_ms == HOUR_MS ? NEVER_US : e->sim->now_us + (uint64_t)delay_ms * MS;
    slice_t reply = episode_call(e, topic_connection(t), "QUEUE.NACK %s GROUP g%u %s DELAY %u SILENT", e->name, group,
                                 p->receipt, delay_ms);
    expect_integer(e, reply, 1);
}

/* The consumer group must have a message in flight. */
static void settle_one(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_message *m = topic_any_in_flight(t, group);
    enum settlement how = episode_draw(e, SETTLEMENTS);
    send_settlement(e, CONTROL, group, m->groups[group].receipt, how);
    apply_settlement(t, m, group, how);
    expect_integer(e, episode_receive(e, CONTROL), 1);
}

void act_wait_for_slot(struct topic_model *t, uint32_t group)
{
    /* Each takes effect in one step, so the model can apply it before the deliveries that it allows. */
    static topic_action *const RELEASES[] = {settle_one, settle_one, act_postpone, act_force_cancel, act_limit};
    struct episode *e = t->episode;
    if (t->groups[group].limits.concurrency == 0) {
        act_limit(t, group);
    }
    act_consume(t, group);
    if (t->is_split || !topic_is_full(t, group)) {
        return;
    }
    uint32_t count = block_consumers(t, group);
    RELEASES[episode_draw(e, sizeof RELEASES / sizeof RELEASES[0])](t, group);
    end_waits(t, group, count, true);
}

void act_settle_behind_wait(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    stored_each (m, t) {
        if (m->groups[group].state == PROGRESS_IN_FLIGHT && !t->is_ordered && topic_deliverable(t, group) == NULL) {
            send_consume(t, group, 0, 1, HOUR_MS);
            send_settlement(e, 0, group, m->groups[group].receipt, ACK);
            apply_settlement(t, m, group, ACK);
            topic_settled_lag(t, group);
            expect_unblocked(e, 0, "*0");
            topic_on_offered(t, group);
            expect_integer(e, episode_receive(e, 0), 1);
            return;
        }
    }
}

/* Returns the message that has timed out, and whose newest receipt this is, or NULL. */
static struct topic_message *find_timed_out(struct topic_model *t, uint32_t group, const char *receipt)
{
    stored_each (m, t) {
        const struct progress *p = &m->groups[group];
        if (p->has_timed_out && p->state != PROGRESS_FINISHED && strcmp(p->receipt, receipt) == 0) {
            return m;
        }
    }
    return NULL;
}

static void acknowledge_late(struct topic_model *t, struct topic_message *m, uint32_t group)
{
    struct episode *e = t->episode;
    struct progress *p = &m->groups[group];
    send_settlement(e, CONTROL, group, p->receipt, ACK);
    slice_t reply = episode_receive(e, CONTROL);
    if (reply_begins(reply, "-STALERECEIPT")) {
        expect_if_healthy(e, p->was_offered, "RP-receipt: %s cannot acknowledge before the next delivery", p->receipt);
        p->has_timed_out = false;
    } else {
        expect_integer(e, reply, 1);
        topic_move(t, m, group, PROGRESS_FINISHED);
        topic_remove_finished(t);
    }
}

void act_settle_stale(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    const struct topic_group *g = &t->groups[group];
    uint32_t connection = episode_draw(e, EPISODE_CONNECTIONS);
    uint32_t count = !g->exists ? 0 : g->n_stale < TOPIC_STALE_RECEIPTS ? g->n_stale : TOPIC_STALE_RECEIPTS;
    for (uint32_t i = 0; i < count; i++) {
        enum settlement how = episode_draw(e, SETTLEMENTS);
        bool is_late = how == ACK && find_timed_out(t, group, g->stale[i]) != NULL;
        send_settlement(e, connection, group, g->stale[i], is_late ? EXTEND : how);
    }
    for (uint32_t i = 0; i < count; i++) {
        expect(e, reply_begins(episode_receive(e, connection), "-STALERECEIPT"),
               "RP-receipt: the old receipt %s is not stale", g->stale[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct topic_message *m = find_timed_out(t, group, g->stale[i]);
        if (m != NULL && episode_draw(e, 2)) {
            acknowledge_late(t, m, group);
        }
    }
}

void act_drain(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    uint64_t progress_us = e->sim->now_us;
    while (episode_active(e)) {
        progress_us = topic_count(t, group, PROGRESS_IN_FLIGHT) > 0 ? e->sim->now_us : progress_us;
        settle_all(t, group, &(enum settlement){ACK}, 1);
        const struct topic_message *m = topic_deliverable(t, group);
        if (m == NULL) {
            return;
        }
        expect_if_healthy(e, e->sim->now_us < progress_us + PATIENCE_US, "RP-served: %s is not delivered", m->id);
        consume_round(t, group, TOPIC_CONSUMERS, 16);
    }
}
