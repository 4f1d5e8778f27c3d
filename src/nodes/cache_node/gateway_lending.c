/* The members' side of gateway_copies.h. */
#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/cache_node/coherence/lending.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/array.h"
#include "utils/mutant.h"

/* A lease of the previous process has ended this long after the start, even if the clocks drift. */
enum { RESTART_WAIT_MS = GATEWAY_LEASE_MS + GATEWAY_LEASE_MS / 8 };

static struct gateway_copies *copies_of(const struct node *n)
{
    return &cache_here(n)->gateway_copies;
}

uint32_t lending_setting(const struct node_group *g)
{
    const struct engine_machine *m = g->machine[SERVICE_ENGINE];
    return m != NULL ? m->policies.gateway_copies : 0;
}

void lending_send(struct node *n, node_id_t to, const struct cache_msg *m)
{
    struct node_peer *p = requester_by_id(n, to);
    if (p != NULL && peer_linked(p)) {
        struct buf encoded = {0};
        cache_msg_put(&encoded, m);
        if (m->kind == CACHE_MSG_DATA) {
            link_flow_count(n, to, FLOW_READS, encoded.len, 0);
        }
        links_send(n, p, &(struct peer_msg){.kind = PEER_CACHE, .u.cache.messages = buf_slice(&encoded)});
        buf_fini(&encoded);
    }
}

/* --- The leases of former homes */

/* Forgets the former leases that have expired, and those that `report` of this gateway ends. It may be NULL. */
static void prune_former(struct node *n, node_id_t gateway, const struct cache_msg *report)
{
    struct gateway_copies *c = copies_of(n);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < c->n_former; i++) {
        const struct former_lease *l = &c->former[i];
        bool is_returned = report != NULL && l->gateway == gateway && l->group == report->group &&
                           (report->epoch > l->epoch || report->version == CACHE_REPORT_LAST);
        if (l->until_ms > n->now_ms && !is_returned) {
            c->former[kept++] = *l;
        }
    }
    c->n_former = kept;
}

static void add_former(void *arg, node_id_t gateway, uint64_t epoch, uint64_t until_ms)
{
    const struct group_cache *q = arg;
    struct gateway_copies *c = copies_of(q->n);
    *array_push(c->former, c->n_former, c->cap_former) = (struct former_lease){gateway, q->group, epoch, until_ms};
}

void lending_end(struct node *n, struct node_group *g)
{
    prune_former(n, 0, NULL);
    home_end_lending(group_cache(g)->home, add_former, group_cache(g));
}

static bool has_former(const struct node *n, uint32_t group)
{
    bool found = false;
    for (uint32_t i = 0; i < copies_of(n)->n_former; i++) {
        found |= copies_of(n)->former[i].group == group;
    }
    return found;
}

bool lending_withholds_report(struct node *n, const struct cache_msg *report)
{
    struct node_group *g = &n->groups[report->group];
    const struct gateway_copies *c = copies_of(n);
    if (group_cache(g)->home != NULL && g->term < report->epoch) {
        lending_end(n, g); /* This node has not noticed yet that it was deposed. */
    }
    prune_former(n, 0, NULL);
    for (uint32_t i = 0; i < c->n_former; i++) {
        if (c->former[i].group == g->id) {
            lending_send(n, c->former[i].gateway,
                         &(struct cache_msg){.kind = CACHE_MSG_EPOCH, .group = g->id, .epoch = report->epoch});
        }
    }
    bool has_just_started = c->may_have_lent && n->now_ms < n->started_ms + RESTART_WAIT_MS;
    return (has_former(n, g->id) && !MUTANT("LENT_REPORT")) || (has_just_started && !MUTANT("LENT_RESTART"));
}

/* After the last gateway has dropped its copies, this node reports without waiting for the next EPOCH. */
static void on_report(struct node *n, node_id_t from, const struct cache_msg *m)
{
    bool was_awaited = has_former(n, m->group);
    prune_former(n, from, m);
    if (was_awaited && !has_former(n, m->group)) {
        cacher_repeat_report(cache_here(n)->cacher, m->group);
    }
}

