/* Replicates the eviction policies, maxmemory and the quotas (docs/internals/eviction.md, "Policies").
 *
 * The first group of the cache decides every change. Each other group stores a copy, so that its replicas can check an
 * eviction against their own state. CONFIG SET updates the copies before it replies, and leaders repair those that it
 * missed. Nodes that host no such group learn the table from announcements. */
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/doors/door.h"
#include "nodes/doors/gather.h"
#include "nodes/keyspace/eviction/key_usage.h"
#include "nodes/service_calls.h"

#include <string.h>

enum { ANNOUNCE_INTERVAL_MS = 1000 };

/* --- What this node knows */

void eviction_learn(struct node *n, const struct policy_table *t)
{
    struct eviction_node *e = eviction_here(n);
    if (t->version <= e->policies.version) {
        return;
    }
    e->policies = *t;
    e->evicts = false;
    e->tracked_databases = 0;
    for (uint32_t database = 0; database < DATABASES; database++) {
        enum eviction_policy policy = policy_table_lookup(t, database);
        e->evicts |= policy != POLICY_NOEVICTION;
        e->tracked_databases |= (uint32_t)(policy_is_lru(policy) || policy_is_lfu(policy)) << database;
    }
    e->wake_ms = n->now_ms;
}

/* A replica can also get its table from a snapshot, without executing a command. */
static void learn_from_replicas(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (engine_machine(&n->groups[i]) != NULL) {
            eviction_learn(n, &engine_machine(&n->groups[i])->policies);
        }
    }
}

enum eviction_policy eviction_policy_of(struct node *n, uint32_t database)
{
    learn_from_replicas(n);
    return policy_table_lookup(&eviction_here(n)->policies, database);
}

uint32_t eviction_key_events(struct node *n)
{
    learn_from_replicas(n);
    return policy_table_key_events(&eviction_here(n)->policies, n->opt.key_events);
}

uint64_t eviction_max_memory(struct node *n)
{
    learn_from_replicas(n);
    return eviction_here(n)->policies.max_memory;
}

uint32_t services_gateway_copies(struct node *n)
{
    learn_from_replicas(n);
    return gateway_copies_databases(eviction_here(n)->policies.gateway_copies);
}

static bool is_up_to_date(const struct node_group *g)
{
    struct consensus_status status;
    if (g->consensus == NULL || g->leader == 0) {
        return false;
    }
    consensus_status(g->consensus, &status);
    return !status.catching_up && g->applied >= status.commit &&
           (g->ready || (g->leader_msgs > 0 && g->applied_term == g->term));
}

/* Quotas apply only to groups that store the table, so a node without such a group has nothing to wait for. */
bool services_quotas(struct node *n, const struct quotas **quotas)
{
    struct eviction_node *e = eviction_here(n);
    struct group_span groups = node_groups_of(n, SERVICE_CACHE);
    bool has_table = false;
    for (uint32_t i = groups.first; i < groups.first + groups.count && !e->has_caught_up; i++) {
        has_table |= n->groups[i].hosted;
        e->has_caught_up = n->groups[i].hosted && is_up_to_date(&n->groups[i]);
    }
    learn_from_replicas(n);
    *quotas = &e->policies.quotas;
    return e->has_caught_up || !has_table;
}

void eviction_put_policies(const struct node *n, struct buf *out)
{
    policy_table_encode(&eviction_here(n)->policies, out);
}

bool eviction_learn_policies(struct node *n, slice_t encoded)
{
    struct policy_table table = {0};
    bool valid = policy_table_decode(encoded, &table);
    eviction_learn(n, &table);
    return valid;
}

bool eviction_receive(struct node *n, const struct cache_msg *m)
{
    struct key_usage *usage = eviction_here(n)->usage;
    if (m->kind == CACHE_MSG_USED) {
        return usage == NULL || key_usage_merge(usage, m->key, n->now_ms);
    }
    return eviction_learn_policies(n, m->key);
}

static bool decides_policies(const struct node *n, const struct node_group *g)
{
    return g->id == node_groups_of(n, SERVICE_CACHE).first;
}

/* Submits the choices of the setting and the changes of CONFIG SET. Either may be NULL. */
static void submit_change(struct node *n, struct request *r, const struct policy_choices *configured,
                          const struct policy_changes *changes)
{
    struct policy_choices unchanged;
    struct buf argument = {0};
    memset(&unchanged, POLICY_UNCHANGED, sizeof unchanged);
    buf_append(&argument, configured != NULL ? configured->of : unchanged.of, sizeof unchanged.of);
    buf_append(&argument, changes != NULL ? changes->policies.of : unchanged.of, sizeof unchanged.of);
    buf_put_u32(&argument, changes != NULL ? changes->key_events : 0);
    if (changes != NULL) {
        policy_table_put_limits(&argument, changes);
    }
    internal_command_fill(n, r, EVICTION_CHANGE_POLICIES, buf_slice(&argument), SLICE_NONE);
    buf_fini(&argument);
    request_submit(n, r);
}

static void submit_copy(struct node *n, struct request *r)
{
    struct buf argument = {0};
    policy_table_encode(&eviction_here(n)->policies, &argument);
    internal_command_fill(n, r, EVICTION_COPY_POLICIES, buf_slice(&argument), SLICE_NONE);
    buf_fini(&argument);
    request_submit(n, r);
}

