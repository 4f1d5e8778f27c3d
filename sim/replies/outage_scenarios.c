/* The scenarios for the timers that run while a gateway is cut off or dead (scenarios.h). Only the gateway has the long
 * REQUEST_TIMEOUT, so the members cannot go by their own. */
#include "replies/scenarios.h"

#include "scenarios/gateways_scenario.h"

#include "nodes/node_state.h"

enum {
    TIMEOUT_MS = 40000,
    /* A gateway's lease on the access rules has expired by this time. */
    LAPSE_US = 7 * SECOND,
    /* Dialling and elections end within this time. */
    RECOVERY_US = 4 * SECOND,
};

struct outage {
    struct episode *episode;
    uint32_t gateway, member;
    bool has_users;
    bool lost_backlog; /* A member has restarted, and may have resumed from a snapshot that it took meanwhile. */
    uint64_t lock_id;
    char receipt[100];
};

static struct outage connect_clients(struct episode *e)
{
    const struct sim *s = e->sim;
    struct outage o = {.episode = e, .gateway = sim_process(s, s->n_nodes + episode_draw(e, s->n_gateways))};
    o.member = episode_draw(e, s->n_nodes);
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        episode_connect(e, i, i == CONTROL ? o.member : o.gateway);
    }
    return o;
}

/* Cuts the gateway off. Each link returns at a time of its own, within a second after `us`. */
static void cut_off(const struct outage *o, uint32_t us, bool resets)
{
    struct sim *s = o->episode->sim;
    TRACE(s, "gateway n%u is cut off for %u ms", o->gateway + 1, us / MS);
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        s->cut_until[o->gateway][i] = s->cut_until[i][o->gateway] = s->now_us + us + episode_draw(o->episode, SECOND);
        if (resets) {
            net_cut_link(s, o->gateway, i, false);
        }
    }
}

static uint64_t expect_grant(struct episode *e, slice_t reply)
{
    uint64_t id = reply_number(reply_field(reply, "lock_id"));
    expect(e, id != UINT64_MAX, "GW-waiters: expected the lock");
    return id;
}

static uint64_t take_lock(struct episode *e, const char *suffix)
{
    return expect_grant(e, episode_call(e, CONTROL, "LOCK.ACQUIRE %s%s EXCLUSIVE TTL %u", e->name, suffix, HOUR_MS));
}

/* --- Probes. Each is one client of the gateway, on the connection `c`, and is called once in every phase. */

enum phase { LONG_BEFORE, JUST_BEFORE, DURING, AFTER };

static void probe_delivered_pop(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == JUST_BEFORE) {
        expect_integer(e, episode_call(e, c, "RPUSH %s:jobs job", e->name), 1);
        expect_reply(e, episode_call(e, c, "BLPOP %s:jobs 0", e->name), "*2");
    } else if (phase == AFTER) {
        expect(e, reply_number(episode_call(e, c, "LLEN %s:jobs", e->name)) == 0, "GW-once: a pop went back");
    }
}

static void probe_expiring_waits(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == JUST_BEFORE) {
        episode_send(e, c, episode_draw(e, 2) ? "BLPOP %s:empty 1" : "XREAD BLOCK 1000 STREAMS %s:empty $", e->name);
    } else if (phase == AFTER) {
        expect_reply(e, episode_receive(e, c), "_");
    }
}

static void probe_subscriber(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == LONG_BEFORE) {
        expect_reply(e, episode_call(e, c, "SUBSCRIBE %s", e->name), ">3");
    } else if (phase == DURING) {
        expect_reply(e, episode_call(e, CONTROL, "PUBLISH %s 7", e->name), ":");
    } else if (phase == AFTER && (!o->lost_backlog || e->connections[c].client->conn >= 0)) {
        expect(e, reply_number(reply_element(episode_receive(e, c), 2)) == 7, "GW-once: expected the message");
    }
}

static void probe_deleted_user(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (!o->has_users) {
        return;
    }
    if (phase == LONG_BEFORE) {
        expect_reply(e, episode_call(e, CONTROL, "ACL SETUSER leaver on nopass ~* &* +@all"), "+OK");
        episode_sleep(e, SECOND); /* A login as an unknown user would need a worker thread. */
        expect_reply(e, episode_call(e, c, "AUTH leaver anything"), "+OK");
        expect_reply(e, episode_call(e, c, "SUBSCRIBE %s:private", e->name), ">3");
        episode_send(e, c, "XREAD BLOCK 0 STREAMS %s:private 0", e->name);
    } else if (phase == DURING) {
        expect_integer(e, episode_call(e, CONTROL, "ACL DELUSER leaver"), 1);
        expect_reply(e, episode_call(e, CONTROL, "PUBLISH %s:private 7", e->name), ":");
        expect_reply(e, episode_call(e, CONTROL, "XADD %s:private * f v", e->name), "$");
    } else if (phase == AFTER) {
        const struct sim_client *client = e->connections[c].client;
        expect(e, client->conn < 0 && (client->in.len == 0 || client->in.ptr[0] == '-'),
               "GW-rules: a deleted user was served");
    }
}

