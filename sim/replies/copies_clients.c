/* Implements copies_clients.h.
 *
 * GC-stale: no readable copy, on any node, is older than a version that was acknowledged or read. None has expired at
 *   its leader.
 * GC-read: a read returns such a version or a later one. It sees the earlier writes and reads of its connection, none
 *   of its later writes, and no expiry that is not due.
 * GC-moment: the values of an MGET existed at one moment. */
#include "replies/copies_clients.h"

#include "scenarios/gateways_scenario.h"

#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/cache_node/coherence/cacher.h"
#include "utils/array.h"
#include "utils/compare.h"
#include "utils/database.h"

#include <stdio.h>
#include <stdlib.h>

enum { NO_VERSION = UINT32_MAX, VALUE_STEP = 1000, PIPELINE_MAX = 4, COMMANDS_MAX = 4, THINK_US = 16 * MS };
enum { TTL_MS_MIN = 1200, TTL_MS_SPAN = 1500, TTL_SLACK_US = 300 * MS, REPLY_US = 20 * SECOND };

/* --- The model */

static struct key_version *add_version(struct copies_clients *c, uint32_t key, uint64_t value)
{
    struct copied_key *k = &c->keys[key];
    struct key_version *v = array_push(k->versions, k->n_versions, k->cap_versions);
    *v = (struct key_version){.value = value};
    for (uint32_t i = 0; i < COPIED_KEYS; i++) {
        v->not_before[i] = c->keys[i].floor;
    }
    return v;
}

void copies_open(struct copies_clients *c, struct episode *e, uint32_t database)
{
    uint8_t prefix[DATABASE_PREFIX_MAX + 1] = {0};
    database_prefix(database, prefix);
    *c = (struct copies_clients){.episode = e, .database = database};
    for (uint32_t key = 0; key < COPIED_KEYS; key++) {
        struct copied_key *k = &c->keys[key];
        snprintf(k->name, sizeof k->name, "{%u}%u:%u", key / TAGGED_KEYS, (uint32_t)e->sim->r->episodes, key);
        snprintf(k->stored_name, sizeof k->stored_name, "%s%s", (const char *)prefix, k->name);
        add_version(c, key, 0);
    }
}

void copies_close(struct copies_clients *c)
{
    for (uint32_t key = 0; key < COPIED_KEYS; key++) {
        free(c->keys[key].versions);
    }
}

/* Returns the first version in a range that has this value. Several may be absent, and the first implies the least. */
static uint32_t find_version(const struct copies_clients *c, uint32_t key, uint64_t value, uint32_t from, uint32_t to)
{
    const struct copied_key *k = &c->keys[key];
    for (uint32_t i = from; i <= to && i < k->n_versions; i++) {
        if (k->versions[i].value == value && k->versions[i].earliest_us <= c->episode->sim->now_us) {
            return i;
        }
    }
    return NO_VERSION;
}

static void raise_floor(struct copied_key *k, uint32_t version)
{
    k->floor = (uint32_t)max_u64(k->floor, version);
}

static bool look_at_copy(const struct copies_clients *c, const struct sim_node *holder, uint32_t key, uint64_t *value)
{
    if (!sim_node_listens(holder)) {
        return false;
    }
    struct cacher_view view;
    uint64_t now_ms = sim_node_mono_ms(c->episode->sim, holder);
    node_cache_line(holder->node, slice_str(c->keys[key].stored_name), now_ms, &view);
    *value = 0;
    for (size_t i = 0; i < view.value.len; i++) {
        *value = *value * 10 + (uint64_t)(view.value.ptr[i] - '0');
    }
    return view.readable && (view.expire_ms == 0 || now_ms < view.expire_ms);
}

bool copies_is_lent(const struct copies_clients *c, const struct sim_node *gateway, uint32_t key)
{
    uint64_t value;
    return look_at_copy(c, gateway, key, &value);
}

/* The leader's reply could reveal the expiry at any moment, long before the key's removal invalidates the copy. */
static void check_expiry(struct copies_clients *c, const struct sim_node *holder, uint32_t key)
{
    const struct sim *s = c->episode->sim;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        expect(c->episode, !n->up || !node_cache_has_expired(n->node, slice_str(c->keys[key].stored_name)),
               "GC-stale: n%u has %s, which has expired at n%u", holder->index + 1, c->keys[key].name, n->index + 1);
    }
}

