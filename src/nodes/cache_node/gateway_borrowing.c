/* The gateways' side of gateway_copies.h. */
#include "nodes/base_node/links.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/coherence/lending.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/command_row.h"
#include "nodes/service_calls.h"

/* A gateway renews a lease for this long after its last read, and keeps its copies for as long after an expiry. */
enum { IDLE_MS = 2000 };

void borrowing_set_options(struct cacher_options *o)
{
    o->borrows = true;
    o->short_lease_ms = GATEWAY_LEASE_MS;
    o->lease_ms = IDLE_MS;
}

static uint32_t setting_of(const struct node *n)
{
    return n->opt.is_gateway ? cache_here(n)->eviction.policies.gateway_copies : 0;
}

static bool is_in_chosen_database(const struct node *n, slice_t key)
{
    uint32_t databases = gateway_copies_databases(setting_of(n));
    return databases != 0 && databases >> database_of(key) & 1;
}

bool borrowing_covers(struct node *n, slice_t key)
{
    return is_in_chosen_database(n, key) && !n->stopping &&
           cacher_want_lease(cache_here(n)->cacher, cache_group(n, key));
}

void borrowing_count_direct(struct node *n, const struct command *cmd, slice_t key)
{
    bool reads_string = cmd->traits & TRAIT_CACHED && !(cmd->traits & TRAIT_ANY_TYPE) && !(cmd->flags & CMD_WRITE);
    cache_here(n)->gateway_copies.direct_reads += reads_string && is_in_chosen_database(n, key);
}

struct copy_counts cache_gateway_counts(const struct node *n)
{
    struct cacher_stats s;
    cacher_stats(cache_here(n)->cacher, &s);
    return (struct copy_counts){s.hits, s.misses + cache_here(n)->gateway_copies.direct_reads};
}

bool borrowing_receive(struct node *n, node_id_t from, const struct cache_msg *m)
{
    if (m->kind == CACHE_MSG_GRANT && (n->stopping || switch_refuses_clients(n))) {
        return true; /* The gateway has given up its leases for good. */
    }
    cache_here(n)->gateway_copies.sender = from;
    return (m->kind == CACHE_MSG_GRANT || m->kind == CACHE_MSG_DATA || m->kind == CACHE_MSG_INV ||
            m->kind == CACHE_MSG_EPOCH) &&
           cacher_on(cache_here(n)->cacher, m);
}

void borrowing_send(struct node *n, const struct cache_msg *m)
{
    node_id_t leader = n->groups[m->group].leader;
    const struct node_peer *p = node_peer_of(n, leader);
    if (m->kind == CACHE_MSG_ACK || m->kind == CACHE_MSG_REPORT) {
        cache_send(n, cache_here(n)->gateway_copies.sender, m); /* A former leader may be waiting for it. */
    } else if (m->kind != CACHE_MSG_EPOCH && p != NULL && !n->stopping &&
               (m->kind != CACHE_MSG_LEASE || !link_is_relayed(p->link))) {
        /* Writes would wait for a relayed link, which is slower and fails with either of two members (GC4). */
        cache_send(n, leader, m);
    }
}

void cache_gateway_cron(struct node *n)
{
    struct gateway_copies *c = &cache_here(n)->gateway_copies;
    if (setting_of(n) == 0) {
        return;
    }
    eviction_update_usage(n);
    if (n->stopping && !c->has_returned) {
        c->has_returned = true;
        cacher_end_leases(cache_here(n)->cacher);
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            cache_send(n, n->groups[i].leader,
                       &(struct cache_msg){.kind = CACHE_MSG_REPORT, .group = i, .version = CACHE_REPORT_LAST});
        }
    }
}
