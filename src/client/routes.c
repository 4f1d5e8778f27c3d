/* Implements routes.h. A survey runs on a thread of its own, so that no request waits for a node that is down. */
#include "client/client.h"

#include "client/system.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { SURVEY_MS = 2000, RARE_SURVEY_MS = 60000, AVOID_MS = 5000, SLOTS = 16384 };

static bool has_prefix(slice_t name, const char *prefix)
{
    return name.len > strlen(prefix) && slice_ieq(slice_of(name.ptr, strlen(prefix)), prefix);
}

void route_of_command(const slice_t *argv, uint32_t argc, struct route *route)
{
    if (argc < 2) {
        return;
    }
    slice_t name = argv[0];
    route->slot = hash_slot(argv[1]);
    if (has_prefix(name, "LOCK.")) {
        route->kind = hash_tag(argv[1]).ptr != NULL ? ROUTE_LOCKS : ROUTE_UNTAGGED_LOCKS;
    } else if (has_prefix(name, "QUEUE.")) {
        route->kind = ROUTE_TOPICS;
    } else {
        bool has_key = slice_ieq(name, "GET") || slice_ieq(name, "SET") || slice_ieq(name, "DEL") ||
                       slice_ieq(name, "DELEX") || slice_ieq(name, "WATCH") || slice_ieq(name, "CACHE.LEASE");
        route->kind = has_key ? ROUTE_KEYS : ROUTE_NONE;
    }
}

uint32_t routes_group(const struct routes *r, struct route route)
{
    const struct group_list *list = &r->lists[route.kind];
    return list->count > 0 ? list->groups[route.slot * list->count / SLOTS] : 0;
}

static void forget_claims(struct routes *r, uint32_t address)
{
    for (uint32_t group = 0; group < ROUTE_GROUPS_MAX; group++) {
        r->leaders[group] = r->leaders[group] == address + 1 ? 0 : r->leaders[group];
    }
}

void routes_avoid(struct routes *r, uint32_t address)
{
    forget_claims(r, address);
    r->avoided_until_ms[address] = now_ms() + AVOID_MS;
}

/* --- Surveys */

/* Returns false, with an empty list, unless the reply has such a field with valid groups. */
static bool read_groups(slice_t reply, const char *field, struct group_list *list)
{
    slice_t value = SLICE_NONE;
    struct resp_value array, group;
    bool ok = resp_map_value(reply, field, &value);
    struct reader in = reader_of(value);
    ok = ok && resp_next(&in, &array) && array.type == RT_ARRAY && array.count <= ROUTE_GROUPS_MAX;
    for (uint32_t i = 0; ok && i < array.count; i++) {
        ok = resp_next(&in, &group) && group.type == RT_INT && (uint64_t)group.num < ROUTE_GROUPS_MAX;
        list->groups[i] = ok ? (uint16_t)group.num : 0;
    }
    list->count = ok ? array.count : 0;
    return ok;
}

static void keep_reply(void *out, uint32_t i, slice_t reply)
{
    (void)i;
    buf_append_slice(out, resp_worth_retrying(reply) ? SLICE_NONE : reply);
}

/* Asks a node for its routes. `reply` stays empty if the node cannot answer now. */
static void ask(struct synaxis *client, uint32_t address, struct buf *reply)
{
    struct resp_client **probe = &client->routes.probes[address];
    slice_t refusal, command = SLICE_LIT("*3\r\n$5\r\nHELLO\r\n$1\r\n3\r\n$6\r\nROUTES\r\n");
    if (*probe == NULL && (*probe = malloc(sizeof **probe)) != NULL) {
        resp_client_init(*probe, &client->endpoints[address], 1, client->login);
        (*probe)->login.on_tls_refusal = NULL;
        (*probe)->stop = &client->routes.stopping;
    }
    if (*probe != NULL && !resp_client_is_stopped(*probe)) {
        resp_pipeline(*probe, now_ms() + ROUTE_PROBE_MS, command, 1, keep_reply, reply, &refusal);
    }
}

