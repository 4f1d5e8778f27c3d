/* Implements the actions of operators (topic_actions.h). */
#include "replies/topic_actions.h"

#include "utils/compare.h"

#include <stdio.h>

enum { PAGE_MAX = 6 };

/* Returns a message of the present topic, which may no longer be stored, or NULL if it never had one. */
static struct topic_message *any_message(struct topic_model *t)
{
    return t->count > t->first ? &t->messages[t->first + episode_draw(t->episode, t->count - t->first)] : NULL;
}

static void remove_all(struct topic_model *t)
{
    stored_each (m, t) {
        topic_remove(t, m);
    }
}

static void forget_group(struct topic_group *g)
{
    g->exists = g->was_joined = g->is_paused = false;
    g->resume_us = 0;
    g->limits = (struct topic_limits){0};
    memset(g->received_min, 0, sizeof g->received_min);
}

/* --- The topic */

static uint64_t max_age_ms(const struct topic_model *t)
{
    return t->has_max_age ? MONTH_S * 1000ull : 0;
}

void act_create(struct topic_model *t, uint32_t group)
{
    (void)group;
    struct episode *e = t->episode;
    slice_t reply = episode_retry(
        e, topic_connection(t),
        "QUEUE.CREATE %s PARTITIONS %u MAXDELIVER %u VISIBILITY %u BACKOFF 10 MAXAGE %" PRIu64 " ORDERED %s%s", e->name,
        t->partitions, t->max_deliver, HOUR_MS, max_age_ms(t), t->is_ordered ? "key" : "none", queue_placement(e->sim));
    expect_reply(e, reply, "+OK");
}

void act_recreate(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    remove_all(t);
    t->first = t->count;
    t->is_split = false;
    memset(t->ends, 0, sizeof t->ends);
    for (struct topic_group *g = t->groups; g < t->groups + TOPIC_GROUPS; g++) {
        forget_group(g);
    }
    expect_reply(e, episode_call(e, topic_connection(t), "QUEUE.DELETE %s", e->name), "+OK");
    t->partitions = episode_draw(e, 2) ? t->partitions : 1 + episode_draw(e, TOPIC_PARTITIONS);
    act_create(t, group);
}

void act_alter(struct topic_model *t, uint32_t group)
{
    (void)group;
    struct episode *e = t->episode;
    t->has_max_age = !t->has_max_age;
    stored_each (m, t) {
        m->died_without_max_age = false;
        for (uint32_t i = 0; i < TOPIC_GROUPS; i++) {
            m->died_without_max_age |= m->groups[i].state == PROGRESS_DEAD;
        }
    }
    expect_reply(e, episode_retry(e, topic_connection(t), "QUEUE.ALTER %s MAXAGE %" PRIu64, e->name, max_age_ms(t)),
                 "+OK");
}

void act_purge(struct topic_model *t, uint32_t group)
{
    (void)group;
    struct episode *e = t->episode;
    expect_integer(e, episode_call(e, topic_connection(t), "QUEUE.PURGE %s", e->name), topic_depth(t));
    remove_all(t);
}

static void cancel(struct topic_model *t, uint32_t group, bool is_forced)
{
    struct episode *e = t->episode;
    if (t->count == t->first) {
        return;
    }
    struct buf ids = {0};
    uint32_t cancelled = 0;
    for (uint32_t left = 1 + episode_draw(e, PAGE_MAX); left > 0; left--) {
        struct topic_message *m = is_forced && left == 1 ? topic_any_in_flight(t, group) : NULL;
        m = m != NULL ? m : any_message(t);
        bool is_cancelled = m->is_stored;
        for (uint32_t i = 0; i < TOPIC_GROUPS; i++) {
            is_cancelled &= is_forced || m->groups[i].state != PROGRESS_IN_FLIGHT;
        }
        if (is_cancelled) {
            topic_remove(t, m);
            cancelled++;
        }
        buf_printf(&ids, " %s", m->id);
    }
    slice_t reply = episode_call(e, topic_connection(t), "QUEUE.CANCEL %s%s%.*s", e->name, is_forced ? " FORCE" : "",
                                 (int)ids.len, (const char *)ids.ptr);
    expect_integer(e, reply, cancelled);
    buf_fini(&ids);
}

