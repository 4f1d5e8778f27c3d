/* Tracks a restored cluster until its groups have reached their nodes (restored_cluster.h). */
#include "nodes/base_node/recovery/restored_cluster.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

/* QUIET_CHECKS leaves time to record the zone and the type of the last member, which may move replicas again. */
enum { CHECK_INTERVAL_MS = 1000, QUIET_CHECKS = 5 };

bool restored_is_dormant(const struct node *n)
{
    enum restore_phase phase = n->meta.restored.phase;
    return phase == RESTORE_AGREEING || (phase != RESTORE_OVER && n->bootstrap.sealed_seq != 0);
}

bool restored_awaits_replicas(const struct node *n, const struct node_group *g)
{
    return n->meta.restored.phase >= RESTORE_REPLICATING &&
           config_voters(consensus_config_applied(g->consensus)) / 2 < g->placement.count / 2;
}

void restored_duty(struct node *n)
{
    struct restored_cluster *r = &n->meta.restored;
    if (r->phase == RESTORE_OVER || restored_is_dormant(n) || n->now_ms < r->check_ms) {
        return;
    }
    r->check_ms = n->now_ms + CHECK_INTERVAL_MS;
    bool is_quiet = members_linked(n) == n->opt.n_members;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        bool belongs_here = config_find(&g->placement, n->opt.self) >= 0;
        is_quiet = is_quiet && g->hosted == belongs_here && (!g->hosted || placement_is_reached(g));
        is_quiet = is_quiet && !floor_converts_replica(g);
        if (group_leads(g) && restored_awaits_replicas(n, g)) {
            locks_restart_ttls(n, g); /* The holders cannot renew their locks yet. */
            group_touch(n, g);
        }
    }
    r->quiet_checks = is_quiet ? r->quiet_checks + 1 : 0;
    enum restore_phase next = r->is_overfull ? RESTORE_SPREADING : RESTORE_OVER;
    if (r->quiet_checks >= QUIET_CHECKS && next != r->phase) {
        r->phase = next;
        cluster_meta_mark_dirty(n);
    }
    if (r->quiet_checks == QUIET_CHECKS) {
        node_log(n, LOG_INFO, ABOUT(BOOTSTRAP), "the groups of this node have all their replicas");
    }
}