static void check_copies(struct copies_clients *c)
{
    const struct sim *s = c->episode->sim;
    for (uint32_t key = 0; key < COPIED_KEYS; key++) {
        struct copied_key *k = &c->keys[key];
        uint64_t due_us = k->floor + 1 < k->n_versions ? k->versions[k->floor + 1].due_us : 0;
        k->floor += due_us != 0 && due_us <= s->now_us;
        for (uint32_t i = 0; i < sim_processes(s); i++) {
            const struct sim_node *holder = &s->nodes[sim_process(s, i)];
            uint64_t value;
            if (look_at_copy(c, holder, key, &value)) {
                if (value != 0 && value == k->versions[k->floor].value && k->versions[k->floor].ttl_us != 0 &&
                    k->floor + 2 == k->n_versions) {
                    check_expiry(c, holder, key);
                }
                expect(c->episode, find_version(c, key, value, k->floor, NO_VERSION) != NO_VERSION,
                       "GC-stale: n%u has %" PRIu64 " in %s, which has become %" PRIu64, holder->index + 1, value,
                       k->name, k->versions[k->floor].value);
            }
        }
    }
}

/* --- Replies */

static uint64_t value_in(const struct awaited *a, slice_t reply, uint32_t key)
{
    slice_t value = a->kind == AWAITED_FILL_LEASE ? reply_field(reply, "value")
                    : a->count > 1                ? reply_element(reply, key - a->first)
                                                  : reply;
    return value.len == 0 || reply_begins(value, "_") ? 0 : reply_number(value);
}

static void on_read(struct copies_clients *c, uint32_t connection, const struct awaited *a, slice_t reply)
{
    struct copies_client *client = &c->clients[connection];
    uint32_t end = a->first + a->count;
    for (uint32_t key = a->first; key < end; key++) {
        uint32_t oldest = (uint32_t)max_u64(a->oldest[key], client->read[key]);
        uint32_t version = find_version(c, key, value_in(a, reply, key), oldest, a->newest[key]);
        if (!expect(c->episode, version != NO_VERSION,
                    "GC-read: connection %u read %" PRIu64 " from %s, which had become %" PRIu64, connection,
                    value_in(a, reply, key), c->keys[key].name, c->keys[key].versions[oldest].value)) {
            return;
        }
        client->read[key] = version;
        raise_floor(&c->keys[key], version);
        for (uint32_t other = a->first; other < end; other++) {
            uint32_t from = c->keys[key].versions[version].not_before[other];
            expect(c->episode, find_version(c, other, value_in(a, reply, other), from, a->newest[other]) != NO_VERSION,
                   "GC-moment: connection %u read %s from before %s", connection, c->keys[other].name,
                   c->keys[key].name);
        }
    }
}

static void on_written(struct copies_clients *c, const struct awaited *a)
{
    for (uint32_t key = a->first; key < a->first + a->count; key++) {
        struct copied_key *k = &c->keys[key];
        struct key_version *v = &k->versions[a->oldest[key]];
        k->writes_in_flight--;
        raise_floor(k, a->oldest[key]);
        if (v->ttl_us != 0) {
            v[1].due_us = c->episode->sim->now_us + v->ttl_us + v->ttl_us / 8 + TTL_SLACK_US;
        }
    }
}

static void receive(struct copies_clients *c, uint32_t connection)
{
    struct episode *e = c->episode;
    struct copies_client *client = &c->clients[connection];
    const struct awaited *a = &client->awaited[client->received++ % AWAITED_MAX];
    slice_t reply = episode_receive(e, connection);
    uint64_t took_us = e->sim->now_us - a->sent_us;
    expect(e, !reply_begins(reply, "-"), "GW-unnoticed: a command has failed");
    if (a->kind == AWAITED_READ || a->kind == AWAITED_FILL_LEASE) {
        client->slowest_read_us = max_u64(client->slowest_read_us, took_us);
        on_read(c, connection, a, reply);
    } else {
        client->took_us = took_us;
        on_written(c, a);
    }
}

/* Runs the next event, unless it is later than `until_us`. */
static void step(struct copies_clients *c, uint64_t until_us)
{
    struct episode *e = c->episode;
    const struct sim *s = e->sim;
    episode_sleep(e, min_u64(s->heap.count > 0 ? s->heap.items[0].at_us : until_us, until_us) - s->now_us);
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        while (episode_active(e) && c->clients[i].received < c->clients[i].sent && episode_has_reply(e, i)) {
            receive(c, i);
        }
    }
    check_copies(c);
}

void copies_watch(struct copies_clients *c, uint64_t us)
{
    const struct sim *s = c->episode->sim;
    for (uint64_t until_us = s->now_us + us; episode_active(c->episode) && s->now_us < until_us;) {
        step(c, until_us);
    }
}

