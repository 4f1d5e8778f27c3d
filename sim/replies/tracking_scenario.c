/* Checks CLIENT TRACKING at a gateway (scenarios.h). Four clients cache what they read, each in another mode.
 *
 * Every key is written once, so "absent" is its old value, and an invalidation that names it can only mean that write.
 * An "ordering" command is a write, WATCH, script, transaction or lock request.
 *
 * GW-missed: no client keeps an old value for STALE_US after both its reply and the write's acknowledgement.
 * GW-ordered: at the reply to an ordering command, the client has no copy of a key whose write was acknowledged before
 *   that command was sent.
 * GW-pooled: once a write through the gateway is acknowledged, the copies that its clients had before are invalidated
 *   before the reply to any command that they send later.
 * GW-overtaken: no old value arrives after an invalidation that names its key, unless those two rules hurried it.
 * GW-precise: without a fault or an election, no client is told to drop everything. */
#include "replies/scenarios.h"

#include "scenarios/gateways_scenario.h"

#include <stdlib.h>

enum { PLAIN, OPTIN, BCAST, NOLOOP, READERS, WRITER = READERS };
enum { KEYS = 100, NO_KEY = KEYS, PIPELINE_MAX = 32, STALE_US = 4 * SECOND, FAULT_US = 7 * SECOND };
enum { CLIENT_SKEW_US = 5 * MS }; /* What a gateway sends in one turn reaches all its clients within this time. */
enum fault { NO_FAULT, KILL, FREEZE, SHORT_FREEZE, CUT_ONE_LINK, CUT_ALL_LINKS, FAULTS };

struct awaited_reply {
    uint32_t key; /* An array continues with the following keys. */
    bool is_ordering;
    uint64_t sent_us;
};

struct tracking_client {
    struct awaited_reply awaited[PIPELINE_MAX];
    uint32_t sent, received;
    uint32_t ordering_end;    /* The value of `sent` after the newest ordering command. */
    uint64_t cached_us[KEYS]; /* When it received the old value that it still has, or 0. */
    bool was_named[KEYS];
    bool
        is_undeclared[KEYS]; /* Under BCAST, the order does not cover a key that a script has read without naming it. */
};

struct tracking_run {
    struct episode *episode;
    struct tracking_client clients[EPISODE_CONNECTIONS];
    uint64_t sent_us[KEYS], written_us[KEYS]; /* When each write was sent and acknowledged. */
    uint32_t writer[KEYS];                    /* One more than the connection that has sent the key's write, or 0. */
    uint64_t ordered_us; /* When a tracking client last received the reply to an ordering command. */
    bool had_fault;
};

/* --- The checker */

static bool is_written_at_gateway(const struct tracking_run *t, uint32_t key)
{
    return t->writer[key] != 0 && t->writer[key] - 1 != CONTROL;
}

/* Returns true if the gateway may be hurrying invalidations because of an ordering command. */
static bool is_ordering_near(const struct tracking_run *t)
{
    for (uint32_t i = 0; i < READERS; i++) {
        if (t->clients[i].received < t->clients[i].ordering_end) {
            return true;
        }
    }
    return t->episode->sim->now_us <= t->ordered_us + CLIENT_SKEW_US;
}

static void on_invalidation(struct tracking_run *t, struct tracking_client *c, slice_t keys)
{
    struct episode *e = t->episode;
    if (reply_begins(keys, "_")) {
        expect(e, t->had_fault || e->elections != e->sim->r->elections, "GW-precise: a null came without a gap");
        memset(c->cached_us, 0, sizeof c->cached_us);
    }
    for (uint32_t i = 0; i < reply_count(keys); i++) {
        char name[sizeof e->name + 8] = "";
        reply_copy(reply_element(keys, i), name, sizeof name);
        unsigned long key = strtoul(name + strlen(e->name) + 1, NULL, 10);
        if (expect(e, reply_begins(slice_str(name), e->name) && key < KEYS, "GW-precise: nobody tracks %s", name)) {
            c->cached_us[key] = 0;
            c->was_named[key] |= !is_ordering_near(t) && !is_written_at_gateway(t, (uint32_t)key);
        }
    }
}

static void on_value(struct tracking_run *t, uint32_t connection, uint32_t key, slice_t value)
{
    struct tracking_client *c = &t->clients[connection];
    uint64_t now_us = t->episode->sim->now_us;
    if (key < KEYS && reply_begins(value, "+OK")) {
        t->written_us[key] = now_us;
    } else if (key < KEYS && reply_begins(value, "_")) {
        expect(t->episode, !c->was_named[key], "GW-overtaken: connection %u got key %u after its invalidation",
               connection, key);
        c->cached_us[key] = c->cached_us[key] != 0 ? c->cached_us[key] : now_us;
    }
}