/* --- CONFIG SET. The number of a request in the gather is its group. */

struct setting_change {
    struct gather gather;
    bool decided;       /* The first group has stored the change. */
    bool awaits_bounds; /* A second round has yet to be sent. */
};

static struct request *gather_write(struct node *n, struct gather *g, uint32_t group)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, gather_done);
    gather_await(g, r, group);
    return r;
}

static void set_refused(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    (void)n, (void)group;
    gather_fail(g, !((struct setting_change *)g)->decided
                       ? error
                       : SLICE_LIT("-UNCERTAIN the setting was changed, but a group has not confirmed it and may still "
                                   "follow the old one: repeat the command\r\n"));
}

static void set_answered(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    struct group_span groups = node_groups_of(n, SERVICE_CACHE);
    slice_t reply = internal_command_reply(result);
    struct reader r = reader_of(reply);
    struct resp_value value;
    struct policy_table table = {0};
    if (reply.ptr[0] == '-') {
        set_refused(n, g, group, reply);
    } else if (group == groups.first) {
        if (!resp_next(&r, &value) || value.type != RT_BULK || !policy_table_decode(value.str, &table)) {
            gather_fail(g, reply_malformed().bytes);
            return;
        }
        eviction_learn(n, &table);
        ((struct setting_change *)g)->decided = true;
        for (uint32_t other = groups.first + 1; other < groups.first + groups.count; other++) {
            submit_copy(n, gather_write(n, g, other));
        }
    }
}

/* A group proposes its new memory bound when it applies a new maxmemory. A second round, which changes nothing, follows
 * those proposals through the logs, so that the client's next write meets the new bound. */
static void set_done(struct node *n, struct gather *g, struct buf *reply)
{
    struct setting_change *change = (struct setting_change *)g;
    if (change->awaits_bounds) {
        change->awaits_bounds = false;
        submit_change(n, gather_write(n, g, node_groups_of(n, SERVICE_CACHE).first), NULL, NULL);
    }
    resp_simple(reply, "OK");
}

static const struct gather_kind SET_POLICIES = {.size = sizeof(struct setting_change),
                                                .take = set_answered,
                                                .refused = set_refused,
                                                .end = set_done,
                                                .counted = true};

void eviction_set_policies(struct call *c, const struct policy_changes *changes)
{
    struct setting_change *change = gather_new(c->n, &SET_POLICIES, c);
    change->awaits_bounds = changes->max_memory != 0 || changes->changed_quotas != 0;
    submit_change(c->n, gather_write(c->n, &change->gather, node_groups_of(c->n, SERVICE_CACHE).first), NULL, changes);
    gather_go(c->n, &change->gather);
}

/* --- The duties of leaders */

static void update_done(struct node *n, struct request *r, struct reply a)
{
    (void)a;
    group_cache(&n->groups[r->group])->eviction.updating_policies = false;
}

/* Brings a group's table in line with this node's setting, or with the newest table that the node knows. */
static void update_group(struct node *n, struct node_group *g)
{
    const struct policy_table *table = &engine_machine(g)->policies;
    struct eviction_group *state = &group_cache(g)->eviction;
    bool decides = decides_policies(n, g);
    bool is_current = decides ? policy_choices_equal(&table->configured, &n->opt.eviction_policies)
                              : table->version >= eviction_here(n)->policies.version;
    if (is_current || state->updating_policies || g->switch_state.phase != SWITCH_NONE) {
        return;
    }
    struct request *r = request_new(n, g->id, REQUEST_WRITE, false, update_done);
    state->updating_policies = true;
    if (decides) {
        submit_change(n, r, &n->opt.eviction_policies, NULL);
    } else {
        submit_copy(n, r);
    }
}

/* Tells the other nodes of a change. A node without a replica of the deciding group is reminded regularly. */
static void announce(struct node *n, const struct node_group *g)
{
    struct eviction_node *e = eviction_here(n);
    struct buf encoded = {0};
    bool reminds = g->placement.count <= n->n_peers && n->now_ms >= e->announce_ms;
    if (e->policies.version != 0 && (e->policies.version != e->announced_version || reminds)) {
        e->announced_version = e->policies.version;
        e->announce_ms = n->now_ms + ANNOUNCE_INTERVAL_MS;
        policy_table_encode(&e->policies, &encoded);
        eviction_broadcast(n, CACHE_MSG_POLICIES, buf_slice(&encoded));
        buf_fini(&encoded);
    }
}

void eviction_update(struct node *n)
{
    struct group_span groups = node_groups_of(n, SERVICE_CACHE);
    learn_from_replicas(n);
    eviction_here(n)->wake_ms = 0;
    eviction_update_usage(n);
    if (!floor_is_reached(n)) {
        return;
    }
    for (uint32_t i = groups.first; i < groups.first + groups.count; i++) {
        struct node_group *g = &n->groups[i];
        if (group_is_primary(g) && g->ready) {
            update_group(n, g);
            if (decides_policies(n, g) && !cache_here(n)->is_bft) {
                announce(n, g);
            }
        }
    }
}