void act_cancel(struct topic_model *t, uint32_t group)
{
    cancel(t, group, false);
}

void act_force_cancel(struct topic_model *t, uint32_t group)
{
    cancel(t, group, true);
}

/* --- Consumer groups */

/* A message is at or after the target of a QUEUE.SEEK if it reaches both the offset and the timestamp. */
struct seek_target {
    uint64_t offset, timestamp;
    uint32_t partition; /* TOPIC_PARTITIONS stands for all. */
    char text[64];
};

static struct seek_target draw_target(struct topic_model *t, uint32_t group)
{
    struct seek_target to = {.partition = TOPIC_PARTITIONS};
    const struct topic_message *m = any_message(t);
    uint32_t form = episode_draw(t->episode, 8);
    if (form == 0) {
        to.offset = UINT64_MAX;
        snprintf(to.text, sizeof to.text, "END");
    } else if (form <= 2 && m != NULL && t->groups[group].exists) {
        to.offset = m->offset;
        to.partition = m->partition;
        snprintf(to.text, sizeof to.text, "OFFSET %" PRIu64 " PARTITION %u", to.offset, to.partition);
    } else if (form <= 5) {
        topic_check_stored(t, true);
        while (m != NULL && !m->begins_pipeline) {
            m--;
        }
        bool is_recent = form < 5 && m != NULL && m->is_stored && t->episode->is_faultless; /* The clocks agree. */
        to.timestamp = is_recent ? m->timestamp - PIPELINE_MARGIN_MS : WALL_BASE_S * 1000ull / 2;
        snprintf(to.text, sizeof to.text, "TIME %" PRIu64, to.timestamp);
    } else {
        snprintf(to.text, sizeof to.text, "%s", form == 6 ? "BEGIN" : "OFFSET 0");
    }
    return to;
}

static bool covers_partition(const struct seek_target *to, const struct topic_message *m)
{
    return to->partition == TOPIC_PARTITIONS || to->partition == m->partition;
}

static bool reaches_target(const struct seek_target *to, const struct topic_message *m)
{
    return covers_partition(to, m) && m->offset >= to->offset && m->timestamp >= to->timestamp;
}

/* A dead letter from the target on either stays dead or is delivered again. That depends on why the topic keeps it,
 * which clients cannot see, so the model asks. */
static void note_replayed_dead(struct topic_model *t, uint32_t group, const struct seek_target *to)
{
    struct episode *e = t->episode;
    bool is_listed[TOPIC_MESSAGES] = {0};
    slice_t letters = episode_retry(e, CONTROL, "QUEUE.DLQ %s GROUP g%u COUNT %u", e->name, group, TOPIC_MESSAGES);
    for (uint32_t i = 0; i < reply_count(letters); i++) {
        const struct topic_message *m = topic_identify(t, reply_element(letters, i));
        if (m != NULL) {
            is_listed[m - t->messages] = true;
        }
    }
    stored_each (m, t) {
        if (m->groups[group].state == PROGRESS_DEAD && !is_listed[m - t->messages] && reaches_target(to, m)) {
            topic_rewind(t, m, group);
        }
    }
}

/* Bounds of the offset of a target in one partition. A time may fall anywhere between two stored messages. */
struct seek_place {
    uint64_t min, max;
};

static struct seek_place place_of(struct topic_model *t, const struct seek_target *to, uint32_t partition)
{
    uint64_t offset = min_u64(to->offset, t->ends[partition]);
    struct seek_place place = {offset, to->timestamp == 0 ? offset : t->ends[partition]};
    stored_each (m, t) {
        if (m->partition == partition && to->timestamp != 0 && reaches_target(to, m)) {
            place.max = min_u64(place.max, m->offset);
        } else if (m->partition == partition && to->timestamp != 0) {
            place.min = m->offset + 1;
        }
    }
    return place;
}

