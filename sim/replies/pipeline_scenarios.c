/* The scenarios on the order of a connection's commands (scenarios.h; docs/redis.md, "Pipelines").
 *
 * RP-release: once a client has seen a lock's release, a read at any node returns what the holder's connection wrote
 *   before that release, and nothing of a write that was refused.
 * RP-reads: the reads of one key on one connection never go back in time. */
#include "replies/scenarios.h"

#include "scenarios/gateways_scenario.h"

enum { ROUNDS = 12, WRITES_MAX = 4, READ_STEPS = 30 };
enum { STRINGS = 2, HASH = STRINGS, KEYS, NO_KEY = KEYS };
enum { SHORT_DELAY_US = 60 * MS, LONG_DELAY_US = 1500 * MS };

enum write_form { WRITE_SET, WRITE_IF_PRESENT, WRITE_UNDECLARED, WRITE_TRANSACTION, WRITE_FAILING, WRITE_FORMS };
/* How the next holder learns of the release. */
enum observation { BY_WAITING, BY_TRYING, BY_INFO, OBSERVATIONS };

struct sent_write {
    uint32_t key, replies;
    uint64_t value;
};

struct release_run {
    struct episode *episode;
    uint32_t holder, next; /* These are connections. */
    uint32_t key;          /* The key that this round reads, and most often writes. */
    uint64_t lock_id;
    uint64_t newest_value;
    uint64_t values[KEYS]; /* The last acknowledged value of each key. */
    struct sent_write writes[WRITES_MAX];
    uint32_t write_count;
};

/* Lets up to one commit's time pass, so that the next command may leave while earlier ones are in flight. */
static void pause_briefly(struct episode *e)
{
    const struct sim *s = e->sim;
    uint64_t commit_us = 2 * (s->latency_us_min + s->latency_us_mean) + s->disk_us_mean;
    episode_sleep(e, episode_draw(e, (uint32_t)(commit_us >> episode_draw(e, 4)) + 1));
}

static void delay_link(struct sim *s, uint32_t from, uint32_t to, uint64_t us)
{
    if (from != to && !net_is_cut(s, from, to)) {
        s->cut_until[from][to] = s->now_us + us;
        s->cut_clogs[from][to] = true;
    }
}

void episode_delay_member(struct episode *e)
{
    struct sim *s = e->sim;
    uint32_t member = e->connections[episode_draw(e, EPISODE_CONNECTIONS)].client->node;
    member = member < s->n_nodes ? member : episode_draw(e, s->n_nodes);
    bool isolates = !e->is_faultless && episode_draw(e, 8) == 0;
    uint64_t us = isolates ? LONG_DELAY_US : episode_draw(e, SHORT_DELAY_US);
    for (uint32_t i = 0; i < sim_processes(s) && episode_active(e) && !s->healed; i++) {
        delay_link(s, sim_process(s, i), member, us);
        if (isolates) {
            delay_link(s, member, sim_process(s, i), us);
        }
    }
}

/* --- Writes before a release */

static void send_write(struct release_run *r)
{
    struct episode *e = r->episode;
    struct sent_write *w = &r->writes[r->write_count++];
    uint32_t key = episode_draw(e, 2) ? r->key : episode_draw(e, KEYS);
    *w = (struct sent_write){.key = key, .replies = 1, .value = ++r->newest_value};
    enum write_form form = episode_draw(e, 2) ? WRITE_SET : episode_draw(e, WRITE_FORMS);
    if (w->key == HASH) {
        episode_send(e, r->holder, "HSET {%s}%u field %" PRIu64, e->name, w->key, w->value);
    } else if (form == WRITE_UNDECLARED) {
        episode_send(e, r->holder, "EVAL return(redis.call('SET',ARGV[1],ARGV[2])) 1 {%s} {%s}%u %" PRIu64, e->name,
                     e->name, w->key, w->value);
    } else if (form == WRITE_TRANSACTION) {
        episode_send(e, r->holder, "MULTI\nSET {%s}%u %" PRIu64 "\nEXEC", e->name, w->key, w->value);
        w->replies = 3;
    } else if (form == WRITE_FAILING) {
        episode_send(e, r->holder, "INCR {%s}%u", e->name, HASH);
        w->key = NO_KEY;
    } else {
        episode_send(e, r->holder, "SET {%s}%u %" PRIu64 "%s", e->name, w->key, w->value,
                     form == WRITE_IF_PRESENT ? " XX" : "");
    }
}

/* Receives the replies to the holder's writes, and records the values of those that were executed. */
static void receive_writes(struct release_run *r)
{
    struct episode *e = r->episode;
    for (const struct sent_write *w = r->writes; w < r->writes + r->write_count; w++) {
        for (uint32_t i = 1; i < w->replies; i++) {
            episode_receive(e, r->holder);
        }
        slice_t reply = episode_receive_or_refusal(e, r->holder);
        reply = w->replies > 1 && reply_count(reply) > 0 ? reply_element(reply, 0) : reply;
        bool is_done = reply_begins(reply, "+OK") || reply_begins(reply, ":");
        expect_if_healthy(e, reply.len == 0 || is_done == (w->key != NO_KEY), "RP-result: a write had a wrong result");
        if (is_done && w->key != NO_KEY) {
            r->values[w->key] = w->value;
        }
    }
    r->write_count = 0;
}

static void send_read(struct episode *e, uint32_t connection, uint32_t key)
{
    episode_send(e, connection, key == HASH ? "HGET {%s}%u field" : "GET {%s}%u", e->name, key);
}