uint32_t lending_count_leases(const struct node *n)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct home *h = group_cache(&n->groups[i])->home;
        count += h != NULL ? home_lent_leases(h, n->now_ms) : 0;
    }
    return count;
}

bool lending_has_leases(const struct node *n)
{
    bool found = lending_count_leases(n) > 0;
    for (uint32_t i = 0; i < copies_of(n)->n_former; i++) {
        found |= copies_of(n)->former[i].until_ms > n->now_ms;
    }
    return found;
}

/* --- The current home */

/* A stopping node lends no more, so that it can report as soon as it has handed its groups over. */
static struct lending_terms terms_for(struct node *n, struct node_group *g, node_id_t from, const struct cache_msg *m)
{
    struct lending_terms terms = {.databases = gateway_copies_databases(lending_setting(g))};
    if (m->kind == CACHE_MSG_LEASE && terms.databases != 0 && !n->stopping &&
        cacher_use_lease(cache_here(n)->cacher, g->id, g->term)) {
        terms.until_ms = cacher_lease_end_ms(cache_here(n)->cacher, g->id, g->term);
    }
    terms.has_room = m->kind == CACHE_MSG_GETS && link_flow_has_room(n, from, FLOW_READS);
    return terms;
}

bool lending_receive(struct node *n, node_id_t from, const struct cache_msg *m)
{
    struct node_group *g = &n->groups[m->group];
    struct home *h = group_cache(g)->home;
    if (m->kind == CACHE_MSG_USED) {
        return eviction_receive(n, m);
    }
    bool is_known = m->kind == CACHE_MSG_LEASE || m->kind == CACHE_MSG_GETS || m->kind == CACHE_MSG_ACK ||
                    m->kind == CACHE_MSG_REPORT;
    if (!is_known || n->opt.cache_back || (m->kind == CACHE_MSG_GETS && cache_group(n, m->key) != g->id)) {
        return false;
    }
    if (m->kind == CACHE_MSG_REPORT) {
        on_report(n, from, m);
    }
    if (h == NULL) {
        return true; /* The gateway's lease expires, and its reads then find the leader. */
    }
    struct lending_terms terms = terms_for(n, g, from, m);
    home_clock(h, n->now_ms);
    schedule_mark(n, g->id);
    bool ok = home_on_gateway(h, from, m, &terms);
    settled_advance(n, g);
    return ok;
}

void lending_log_wait(void *arg, node_id_t gateway)
{
    const struct group_cache *q = arg;
    const struct gateway *w = gateway_find(q->n, gateway);
    node_log(q->n, LOG_WARN, ABOUT_GROUP(GATEWAY_WAIT, q->group),
             "group %u: writes waited for the lease of gateway %s (number %u), which had a copy and did not answer; "
             "check whether it is overloaded, frozen or cut off",
             q->group, w != NULL ? w->peer.member.name : "?", gateway);
}

void lending_check_neighbours(struct node *n, struct node_group *g)
{
    uint32_t lent = gateway_copies_databases(lending_setting(g)), lent_here = 0, others = 0;
    for (uint32_t database = 0; database < DATABASES && lent != 0; database++) {
        bool has_keys = cache_sm_database(cache_machine(g), database).keys > 0;
        *(lent >> database & 1 ? &lent_here : &others) |= (uint32_t)has_keys << database;
    }
    uint32_t *warned = &group_cache(g)->warned_neighbours;
    for (uint32_t left = lent_here != 0 ? others & ~*warned : 0; left != 0; left &= left - 1) {
        node_log(n, LOG_WARN, ABOUT_GROUP(SETTINGS, g->id),
                 "group %u: database %d shares this Raft group with database %d, of which gateways keep copies, so a "
                 "frozen gateway can delay its commands by 0.2 s",
                 g->id, __builtin_ctz(left), __builtin_ctz(lent_here));
    }
    *warned = lent == 0 ? 0 : *warned | (lent_here != 0 ? others : 0);
}