static void probe_connection_lock(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == LONG_BEFORE) {
        o->lock_id = expect_grant(e, episode_call(e, c, "LOCK.ACQUIRE %s EXCLUSIVE CONNECTION", e->name));
    } else if (phase == AFTER) {
        expect_integer(e, episode_call(e, c, "LOCK.RELEASE %s %" PRIu64, e->name, o->lock_id), 1);
    }
}

static void probe_observer(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == JUST_BEFORE) {
        episode_send(e, c, "LOCK.OBSERVE %s:observed CHANGED 0 WAIT %u", e->name, HOUR_MS);
    } else if (phase == DURING) {
        take_lock(e, ":observed");
    } else if (phase == AFTER) {
        expect_reply(e, episode_receive(e, c), "%");
    }
}

static void probe_working_consumer(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    const char *topic = e->name;
    if (phase == LONG_BEFORE) {
        expect_reply(e, episode_call(e, c, "QUEUE.CREATE %s PARTITIONS 1 VISIBILITY %u", topic, HOUR_MS), "+OK");
        expect_reply(e, episode_call(e, c, "QUEUE.PUBLISH %s job", topic), "$");
        slice_t messages = episode_call(e, c, "QUEUE.CONSUME %s GROUP g CONSUMER first BLOCK 2000", topic);
        reply_copy(reply_field(reply_element(messages, 0), "receipt"), o->receipt, sizeof o->receipt);
    } else if (phase == AFTER) {
        slice_t again = episode_call(e, c, "QUEUE.CONSUME %s GROUP g CONSUMER first", topic);
        expect(e, reply_count(again) == 0, "GW-once: a message in flight was delivered again");
        expect_integer(e, episode_call(e, c, "QUEUE.ACK %s GROUP g %s", topic, o->receipt), 1);
    }
}

static void probe_old_claim(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == LONG_BEFORE) {
        expect_reply(e, episode_call(e, c, "XGROUP CREATE %s:stream g 0 MKSTREAM", e->name), "+OK");
        episode_send(e, c, "XREADGROUP GROUP g c BLOCK 0 STREAMS %s:stream >", e->name);
    } else if (phase == AFTER) {
        expect_reply(e, episode_call(e, CONTROL, "XADD %s:stream * f v", e->name), "$");
        expect_reply(e, episode_receive(e, c), "%1");
    }
}

static void probe_members(struct outage *o, uint32_t c, enum phase phase)
{
    struct episode *e = o->episode;
    if (phase == DURING) {
        expect_reply(e, episode_call(e, c, "SENTINEL CKQUORUM mymaster"), "+OK");
        episode_send(e, c, "PUBSUB NUMSUB nobody");
    } else if (phase == AFTER) {
        expect_reply(e, episode_receive(e, c), "*2");
    }
}

static void run_probes(struct outage *o, uint32_t first, enum phase phase)
{
    static void (*const PROBES[])(struct outage *, uint32_t, enum phase) = {
        probe_delivered_pop, probe_expiring_waits,   probe_subscriber, probe_deleted_user, probe_connection_lock,
        probe_observer,      probe_working_consumer, probe_old_claim,  probe_members};
    for (uint32_t c = 0; c < CONTROL; c++) {
        PROBES[(first + c) % (sizeof PROBES / sizeof PROBES[0])](o, c, phase);
    }
}

/* --- Scenarios */

/* Returns a number that grows with every snapshot of a member. */
static uint64_t sum_of_snapshots(const struct sim *s)
{
    uint64_t sum = 0;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        for (uint32_t g = 0; n->up && g < s->n_groups; g++) {
            sum += n->node->groups[g].snapshot_index;
        }
    }
    return sum;
}