/* Reads the round's key on every connection but the holder's, whose writes may still be unanswered. */
static void check_reads(struct release_run *r)
{
    struct episode *e = r->episode;
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        if (i != r->holder) {
            send_read(e, i, r->key);
        }
    }
    receive_writes(r);
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        slice_t reply = i != r->holder ? episode_receive_or_refusal(e, i) : SLICE_NONE;
        expect(e, reply.len == 0 || reply_number(reply) == r->values[r->key],
               "RP-release: connection %u did not read %" PRIu64 " from key %u", i, r->values[r->key], r->key);
    }
}

static slice_t try_lock(struct release_run *r, uint32_t connection)
{
    return episode_retry(r->episode, connection, "LOCK.ACQUIRE {%s} EXCLUSIVE TTL %d", r->episode->name, HOUR_MS);
}

static uint64_t granted_id(struct episode *e, slice_t reply)
{
    expect_if_healthy(e, reply_field(reply, "lock_id").len > 0, "RP-result: expected a grant");
    return reply_number(reply_field(reply, "lock_id"));
}

/* Returns as soon as the next holder has seen the release. The result is its lock ID, or 0 if it has only looked. */
static uint64_t await_release(struct release_run *r, enum observation how)
{
    struct episode *e = r->episode;
    if (how == BY_WAITING) {
        return granted_id(e, episode_receive(e, r->next));
    }
    uint64_t since_us = e->sim->now_us;
    do {
        slice_t reply = how == BY_INFO ? episode_retry(e, r->next, "LOCK.INFO {%s}", e->name) : try_lock(r, r->next);
        if (how == BY_TRYING && !reply_begins(reply, "-LOCKED")) {
            return granted_id(e, reply);
        }
        if (slice_eq(reply_text(reply_field(reply, "state")), SLICE_LIT("FREE"))) {
            break;
        }
    } while (episode_poll(e, since_us, "the release"));
    return 0;
}

/* Sends writes and the release without waiting for a reply, in one piece or in several. */
static void send_pipeline(struct release_run *r)
{
    struct episode *e = r->episode;
    uint32_t count = 1 + episode_draw(e, WRITES_MAX), delayed_at = episode_draw(e, count + 2);
    bool pauses = episode_draw(e, 2);
    for (uint32_t i = 0; i <= count; i++) {
        if (i == delayed_at) {
            episode_delay_member(e);
        }
        if (i < count) {
            send_write(r);
        }
        if (i < count && pauses) {
            pause_briefly(e);
        }
    }
    episode_send(e, r->holder, "LOCK.RELEASE {%s} %" PRIu64, e->name, r->lock_id);
}

static void pass_lock(struct release_run *r)
{
    struct episode *e = r->episode;
    enum observation how = episode_draw(e, OBSERVATIONS);
    r->next = (r->holder + 1 + episode_draw(e, EPISODE_CONNECTIONS - 1)) % EPISODE_CONNECTIONS;
    r->key = episode_draw(e, KEYS);
    check_reads(r); /* The nodes now have cached copies. */
    if (how == BY_WAITING) {
        episode_send(e, r->next, "LOCK.ACQUIRE {%s} EXCLUSIVE TTL %d WAIT FOREVER", e->name, HOUR_MS);
        pause_briefly(e);
    }
    send_pipeline(r);
    uint64_t lock_id = await_release(r, how);
    check_reads(r);
    expect_integer(e, episode_receive(e, r->holder), 1);
    r->holder = r->next;
    r->lock_id = lock_id != 0 ? lock_id : granted_id(e, try_lock(r, r->holder));
}

void scenario_release_order(struct episode *e)
{
    struct release_run r = {.episode = e};
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        episode_connect(e, i, episode_choose_node(e)); /* An old copy shows only at another node. */
    }
    expect_reply(e, episode_retry(e, r.holder, "MSET {%s}0 0 {%s}1 0", e->name, e->name), "+OK");
    expect_integer(e, episode_retry(e, r.holder, "HSET {%s}%u field 0", e->name, HASH), 1);
    r.lock_id = granted_id(e, try_lock(&r, r.holder));
    for (uint32_t round = 0; round < ROUNDS && episode_active(e); round++) {
        pass_lock(&r);
    }
}

/* --- Reads in flight together */

void scenario_read_order(struct episode *e)
{
    enum { READERS = 3 };
    uint32_t sent[EPISODE_CONNECTIONS] = {0};
    expect_integer(e, episode_retry(e, CONTROL, "HSET {%s}%u field 0", e->name, HASH), 1);
    for (uint32_t step = 0; step < READ_STEPS; step++) {
        uint32_t reader = episode_draw(e, READERS), writer = READERS + step % (EPISODE_CONNECTIONS - READERS);
        episode_send(e, writer, "HINCRBY {%s}%u field 1", e->name, HASH);
        sent[writer]++;
        for (uint32_t reads = 1 + episode_draw(e, 4); reads > 0; reads--) {
            send_read(e, reader, HASH);
            sent[reader]++;
            if (episode_draw(e, 2)) {
                pause_briefly(e);
            }
        }
    }
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        for (uint64_t newest = 0; sent[i] > 0; sent[i]--) {
            uint64_t value = reply_number(episode_receive(e, i));
            expect(e, value >= newest && value <= READ_STEPS, "RP-reads: connection %u had already read %" PRIu64, i,
                   newest);
            newest = value;
        }
    }
}