enum seek_effect { SEEK_IGNORES, SEEK_SPARES, SEEK_SKIPS, SEEK_MAY_SKIP };

/* Returns what a seek does to an unfinished message before its target. A claim that was given back unseen counts as a
 * delivery, so the model cannot always know. */
static enum seek_effect effect_on(struct topic_model *t, const struct seek_target *to, const struct topic_message *m,
                                  uint32_t group)
{
    const struct topic_group *g = &t->groups[group];
    const struct progress *p = &m->groups[group];
    struct seek_place place = place_of(t, to, m->partition);
    if (to->offset == UINT64_MAX || (!g->exists && t->groups[(group + 1) % TOPIC_GROUPS].exists)) {
        return SEEK_SKIPS;
    }
    if (p->was_delivered || m->due_us != 0 || place.max < g->received_min[m->partition]) {
        return SEEK_SPARES;
    }
    bool is_forward = place.min >= g->received_max[m->partition];
    return is_forward && !p->was_offered && episode_healthy(t->episode) ? SEEK_SKIPS : SEEK_MAY_SKIP;
}

/* Compares the seek's effects, by the messages' indexes, with QUEUE.STATE, and learns those that were in doubt. */
static void check_effects(struct topic_model *t, uint32_t group, const enum seek_effect *effects)
{
    struct episode *e = t->episode;
    stored_each (m, t) {
        enum seek_effect effect = effects[m - t->messages];
        if (effect == SEEK_IGNORES) {
            continue;
        }
        slice_t rows = episode_retry(e, CONTROL, "QUEUE.STATE %s GROUP g%u ID %s", e->name, group, m->id);
        bool is_skipped = slice_eq(reply_text(reply_field(reply_element(rows, 0), "state")), SLICE_LIT("finished"));
        if (expect(e, effect != (is_skipped ? SEEK_SPARES : SEEK_SKIPS), "RP-seek: %s is wrongly %s", m->id,
                   is_skipped ? "skipped" : "spared") &&
            effect == SEEK_MAY_SKIP && !is_skipped) {
            topic_move(t, m, group, PROGRESS_WAITING);
        }
    }
}

void act_seek(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_group *g = &t->groups[group];
    struct seek_target to = draw_target(t, group);
    enum seek_effect effects[TOPIC_MESSAGES] = {0};
    stored_each (m, t) {
        enum progress_state state = m->groups[group].state;
        if (state == PROGRESS_DEAD || !covers_partition(&to, m)) {
            continue;
        }
        if (reaches_target(&to, m)) {
            topic_rewind(t, m, group);
        } else if (state != PROGRESS_FINISHED) {
            effects[m - t->messages] = effect_on(t, &to, m, group);
        }
        if (effects[m - t->messages] >= SEEK_SKIPS) {
            topic_move(t, m, group, PROGRESS_FINISHED);
        }
    }
    for (uint32_t partition = 0; partition < t->partitions; partition++) {
        if (to.partition == TOPIC_PARTITIONS || to.partition == partition) {
            g->received_min[partition] = 0;
            g->received_max[partition] = max_u64(g->received_max[partition], place_of(t, &to, partition).max + 1);
        }
    }
    g->exists = true;
    expect_reply(e, episode_call(e, topic_connection(t), "QUEUE.SEEK %s GROUP g%u %s", e->name, group, to.text), "+OK");
    check_effects(t, group, effects);
    note_replayed_dead(t, group, &to);
}

void act_switch_group(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_group *g = &t->groups[group];
    if (!g->exists) {
        return;
    }
    act_leave(t, group);
    act_consume(t, (group + 1) % TOPIC_GROUPS);
    expect_integer(e, episode_call(e, topic_connection(t), "QUEUE.FORGET %s GROUP g%u", e->name, group), 1);
    stored_each (m, t) {
        topic_rewind(t, m, group);
    }
    forget_group(g);
    g->is_shared = episode_draw(e, 2);
}