/* Checks the copies that a client has when a reply arrives. */
static void check_order(struct tracking_run *t, uint32_t connection, const struct awaited_reply *reply)
{
    for (uint32_t key = 0; key < KEYS; key++) {
        uint64_t cached_us = t->clients[connection].cached_us[key], written_us = t->written_us[key];
        bool is_covered = cached_us != 0 && !t->clients[connection].is_undeclared[key];
        if (is_covered && written_us != 0 && written_us <= reply->sent_us) {
            expect(t->episode, !reply->is_ordering, "GW-ordered: connection %u still has key %u", connection, key);
            expect(t->episode, !is_written_at_gateway(t, key) || cached_us > t->sent_us[key],
                   "GW-pooled: connection %u still has key %u", connection, key);
        }
    }
}

static void receive(struct tracking_run *t, uint32_t connection)
{
    struct tracking_client *c = &t->clients[connection];
    slice_t reply = episode_receive(t->episode, connection);
    if (reply_begins(reply, ">")) {
        on_invalidation(t, c, reply_element(reply, 1));
        return;
    }
    const struct awaited_reply *awaited = &c->awaited[c->received++ % PIPELINE_MAX];
    uint32_t key = awaited->key;
    check_order(t, connection, awaited);
    t->ordered_us = awaited->is_ordering && connection < READERS ? t->episode->sim->now_us : t->ordered_us;
    expect(t->episode, !reply_begins(reply, "-"), "GW-unnoticed: a command has failed");
    on_value(t, connection, key, reply);
    for (uint32_t i = 0; i < reply_count(reply); i++) {
        on_value(t, connection, key + i, reply_element(reply, i));
    }
}

static void sleep_and_check(struct tracking_run *t, uint32_t us)
{
    struct episode *e = t->episode;
    episode_sleep(e, us);
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        while (episode_active(e) && episode_has_reply(e, i)) {
            receive(t, i);
        }
        expect(e, e->connections[i].client->conn >= 0, "GW-unnoticed: connection %u is closed", i);
        for (uint32_t key = 0; key < KEYS; key++) {
            uint64_t cached_us = t->clients[i].cached_us[key], written_us = t->written_us[key];
            if (cached_us != 0 && written_us != 0) {
                expect(e, e->sim->now_us <= (cached_us > written_us ? cached_us : written_us) + STALE_US,
                       "GW-missed: connection %u still has the old value of key %u", i, key);
            }
        }
    }
}

/* --- The clients */

/* Returns false if the client's pipeline has no room for so many commands. */
static bool has_room(const struct tracking_client *c, uint32_t count)
{
    return c->sent - c->received + count <= PIPELINE_MAX;
}

static void await_reply(struct tracking_run *t, uint32_t connection, uint32_t key, bool is_ordering)
{
    struct tracking_client *c = &t->clients[connection];
    c->awaited[c->sent++ % PIPELINE_MAX] = (struct awaited_reply){key, is_ordering, t->episode->sim->now_us};
    c->ordering_end = is_ordering ? c->sent : c->ordering_end;
}

static void read_key(struct tracking_run *t, uint32_t connection, uint32_t key)
{
    enum { GET, MGET, SCRIPT, UNDECLARED, AFTER_WRITE, TRANSACTION };
    struct episode *e = t->episode;
    const char *name = e->name;
    uint32_t form = connection == OPTIN ? TRANSACTION : episode_draw(e, TRANSACTION);
    uint32_t commands = form == TRANSACTION ? 4 : form == AFTER_WRITE ? 2 : 1;
    if (!has_room(&t->clients[connection], commands)) {
        return;
    }
    for (uint32_t i = 1; i < commands; i++) {
        await_reply(t, connection, NO_KEY, form == AFTER_WRITE);
    }
    await_reply(t, connection, key, form == SCRIPT || form == UNDECLARED || form == TRANSACTION);
    if (form == UNDECLARED && connection == BCAST && key < KEYS) {
        t->clients[connection].is_undeclared[key] = true;
    }
    if (form == GET) {
        episode_send(e, connection, "GET %s:%u", name, key);
    } else if (form == MGET) {
        episode_send(e, connection, "MGET %s:%u %s:%u %s:%u", name, key, name, key + 1, name, key + 2);
    } else if (form == SCRIPT) {
        episode_send(e, connection, "EVAL_RO return(redis.call('GET',KEYS[1])) 1 %s:%u", name, key);
    } else if (form == UNDECLARED) {
        episode_send(e, connection, "EVAL return(redis.call('GET',ARGV[1])) 1 {%s:%u} %s:%u", name, key, name, key);
    } else if (form == AFTER_WRITE) {
        episode_send(e, connection, "INCR {%s:%u}\nGET %s:%u", name, key, name, key);
    } else {
        episode_send(e, connection, "CLIENT CACHING YES\nMULTI\nGET %s:%u\nEXEC", name, key);
    }
}

