/* REPLICATION_FACTOR over a rolling restart. While some leaders have the new setting and others the old one, each would
 * move its groups to its own number, and hand them to nodes that move them back. So a new number is in force when every
 * member is there and was started with it; until then the old one stays. Who joins takes the number that is in force.
 */
#include "nodes/base_node/factor.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/old_copy.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"

uint32_t factor_of(const struct node *n)
{
    uint32_t rf = n->factor.now < n->opt.n_members ? n->factor.now : n->opt.n_members;
    return rf < CONSENSUS_MEMBERS_MAX ? rf : CONSENSUS_MEMBERS_MAX;
}

static void put_in_force(struct node *n, uint32_t now, uint64_t no)
{
    bool other = now != n->factor.now;
    n->factor = (struct factor){now, no};
    known_changed(n);
    if (other) {
        node_log(n, LOG_INFO, ABOUT(REPLICA), "groups have %u replicas from now on", factor_of(n));
        placement_make(n);
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            rules_tell(n, &n->peers[i]);
        }
    }
}

void factor_told(struct node *n, struct node_peer *p, uint32_t set, uint32_t now, uint64_t no)
{
    p->factor_set = set;
    if (no > n->factor.no && now > 0) {
        put_in_force(n, now, no);
    }
}

void factor_duty(struct node *n)
{
    bool agreed = n->opt.replication_factor != n->factor.now || n->factor.no == 0;
    for (uint32_t i = 0; i < n->opt.n_members && agreed; i++) {
        node_id_t id = n->opt.members[i].id;
        const struct node_peer *p = node_peer_of(n, id);
        agreed = id == n->opt.self || (p != NULL && peer_linked(p) && p->factor_set == n->opt.replication_factor);
    }
    if (agreed && n->opt.rules_max > RULES_FIRST && node_is_member(n, n->opt.self) && !n->founding.waits) {
        put_in_force(n, n->opt.replication_factor, n->factor.no + 1);
    }
}
