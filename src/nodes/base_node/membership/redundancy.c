/* Computes the present and the expected redundancy of groups (redundancy.h). */
#include "nodes/base_node/membership/redundancy.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/node_state.h"

static uint32_t larger(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint32_t smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

static uint32_t class_of(const struct node *n, uint32_t group)
{
    uint32_t i = 0;
    while (i + 1 < n->layout.n_classes &&
           group - n->layout.classes[i].groups.first >= n->layout.classes[i].groups.count) {
        i++;
    }
    return i;
}

/* A Raft quorum is a majority, and a PBFT quorum is all but f. */
static uint32_t quorum_of(const struct node *n, uint32_t voters)
{
    return voters - faults_tolerated(n->faults, voters);
}

/* Returns the tolerance that the group has once it has reached its placement, and all nodes are up. */
static struct tolerance placed_tolerance(struct node *n, const struct node_group *g)
{
    const char *zones[CONSENSUS_MEMBERS_MAX];
    for (uint32_t i = 0; i < g->placement.count; i++) {
        zones[i] = zone_of(n, g->placement.members[i].id);
    }
    return tolerance_of(zones, g->placement.count, quorum_of(n, g->placement.count));
}

/* Returns true if the voter can help to commit entries. The leader of a quiesced group presumes that its followers are
 * active, so under Raft the link decides. */
static bool is_working(struct node *n, const struct node_group *g, node_id_t id)
{
    if (id == n->opt.self) {
        struct consensus_status st;
        consensus_status(g->consensus, &st);
        return !st.lost && !n->space_low && !disk_is_stalled(n);
    }
    struct consensus_peer_status ps;
    const struct node_peer *p = node_peer_of(n, id);
    if (p == NULL || !peer_linked(p) || !replica_status(g, id, &ps) || ps.amnesiac || ps.lost_acked_entries) {
        return false;
    }
    if (peer_has_condition(n, p, CONDITION_DISK_FULL) || peer_has_condition(n, p, CONDITION_DISK_STALLED)) {
        return false;
    }
    return consensus_is_bft(n->opt.protocol) ? ps.active || ps.match == 0 : strcmp(ps.state, "snapshot") != 0;
}

static struct tolerance expected_tolerance(struct node *n, const struct node_group *g, uint32_t replicas)
{
    struct tolerance highest = n->redundancy.highest[class_of(n, g->id)];
    /* A cluster that shrank before it recorded its tolerance is measured against its size at creation. */
    uint32_t initial = n->layout.n_classes == 0 ? n->meta.replicas : 0;
    uint32_t nodes = larger(highest.nodes, faults_tolerated(n->faults, larger(replicas, initial)));
    if (!consensus_is_bft(n->opt.protocol)) {
        nodes = smaller(nodes, faults_tolerated(n->faults, n->replication.current));
    }
    return (struct tolerance){nodes, smaller(nodes, larger(highest.zones, placed_tolerance(n, g).zones))};
}

struct redundancy redundancy_of(struct node *n, const struct node_group *g)
{
    const struct consensus_config *c = consensus_config_now(g->consensus);
    const char *zones[CONSENSUS_MEMBERS_MAX];
    uint32_t working = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].voter && is_working(n, g, c->members[i].id)) {
            zones[working++] = zone_of(n, c->members[i].id);
        }
    }
    /* While a replica moves, the configuration has more members than the group is meant to have. */
    uint32_t replicas = smaller(c->count, g->placement.count);
    return (struct redundancy){.now = tolerance_of(zones, working, quorum_of(n, config_voters(c))),
                               .expected = expected_tolerance(n, g, replicas)};
}

bool redundancy_is_lost(struct redundancy r)
{
    return r.now.nodes < r.expected.nodes || r.now.zones < r.expected.zones;
}

void redundancy_remember(struct node *n)
{
    const struct node_group *first = &n->groups[0];
    if (first->cluster_version < FEATURE_ZONES) {
        return;
    }
    /* A replica has no consensus object yet while it replays its log. */
    const struct consensus_config *config =
        first->consensus != NULL ? consensus_config_applied(first->consensus) : &first->recover.config;
    /* A member that was added but never started is in the placement, although it has added no redundancy. With node
     * types it is not, because its type is unknown. */
    uint32_t voters = n->layout.n_classes == 0 ? config_voters(config) : UINT32_MAX;
    for (uint32_t group = 0; group < n->opt.groups;) {
        uint32_t class = class_of(n, group), limit = faults_tolerated(n->faults, voters);
        struct tolerance least = {limit, limit}, *highest = &n->redundancy.highest[class];
        for (; group < n->opt.groups && class_of(n, group) == class; group++) {
            struct tolerance t = placed_tolerance(n, &n->groups[group]);
            least = (struct tolerance){smaller(least.nodes, t.nodes), smaller(least.zones, t.zones)};
        }
        *highest = (struct tolerance){larger(highest->nodes, least.nodes), larger(highest->zones, least.zones)};
    }
}

void redundancy_forget_zones(struct node *n)
{
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        n->redundancy.highest[i].zones = 0;
    }
}

bool redundancy_record_is_empty(const struct redundancy_record *record)
{
    bool empty = true;
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        empty &= record->highest[i].nodes == 0;
    }
    return empty;
}

void redundancy_record_save(const struct redundancy_record *record, struct buf *out)
{
    buf_put_u8(out, SERVICE_IDS);
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        buf_put_u8(out, (uint8_t)record->highest[i].nodes);
        buf_put_u8(out, (uint8_t)record->highest[i].zones);
    }
}

void redundancy_record_load(struct reader *r, struct redundancy_record *out)
{
    *out = (struct redundancy_record){0};
    for (uint32_t i = 0, count = reader_u8(r); i < count && r->ok; i++) {
        uint32_t nodes = reader_u8(r), zones = reader_u8(r);
        if (i < SERVICE_IDS) {
            out->highest[i] = (struct tolerance){nodes, zones};
        }
    }
}