void act_pause(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_group *g = &t->groups[group];
    if (g->exists) {
        g->is_paused = !g->is_paused;
        const char *command = g->is_paused ? "QUEUE.PAUSE" : "QUEUE.RESUME";
        g->resume_us = 0;
        expect_reply(e, episode_call(e, topic_connection(t), "%s %s GROUP g%u", command, e->name, group), "+OK");
    }
}

void act_timed_pause(struct topic_model *t, uint32_t group)
{
    struct episode *e = t->episode;
    struct topic_group *g = &t->groups[group];
    if (!g->exists) {
        return;
    }
    bool is_long = episode_draw(e, 4) == 0;
    uint32_t ms = is_long ? 24 * HOUR_MS : 1 + episode_draw(e, 400);
    uint64_t end_us = e->sim->now_us + (uint64_t)ms * MS;
    slice_t reply = episode_call(e, topic_connection(t), "QUEUE.PAUSE %s GROUP g%u FOR %u", e->name, group, ms);
    expect_reply(e, reply, "+OK");
    g->is_paused |= is_long;
    g->resume_us = !is_long && end_us > g->resume_us ? end_us : g->resume_us;
    /* Consumers that are blocked or keep asking must be served after a short pause, and not during a long one. */
    static topic_action *const CONSUMERS[] = {act_wait, act_drain, act_consume};
    CONSUMERS[episode_draw(e, sizeof CONSUMERS / sizeof CONSUMERS[0])](t, group);
}

/* Changes the concurrency, the rate or both. A rate is too high to exhaust anybody's patience. */
static slice_t change_limits(struct topic_model *t, uint32_t group, struct topic_limits *to)
{
    struct episode *e = t->episode;
    uint32_t least = t->is_split ? t->partitions : 1, form = episode_draw(e, 4);
    struct buf text = {0};
    *to = t->groups[group].limits;
    buf_printf(&text, "QUEUE.LIMIT %s GROUP g%u", e->name, group);
    if (form != 0) {
        to->concurrency = episode_draw(e, 6) == 0 ? 0 : least + episode_draw(e, 6);
        buf_printf(&text, " CONCURRENCY %u", to->concurrency);
    }
    if (form <= 1) {
        to->rate = episode_draw(e, 4) * 7;
        to->rate_ms = to->rate != 0 ? 30 + episode_draw(e, 70) : 0;
        to->burst = to->rate != 0 ? (to->rate * 100 + to->rate_ms - 1) / to->rate_ms : 0;
        buf_printf(&text, " RATE %u %u", to->rate, to->rate_ms);
        if (to->rate != 0 && episode_draw(e, 2)) {
            to->burst = least + episode_draw(e, 4);
            buf_printf(&text, " BURST %u", to->burst);
        }
    }
    slice_t reply = episode_retry(e, topic_connection(t), "%.*s%s", (int)text.len, (const char *)text.ptr,
                                  t->is_split ? " SPLIT" : "");
    buf_fini(&text);
    return reply;
}

void act_limit(struct topic_model *t, uint32_t group)
{
    struct topic_limits limits;
    slice_t reply = change_limits(t, group, &limits);
    if (!t->is_split && topic_needs_split(t->episode, t->partitions, reply)) {
        t->is_split = true;
        reply = change_limits(t, group, &limits);
    }
    t->groups[group].limits = limits;
    t->groups[group].exists |= expect_reply(t->episode, reply, "+OK");
    /* Deliveries beyond a Raft group's new share hold up the others, until the leaders notice that they have ended. */
    if (t->is_split && topic_is_full(t, group)) {
        act_consume(t, group);
        act_reject(t, group);
        episode_sleep(t->episode, SECOND);
    }
}

/* --- Dead letters */

enum selection { ALL, BY_ID, BY_COUNT };

struct dead_letters {
    struct topic_message *messages[TOPIC_MESSAGES];
    uint32_t count;
    bool is_listed[TOPIC_MESSAGES]; /* By the index in topic_model.messages. */
    char cursor[100];
};