static void close_probes(struct routes *r)
{
    for (uint32_t i = 0; i < ENDPOINTS_MAX; i++) {
        if (r->probes[i] != NULL) {
            resp_client_fini(r->probes[i]);
            free(r->probes[i]);
            r->probes[i] = NULL;
        }
    }
}

/* Takes the lists from the reply of the client's own node, which also decides whether the client follows leaders. */
static void note_layout(struct synaxis *client, slice_t reply)
{
    static const char *const FIELDS[ROUTE_KINDS] = {NULL, "keys", "topics", "locks", "untagged_locks"};
    struct routes *r = &client->routes;
    struct group_list leads;
    slice_t cluster;
    for (int kind = ROUTE_KEYS; kind < ROUTE_KINDS; kind++) {
        read_groups(reply, FIELDS[kind], &r->lists[kind]);
    }
    buf_clear(&r->cluster);
    if (client->n_endpoints > 1 && read_groups(reply, "leads", &leads) && resp_map_value(reply, "cluster", &cluster)) {
        buf_append_slice(&r->cluster, cluster);
    }
}

/* Replaces the claims of a node, and returns true if it leads any group. A claim of the client's own address
 * stands, because two addresses may lead to one node. */
static bool note_claims(struct routes *r, uint32_t address, uint32_t own, slice_t reply)
{
    struct group_list leads;
    slice_t cluster;
    forget_claims(r, address);
    if (now_ms() < r->avoided_until_ms[address] || !resp_map_value(reply, "cluster", &cluster) ||
        !slice_eq(cluster, buf_slice(&r->cluster)) || !read_groups(reply, "leads", &leads)) {
        return false;
    }
    for (uint32_t i = 0; i < leads.count; i++) {
        uint8_t *leader = &r->leaders[leads.groups[i]];
        *leader = *leader == own + 1 ? *leader : (uint8_t)(address + 1);
    }
    return leads.count > 0;
}

static void *survey(void *arg)
{
    struct synaxis *client = arg;
    struct routes *r = &client->routes;
    bool own_answered = false;
    pthread_mutex_lock(&client->mutex);
    for (uint32_t i = 0, own = client->preferred; i < client->n_endpoints; i++) {
        uint32_t address = (own + i) % client->n_endpoints;
        struct buf reply = {0};
        pthread_mutex_unlock(&client->mutex);
        if (i == 0 || r->cluster.len > 0) {
            ask(client, address, &reply);
        }
        pthread_mutex_lock(&client->mutex);
        if (i == 0 && reply.len > 0) {
            own_answered = true;
            note_layout(client, buf_slice(&reply));
        }
        /* While all requests go to leaders, none of them would notice that the client's own node has failed. */
        if (note_claims(r, address, own, buf_slice(&reply)) && !own_answered && client->preferred == own) {
            client->preferred = address;
        }
        buf_fini(&reply);
    }
    if (r->cluster.len == 0) {
        close_probes(r);
    }
    r->survey_at_ms = now_ms() + (own_answered && r->cluster.len == 0 ? RARE_SURVEY_MS : SURVEY_MS);
    pthread_mutex_unlock(&client->mutex);
    return NULL;
}

bool routes_find_leader(struct synaxis *client, struct route route, uint32_t *address)
{
    struct routes *r = &client->routes;
    /* With one address, only the marks of writes depend on the groups. */
    bool needs_survey = client->n_endpoints > 1 ? route.kind != ROUTE_NONE : route.kind == ROUTE_KEYS;
    if (needs_survey && now_ms() >= r->survey_at_ms) {
        if (r->has_thread) {
            pthread_join(r->thread, NULL);
        }
        r->has_thread = thread_start_without_signals(&r->thread, survey, client);
        r->survey_at_ms = r->has_thread ? UINT64_MAX : now_ms() + SURVEY_MS;
    }
    uint32_t leader = r->lists[route.kind].count > 0 ? r->leaders[routes_group(r, route)] : 0;
    *address = leader > 0 ? leader - 1 : *address;
    return leader > 0;
}

void routes_fini(struct routes *r)
{
    __atomic_store_n(&r->stopping, 1, __ATOMIC_RELAXED);
    if (r->has_thread) {
        pthread_join(r->thread, NULL);
    }
    close_probes(r);
    buf_fini(&r->cluster);
}