static void write_key(struct tracking_run *t, uint32_t key)
{
    static const uint32_t WRITERS[] = {CONTROL, CONTROL, WRITER, PLAIN};
    struct episode *e = t->episode;
    uint32_t connection = WRITERS[episode_draw(e, sizeof WRITERS / sizeof *WRITERS)];
    if (has_room(&t->clients[connection], 1)) {
        await_reply(t, connection, key, true);
        t->writer[key] = connection + 1;
        t->sent_us[key] = e->sim->now_us;
        episode_send(e, connection, "SET %s:%u new", e->name, key);
    }
}

/* Sends a command that reads no key, after which the client may rely on its copies. */
static void send_probe(struct tracking_run *t, uint32_t connection)
{
    struct episode *e = t->episode;
    uint32_t form = episode_draw(e, 3);
    if (!has_room(&t->clients[connection], 2)) {
        return;
    }
    await_reply(t, connection, NO_KEY, form != 0);
    if (form == 0) {
        episode_send(e, connection, "PING");
    } else if (form == 1) {
        episode_send(e, connection, "LOCK.ACQUIRE %s:lock%u SHARED", e->name, connection);
    } else {
        await_reply(t, connection, NO_KEY, false);
        episode_send(e, connection, "WATCH watched%s\nUNWATCH", e->name);
    }
}

static void begin_fault(struct tracking_run *t, enum fault fault, uint32_t gateway, uint32_t victim)
{
    struct sim *s = t->episode->sim;
    TRACE(s, "tracking: fault %d begins for n%u and gateway n%u", fault, victim + 1, gateway + 1);
    t->had_fault = fault != NO_FAULT;
    if (fault == KILL) {
        sim_node_die(s, &s->nodes[victim], DEATH_PROCESS);
    } else if (fault == FREEZE || fault == SHORT_FREEZE) {
        sim_node_pause(s, &s->nodes[victim], fault == FREEZE ? FAULT_US : 100 * MS);
    }
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        if (fault == CUT_ALL_LINKS || (fault == CUT_ONE_LINK && i == victim)) {
            uint32_t directions = 1 + episode_draw(t->episode, 3);
            s->cut_until[gateway][i] = directions & 1 ? s->now_us + FAULT_US : 0;
            s->cut_until[i][gateway] = directions & 2 ? s->now_us + FAULT_US : 0;
            s->cut_clogs[gateway][i] = s->cut_clogs[i][gateway] = episode_draw(t->episode, 2);
        }
    }
}

void scenario_gateway_tracking(struct episode *e)
{
    struct sim *s = e->sim;
    struct tracking_run t = {.episode = e};
    uint32_t gateway = sim_process(s, s->n_nodes + episode_draw(e, s->n_gateways));
    uint32_t victim = episode_draw(e, s->n_nodes), fault_at = KEYS / 2 + episode_draw(e, KEYS / 2);
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        episode_connect(e, i, i == CONTROL ? (victim + 1) % s->n_nodes : gateway);
    }
    expect_reply(e, episode_call(e, PLAIN, "CLIENT TRACKING ON"), "+OK");
    expect_reply(e, episode_call(e, OPTIN, "CLIENT TRACKING ON OPTIN"), "+OK");
    expect_reply(e, episode_call(e, NOLOOP, "CLIENT TRACKING ON NOLOOP"), "+OK");
    /* BCAST turns the gateway's filter off, so half of the episodes do without it. */
    expect_reply(e,
                 episode_draw(e, 2) ? episode_call(e, BCAST, "CLIENT TRACKING ON BCAST PREFIX %s:", e->name)
                                    : episode_call(e, BCAST, "CLIENT TRACKING ON OPTOUT"),
                 "+OK");
    for (uint32_t key = 0; key < KEYS; key++) {
        if (key == fault_at) {
            begin_fault(&t, episode_draw(e, FAULTS), gateway, victim);
        }
        for (uint32_t reads = episode_draw(e, 6); reads > 0; reads--) {
            read_key(&t, episode_draw(e, READERS), key + episode_draw(e, 2) * episode_draw(e, 10));
        }
        write_key(&t, key);
        sleep_and_check(&t, episode_draw(e, MS << episode_draw(e, 8)));
        send_probe(&t, episode_draw(e, READERS));
    }
    for (uint32_t us = 0; us < (t.had_fault ? FAULT_US : 0) + STALE_US + SECOND; us += 100 * MS) {
        sleep_and_check(&t, 100 * MS);
    }
}