/* Appends a page of at most `count` dead letters to the list, and returns their number. */
static uint32_t read_dead_page(struct topic_model *t, uint32_t group, uint32_t count, struct dead_letters *list)
{
    struct episode *e = t->episode;
    slice_t page = episode_retry(e, topic_connection(t), "QUEUE.DLQ %s GROUP g%u COUNT %u%s%s", e->name, group, count,
                                 list->count > 0 ? " AFTER " : "", list->cursor);
    uint32_t left = topic_count(t, group, PROGRESS_DEAD) - list->count;
    expect(e, reply_count(page) == (count < left ? count : left), "RP-dead: %u of %u dead letters are listed",
           reply_count(page), left);
    for (uint32_t i = 0; i < reply_count(page); i++) {
        slice_t letter = reply_element(page, i);
        struct topic_message *m = topic_identify(t, letter);
        if (m != NULL && expect(e, m->groups[group].state == PROGRESS_DEAD && !list->is_listed[m - t->messages],
                                "RP-dead: %s is listed twice, or is not dead", m->id)) {
            list->is_listed[m - t->messages] = true;
            list->messages[list->count++] = m;
            reply_copy(reply_field(letter, "cursor"), list->cursor, sizeof list->cursor);
        }
    }
    return reply_count(page);
}

/* Checks that paging yields every dead letter, in the same order as a single reply. */
static void check_paging(struct topic_model *t, uint32_t group)
{
    struct dead_letters whole = {0}, paged = {0};
    uint32_t count = read_dead_page(t, group, TOPIC_MESSAGES, &whole);
    while (count > 0) {
        count = read_dead_page(t, group, 1 + episode_draw(t->episode, whole.count + 1), &paged);
    }
    expect(t->episode, memcmp(whole.messages, paged.messages, sizeof whole.messages) == 0,
           "RP-dead: the pages have another order");
}

/* Applies QUEUE.REDRIVE or QUEUE.DISCARD to the dead letters of one page, which then have the given state. */
static void resolve_dead(struct topic_model *t, uint32_t group, const char *command, enum progress_state state)
{
    struct episode *e = t->episode;
    if (topic_count(t, group, PROGRESS_DEAD) == 0) {
        return;
    }
    enum selection form = episode_draw(e, 2) ? BY_COUNT : episode_draw(e, 3) ? BY_ID : ALL;
    struct dead_letters page = {0};
    read_dead_page(t, group, form == BY_COUNT ? 1 + episode_draw(e, PAGE_MAX) : TOPIC_MESSAGES, &page);
    struct buf text = {0};
    uint32_t resolved = 0;
    buf_printf(&text, "%s %s GROUP g%u%s", command, e->name, group, form == BY_ID ? " ID" : "");
    if (form == BY_COUNT) {
        buf_printf(&text, " COUNT %u", page.count);
    }
    for (uint32_t i = 0; i < page.count; i++) {
        struct topic_message *m = page.messages[i];
        if (form == BY_ID && i + 1 < page.count && episode_draw(e, 2)) {
            continue;
        }
        if (form == BY_ID) {
            buf_printf(&text, " %s", m->id);
        }
        topic_move(t, m, group, state);
        m->groups[group].deliveries = 0;
        resolved++;
    }
    slice_t reply = episode_call(e, topic_connection(t), "%.*s", (int)text.len, (const char *)text.ptr);
    buf_fini(&text);
    expect(e, reply_number(reply) == resolved, "RP-dead: expected %u dead letters to be affected", resolved);
    check_paging(t, group);
}

void act_redrive(struct topic_model *t, uint32_t group)
{
    resolve_dead(t, group, "QUEUE.REDRIVE", PROGRESS_WAITING);
}

void act_discard(struct topic_model *t, uint32_t group)
{
    resolve_dead(t, group, "QUEUE.DISCARD", PROGRESS_FINISHED);
}