void copies_await(struct copies_clients *c, uint32_t connection)
{
    struct episode *e = c->episode;
    uint64_t until_us = e->sim->now_us + REPLY_US;
    while (c->clients[connection].received < c->clients[connection].sent &&
           expect(e, e->sim->now_us < until_us, "GW-served: connection %u got no reply", connection)) {
        step(c, until_us);
    }
}

/* --- Commands */

static struct awaited *await_reply(struct copies_clients *c, uint32_t connection, enum awaited_kind kind,
                                   uint32_t first, uint32_t count)
{
    struct copies_client *client = &c->clients[connection];
    struct awaited *a = &client->awaited[client->sent++ % AWAITED_MAX];
    *a = (struct awaited){.kind = kind, .first = first, .count = count, .sent_us = c->episode->sim->now_us};
    for (uint32_t key = first; key < first + count; key++) {
        a->oldest[key] = (uint32_t)max_u64(c->keys[key].floor, client->written[key]);
        a->newest[key] = NO_VERSION;
    }
    return a;
}

void copies_send(struct copies_clients *c, uint32_t connection, const char *command)
{
    await_reply(c, connection, AWAITED_OTHER, 0, 0);
    episode_send(c->episode, connection, "%s", command);
}

void copies_disconnect(struct copies_clients *c, uint32_t connection)
{
    client_close(c->episode->sim, c->episode->connections[connection].client);
    c->clients[connection] = (struct copies_client){0};
}

void copies_connect(struct copies_clients *c, uint32_t connection, uint32_t node)
{
    char select[16];
    snprintf(select, sizeof select, "SELECT %u", c->database);
    copies_disconnect(c, connection);
    client_connect(c->episode->sim, c->episode->connections[connection].client, node);
    copies_send(c, connection, "HELLO 3");
    copies_send(c, connection, select);
}

static void send_read(struct copies_clients *c, uint32_t connection, uint32_t key)
{
    struct episode *e = c->episode;
    uint32_t form = episode_draw(e, 8), first = key - key % TAGGED_KEYS;
    const struct copied_key *k = &c->keys[first];
    if (form == 0) {
        await_reply(c, connection, AWAITED_READ, first, TAGGED_KEYS);
        episode_send(e, connection, "MGET %s %s %s %s", k[0].name, k[1].name, k[2].name, k[3].name);
    } else if (form == 1) {
        await_reply(c, connection, AWAITED_READ, first + 1, TAGGED_KEYS - 1);
        episode_send(e, connection, "MGET %s %s %s", k[1].name, k[2].name, k[3].name);
    } else {
        await_reply(c, connection, form == 2 ? AWAITED_FILL_LEASE : AWAITED_READ, key, 1);
        episode_send(e, connection, "%s %s", form == 2 ? "CACHE.LEASE" : "GET", c->keys[key].name);
    }
}

static bool may_write(const struct copies_clients *c, uint32_t connection, uint32_t first, uint32_t count)
{
    bool may = true;
    for (uint32_t key = first; key < first + count; key++) {
        may &= c->keys[key].writes_in_flight == 0 || c->keys[key].writer == connection;
    }
    return may;
}

/* Records a command that gives some keys one value. It does so at one moment for those that share a hash tag. */
static void note_write(struct copies_clients *c, uint32_t connection, uint32_t first, uint32_t count, uint64_t value)
{
    struct copies_client *client = &c->clients[connection];
    struct awaited *write = await_reply(c, connection, AWAITED_WRITE, first, count);
    for (uint32_t key = first; key < first + count; key++) {
        struct copied_key *k = &c->keys[key];
        for (uint32_t i = client->received; i < client->sent; i++) {
            struct awaited *earlier = &client->awaited[i % AWAITED_MAX];
            earlier->newest[key] = (uint32_t)min_u64(earlier->newest[key], k->n_versions - 1);
        }
        write->oldest[key] = client->written[key] = k->n_versions;
        k->writer = connection;
        k->writes_in_flight++;
    }
    for (uint32_t key = first; key < first + count; key++) {
        memcpy(add_version(c, key, value)->not_before + first, write->oldest + first, count * sizeof *write->oldest);
    }
}

void copies_set(struct copies_clients *c, uint32_t connection, uint32_t key)
{
    note_write(c, connection, key, 1, c->last_value += VALUE_STEP);
    episode_send(c->episode, connection, "SET %s %" PRIu64, c->keys[key].name, c->last_value);
}