void scenario_gateway_timers(struct episode *e)
{
    struct sim *s = e->sim;
    struct outage o = connect_clients(e);
    uint32_t first = episode_draw(e, UINT16_MAX), restarts = episode_draw(e, 2) * (1 + episode_draw(e, s->n_nodes));
    uint32_t rest_us = TIMEOUT_MS * MS - LAPSE_US - RECOVERY_US - episode_draw(e, 2) * episode_draw(e, 20 * SECOND);
    expect_reply(e, episode_call(e, 0, "CONFIG SET request-timeout %u", TIMEOUT_MS), "+OK");
    o.has_users = s->nodes[o.gateway].opt.gateway.secret[0] != '\0';
    if (o.has_users) {
        expect_reply(e, episode_call(e, CONTROL, "ACL SETUSER somebody"), "+OK");
    }
    run_probes(&o, first, LONG_BEFORE);
    episode_sleep(e, episode_draw(e, 30 * SECOND));
    uint64_t snapshots = sum_of_snapshots(s);
    episode_sleep(e, SECOND);
    run_probes(&o, first, JUST_BEFORE);
    cut_off(&o, LAPSE_US + rest_us, episode_draw(e, 2));
    episode_sleep(e, LAPSE_US);
    run_probes(&o, first, DURING);
    for (struct sim_node *n = s->nodes; n < s->nodes + restarts && episode_active(e); n++) {
        n->starting = true; /* This keeps it down until the following event. */
        sim_node_die(s, n, DEATH_PROCESS);
        sim_at(s, s->now_us + SECOND, SIM_START, n->index, 0, 0, NULL);
    }
    episode_sleep(e, rest_us + RECOVERY_US);
    o.lost_backlog = restarts > 0 && sum_of_snapshots(s) != snapshots;
    episode_connect(e, CONTROL, o.member);
    run_probes(&o, first, AFTER);
}

/* Returns whether the network has yet to tell some member that its link with this gateway has closed. */
static bool has_open_link(const struct sim *s, uint32_t gateway)
{
    for (const struct sim_link *l = s->links; l < s->links + s->n_links; l++) {
        if ((l->node[0] == gateway && l->up[1]) || (l->node[1] == gateway && l->up[0])) {
            return true;
        }
    }
    return false;
}

void scenario_gateway_waiters(struct episode *e)
{
    enum { LOCKER, POPPER, READER, IMPATIENT, WORKER, WAIT_MS = 8000 };
    struct sim *s = e->sim;
    struct outage o = connect_clients(e);
    const char *name = e->name;
    bool dies = episode_draw(e, 2);
    uint64_t lock_id = take_lock(e, "");
    take_lock(e, ":held");
    expect_reply(e, episode_call(e, CONTROL, "XGROUP CREATE %s:stream g 0 MKSTREAM", name), "+OK");
    episode_send(e, LOCKER, "LOCK.ACQUIRE %s EXCLUSIVE TTL %u WAIT %u", name, HOUR_MS, HOUR_MS);
    episode_send(e, POPPER, "BLPOP %s:list 0", name);
    episode_send(e, READER, "XREADGROUP GROUP g c BLOCK 0 STREAMS %s:stream >", name);
    episode_send(e, IMPATIENT, "LOCK.ACQUIRE %s:held EXCLUSIVE WAIT %u", name, WAIT_MS);
    episode_sleep(e, WAIT_MS * MS - episode_draw(e, SECOND));
    probe_delivered_pop(&o, WORKER, JUST_BEFORE);
    if (dies) {
        sim_node_die(s, &s->nodes[o.gateway], DEATH_PROCESS);
    } else {
        cut_off(&o, 2 * SECOND, true);
        while (episode_active(e) && has_open_link(s, o.gateway)) {
            episode_sleep(e, MS);
        }
    }
    episode_sleep(e, SECOND);

    expect_integer(e, episode_call(e, CONTROL, "LOCK.RELEASE %s %" PRIu64, name, lock_id), 1);
    lock_id = take_lock(e, "");
    expect_integer(e, episode_call(e, CONTROL, "RPUSH %s:list job", name), 1);
    expect_integer(e, episode_call(e, CONTROL, "LLEN %s:list", name), 1);
    expect_reply(e, episode_call(e, CONTROL, "XADD %s:stream * f v", name), "$");
    expect_integer(e, reply_element(episode_call(e, CONTROL, "XPENDING %s:stream g", name), 0), 0);
    if (dies) {
        episode_sleep(e, 6 * SECOND + (uint64_t)s->nodes[o.gateway].opt.request_timeout_ms * MS);
        expect(e, reply_number(episode_call(e, CONTROL, "LLEN %s:jobs", name)) == 1, "BP-lost: a pop is not back");
        return;
    }
    expect_reply(e, episode_receive(e, POPPER), "*2");
    expect_reply(e, episode_receive(e, READER), "%1");
    expect_reply(e, episode_receive(e, IMPATIENT), "-TIMEOUT");
    expect_integer(e, episode_call(e, CONTROL, "LOCK.RELEASE %s %" PRIu64, name, lock_id), 1);
    expect_grant(e, episode_receive(e, LOCKER));
}
