/* Manages the fixed-size peer table as members join and leave.
 *
 * A peer keeps its slot for as long as it is in the table, because a turn's frames are collected by slot. A removed
 * member stays a peer until no hosted group has it in its configuration, since its vote and its entries may be needed
 * to commit its removal. It then stays for UNNEEDED_MS more, so that it can learn that it was removed. It also stays
 * while any local replica is waiting to rejoin (base_node/rejoin.h), because it may be that group's leader. */
#include "nodes/base_node/peers/peer_table.h"

#include "nodes/base_node/gateways/gateway_search.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/mutant.h"

/* UNNEEDED_MS is long because a member may have been partitioned from the cluster when it was removed. */
enum { CHECK_INTERVAL_MS = 2000, UNNEEDED_MS = 300000 };

struct node_peer *node_peer_of(struct node *n, node_id_t id)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].member.id == id && id != 0) {
            return &n->peers[i];
        }
    }
    return NULL;
}

const char *node_name_of(const struct node *n, node_id_t id)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == id) {
            return n->opt.members[i].name;
        }
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].member.id == id) {
            return n->peers[i].member.name; /* The peer is a former member. */
        }
    }
    const struct gateway *w = gateway_find(n, id);
    const char *unknown = id_is_gateway(id) ? "a gateway" : id_is_seed(id) ? "a seed" : "?";
    return id == n->opt.self ? n->name : w != NULL ? w->peer.member.name : unknown;
}

bool links_is_silent(const struct node *n, const struct node_peer *p)
{
    enum { SILENT_ELECTIONS = 3, RELAYED_GRACE_MS = 30000 };
    /* A relayed link closes when either of its carriers is silent. Its own keepalives may wait behind their traffic. */
    uint64_t grace_ms = link_is_relayed(p->link) ? RELAYED_GRACE_MS : 0;
    return n->read_ms > p->heard_ms + grace_ms + SILENT_ELECTIONS * (uint64_t)n->opt.election_ms_max;
}

static bool is_needed(const struct node *n, const struct node_peer *p)
{
    bool needed = node_is_member(n, p->member.id);
    for (uint32_t i = 0; i < n->opt.groups && !needed; i++) {
        const struct node_group *g = &n->groups[i];
        if (g->hosted && g->consensus != NULL) {
            struct consensus_status st;
            consensus_status(g->consensus, &st);
            needed = g->amnesiac || st.witness == p->member.id ||
                     config_find(consensus_config_now(g->consensus), p->member.id) >= 0;
        }
    }
    return needed;
}

/* If a node of this name joins later, nothing will show that it is a different process, so the services are told now.
 */
static void forget(struct node *n, struct node_peer *p)
{
    services_peer_restarted(n, p->member.id);
    buf_fini(&p->out);
    *p = (struct node_peer){.dial_at_ms = UINT64_MAX};
}

struct node_peer *peers_alloc_slot(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].member.id == 0) {
            return &n->peers[i];
        }
    }
    syn_assert(!MUTANT("F9") || n->n_peers < 63);
    if (n->n_peers < NODE_PEERS_MAX) {
        return &n->peers[n->n_peers++];
    }
    /* The table can fill up when many membership changes are applied in a row, as during log replay. Evict an unneeded
     * peer early. */
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (p->link == 0 && !p->dialling && !is_needed(n, p)) {
            forget(n, p);
            return p;
        }
    }
    return NULL;
}

void peers_duty(struct node *n)
{
    if (n->now_ms < n->peers_check_ms) {
        return;
    }
    n->peers_check_ms = n->now_ms + CHECK_INTERVAL_MS;
    if (!n->opt.is_gateway) {
        replication_factor_duty(n);
        node_types_duty(n);
        zones_duty(n);
        old_copy_persist_blocks(n);
    }
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        links_add_peer(n, &n->opt.members[i]); /* Add the members for which no slot was free earlier. */
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (p->member.id == 0 || is_needed(n, p)) {
            p->unneeded_since_ms = 0;
        } else if (p->unneeded_since_ms == 0) {
            p->unneeded_since_ms = n->now_ms;
        } else if (n->now_ms - p->unneeded_since_ms >= UNNEEDED_MS && !p->dialling) {
            links_drop(n, p, "it is no longer a member");
            forget(n, p);
            cluster_meta_mark_dirty(n);
        }
    }
}

uint32_t members_linked(const struct node *n)
{
    uint32_t up = !n->opt.is_gateway;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        up += peer_linked(&n->peers[i]) && node_is_member(n, n->peers[i].member.id);
    }
    return up;
}

uint32_t members_quorum(const struct node *n)
{
    return n->opt.n_members - faults_tolerated(n->faults, n->opt.n_members);
}

bool group_is_unreachable(struct node *n, uint32_t group)
{
    const struct consensus_config *hosts = &n->groups[group].placement;
    uint32_t up = 0;
    for (uint32_t i = 0; i < hosts->count; i++) {
        const struct node_peer *p = node_peer_of(n, hosts->members[i].id);
        up += hosts->members[i].id == n->opt.self || (p != NULL && peer_linked(p));
    }
    return 2 * up <= hosts->count;
}

bool node_is_stalled(const struct node *n)
{
    return consensus_is_bft(n->opt.protocol) && members_linked(n) < members_quorum(n);
}

bool group_is_acting_leader(const struct node *n, const struct node_group *g)
{
    return group_is_primary(g) && !node_is_stalled(n);
}