static void write_one(struct copies_clients *c, uint32_t connection, uint32_t key)
{
    enum { INCR, DEL, EXPIRING, UNDECLARED, SET, FORMS };
    struct episode *e = c->episode;
    struct copied_key *k = &c->keys[key];
    uint64_t last = k->versions[k->n_versions - 1].value, value = c->last_value += VALUE_STEP;
    uint32_t form = episode_draw(e, FORMS);
    if (form == INCR && last != 0) {
        note_write(c, connection, key, 1, last + 1);
        episode_send(e, connection, "INCR %s", k->name);
    } else if (form == DEL) {
        note_write(c, connection, key, 1, 0);
        episode_send(e, connection, "DEL %s", k->name);
    } else if (form == EXPIRING) {
        uint64_t ttl_us = (uint64_t)(TTL_MS_MIN + episode_draw(e, TTL_MS_SPAN)) * MS;
        note_write(c, connection, key, 1, value);
        k->versions[k->n_versions - 1].ttl_us = ttl_us;
        add_version(c, key, 0)->earliest_us = e->sim->now_us + ttl_us - ttl_us / 8 - TTL_SLACK_US;
        episode_send(e, connection, "SET %s %" PRIu64 " PX %" PRIu64, k->name, value, ttl_us / MS);
    } else if (form == UNDECLARED) {
        note_write(c, connection, key, 1, value);
        episode_send(e, connection, "EVAL return(redis.call('SET',ARGV[1],ARGV[2])) 1 {%u} %s %" PRIu64,
                     key / TAGGED_KEYS, k->name, value);
    } else {
        copies_set(c, connection, key);
    }
}

/* Writes a key and the next one, which has the same hash tag, in one step. */
static void write_pair(struct copies_clients *c, uint32_t connection, uint32_t key)
{
    struct episode *e = c->episode;
    const char *a = c->keys[key].name, *b = c->keys[key + 1].name;
    uint64_t value = c->last_value += VALUE_STEP;
    uint32_t form = episode_draw(e, 3);
    for (uint32_t i = 1; form == 0 && i < COMMANDS_MAX; i++) {
        await_reply(c, connection, AWAITED_OTHER, 0, 0);
    }
    note_write(c, connection, key, 2, value);
    if (form == 0) {
        episode_send(e, connection, "MULTI\nSET %s %" PRIu64 "\nSET %s %" PRIu64 "\nEXEC", a, value, b, value);
    } else if (form == 1) {
        episode_send(e, connection, "MSET %s %" PRIu64 " %s %" PRIu64, a, value, b, value);
    } else {
        episode_send(e, connection, "EVAL return(redis.call('MSET',KEYS[1],ARGV[1],KEYS[2],ARGV[1])) 2 %s %s %" PRIu64,
                     a, b, value);
    }
}

static void send_write(struct copies_clients *c, uint32_t connection, uint32_t key, enum copies_writes writes)
{
    struct episode *e = c->episode;
    uint32_t form = writes == WRITES_ALL ? episode_draw(e, 40) : UINT32_MAX;
    key = form < 16 ? key : key - key % TAGGED_KEYS;
    if (form == 0 && may_write(c, connection, 0, COPIED_KEYS)) {
        note_write(c, connection, 0, COPIED_KEYS, 0);
        episode_send(e, connection, "FLUSHDB");
    } else if (form < 6 && (key + 1) % TAGGED_KEYS != 0 && may_write(c, connection, key, 2)) {
        write_pair(c, connection, key);
    } else if (may_write(c, connection, key, 1)) {
        write_one(c, connection, key);
    }
}

static bool has_room(const struct copies_clients *c, uint32_t connection)
{
    const struct copies_client *client = &c->clients[connection];
    return c->episode->connections[connection].client->conn >= 0 &&
           client->sent - client->received + 2 * COMMANDS_MAX <= AWAITED_MAX;
}

void copies_run(struct copies_clients *c, uint64_t us, enum copies_writes writes)
{
    struct episode *e = c->episode;
    for (uint64_t until_us = e->sim->now_us + us; episode_active(e) && e->sim->now_us < until_us;) {
        uint32_t connection = episode_draw(e, EPISODE_CONNECTIONS), key = episode_draw(e, COPIED_KEYS);
        for (uint32_t left = 1 + episode_draw(e, PIPELINE_MAX); left > 0 && has_room(c, connection); left--) {
            key = episode_draw(e, 2) ? key : episode_draw(e, COPIED_KEYS);
            if (writes != WRITES_NONE && episode_draw(e, connection == CONTROL ? 2 : 16) == 0) {
                send_write(c, connection, key, writes);
            } else if (connection != CONTROL) {
                send_read(c, connection, key);
            }
        }
        copies_watch(c, min_u64(until_us - e->sim->now_us, episode_draw(e, THINK_US >> episode_draw(e, 2))));
    }
}
