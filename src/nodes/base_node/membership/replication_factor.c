/* Changes REPLICATION_FACTOR safely during a rolling restart.
 *
 * If some leaders used the new setting and others the old one, each would resize its groups to its own value, and then
 * hand them to leaders that undo the change. A new value therefore takes effect only when every member is linked and
 * was started with it. A joining node adopts the value that is in force. */
#include "nodes/base_node/membership/replication_factor.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

uint32_t replication_factor_of(const struct node *n)
{
    uint32_t rf = n->replication.current < n->opt.n_members ? n->replication.current : n->opt.n_members;
    return rf < CONSENSUS_MEMBERS_MAX ? rf : CONSENSUS_MEMBERS_MAX;
}

static void adopt_factor(struct node *n, uint32_t current, uint64_t epoch)
{
    bool changed = current != n->replication.current;
    n->replication = (struct replication_factor){current, epoch};
    cluster_meta_mark_dirty(n);
    if (changed) {
        node_log(n, LOG_INFO, ABOUT(REPLICA), "the replication factor is now %u", replication_factor_of(n));
        placement_compute(n);
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}

void replication_factor_receive(struct node *n, struct node_peer *p, uint32_t configured, uint32_t current,
                                uint64_t epoch)
{
    p->configured_factor = configured;
    if (epoch > n->replication.epoch && current > 0) {
        adopt_factor(n, current, epoch);
    }
}

void replication_factor_duty(struct node *n)
{
    bool agreed = n->opt.replication_factor != n->replication.current || n->replication.epoch == 0;
    for (uint32_t i = 0; i < n->opt.n_members && agreed; i++) {
        node_id_t id = n->opt.members[i].id;
        const struct node_peer *p = node_peer_of(n, id);
        agreed =
            id == n->opt.self || (p != NULL && peer_linked(p) && p->configured_factor == n->opt.replication_factor);
    }
    if (agreed && node_is_member(n, n->opt.self) && !n->bootstrap.waiting) {
        adopt_factor(n, n->opt.replication_factor, n->replication.epoch + 1);
    }
}
