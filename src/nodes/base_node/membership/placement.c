/* Computes which nodes host each group, and moves a group there one server at a time.
 *
 * Each group's replica set is the balanced one that is closest to the recorded placement (placement_record.h). The
 * group's leader changes the configuration towards that set in steps: it adds a learner, waits until the learner has
 * caught up, promotes it, and then removes the surplus replicas (docs/internals/raft.md, "Membership"). */
#include "nodes/base_node/membership/placement.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"

#include "communication/resp.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* AWAKE_FOR_CHANGE_MS spans several runs of placement_duty. */
enum { CAUGHT_UP_ENTRIES = 1000, AWAKE_FOR_CHANGE_MS = 1000 };

static void config_from_row(const uint32_t *row, uint32_t max_count, struct consensus_config *out)
{
    out->count = 0;
    while (out->count < max_count && row[out->count] != 0) {
        out->members[out->count] = (struct consensus_member){.id = row[out->count], .voter = true};
        out->count++;
    }
}

static struct replica_table table_new(const struct node *n, uint32_t width)
{
    return (struct replica_table){n->opt.groups, width, xcalloc((size_t)n->opt.groups * width, sizeof(uint32_t))};
}

enum place_rule { BY_RING, BALANCE_RING, BALANCE_RECORD };

/* Returns a table of `replicas` nodes for each group. The caller frees its rows. */
static struct replica_table place(const struct node *n, const struct layout_node *nodes, uint32_t count,
                                  uint32_t replicas, enum place_rule rule)
{
    struct replica_table ring = {0};
    if (rule != BALANCE_RECORD) {
        ring = table_new(n, replicas);
        layout_place(&n->layout, nodes, count, n->opt.virtual_nodes, n->opt.groups, replicas, ring.rows);
    }
    if (rule == BY_RING || consensus_is_bft(n->opt.protocol)) {
        return ring;
    }
    struct replica_table balanced = table_new(n, replicas);
    layout_balance(&n->layout, nodes, count, rule == BALANCE_RECORD ? &n->placement.table : &ring, &balanced);
    free(ring.rows);
    return balanced;
}

static void place_on_members(struct node *n, enum place_rule rule)
{
    struct layout_node nodes[NODE_MEMBERS_MAX] = {0};
    uint32_t count = 0, settled = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        settled += !n->opt.members[i].awaits_zone;
    }
    /* A new member gets no replicas until its zone is known, unless there would be too few nodes without it. */
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        if (!m->awaits_zone || settled < replication_factor_of(n)) {
            nodes[count++] = (struct layout_node){.id = m->id, .services = m->services, .zone = zones_number(n, m)};
        }
    }
    struct replica_table t = place(n, nodes, count, replication_factor_of(n), rule);
    for (uint32_t g = 0; g < t.groups; g++) {
        config_from_row(&t.rows[(size_t)g * t.width], t.width, &n->groups[g].placement);
        n->groups[g].removal_term = 0;
    }
    free(t.rows);
}

/* Returns the rule by which a new cluster places its groups. It is part of the bootstrap that all releases share. */
static enum place_rule initial_rule(const struct node *n)
{
    return n->keyspace_layout.single ? BALANCE_RING : BY_RING;
}

void placement_compute(struct node *n)
{
    enum place_rule rule = floor_is_reached(n) ? BALANCE_RING : initial_rule(n);
    place_on_members(n, n->placement.version != 0 ? BALANCE_RECORD : rule);
}

void placement_compute_by_ring(struct node *n)
{
    place_on_members(n, BY_RING);
}

void placement_initial(const struct node *n, struct consensus_config *out)
{
    struct layout_node nodes[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < n->meta.n_initial_members; i++) {
        nodes[i] = (struct layout_node){.id = n->meta.initial_members[i].node,
                                        .services = n->meta.initial_members[i].services};
    }
    struct replica_table t = place(n, nodes, n->meta.n_initial_members, n->meta.replicas, initial_rule(n));
    for (uint32_t g = 0; g < t.groups; g++) {
        config_from_row(&t.rows[(size_t)g * t.width], t.width, &out[g]);
    }
    free(t.rows);
}

bool placement_initial_is_valid(const struct initial_member *members, uint32_t count, uint32_t replicas)
{
    bool valid = replicas > 0 && replicas <= count && replicas <= CONSENSUS_MEMBERS_MAX;
    for (uint32_t i = 0; i < count && valid; i++) {
        valid = members[i].node != 0;
        for (uint32_t j = 0; j < i && valid; j++) {
            valid = members[j].node != members[i].node;
        }
    }
    return valid;
}

int config_find(const struct consensus_config *c, node_id_t id)
{
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].id == id) {
            return (int)i;
        }
    }
    return -1;
}

uint32_t config_voters(const struct consensus_config *c)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        voters += c->members[i].voter;
    }
    return voters;
}

bool replica_status(const struct node_group *g, node_id_t id, struct consensus_peer_status *out)
{
    struct consensus_peer_status ps[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, ps, CONSENSUS_MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (ps[i].id == id) {
            *out = ps[i];
            return true;
        }
    }
    return false;
}

/* A leader that is quiesced, or has just woken, presumes that its followers are active. A replica therefore counts as
 * reachable only if its node has also been heard from. While the group is awake, heartbeat replies ensure that. */
static bool is_reachable(struct node *n, const struct consensus_peer_status *ps)
{
    const struct node_peer *p = node_peer_of(n, ps->id);
    return ps->active && p != NULL && n->now_ms - p->heard_ms <= n->opt.election_ms_max;
}

static bool caught_up(struct node *n, const struct node_group *g, node_id_t id)
{
    struct consensus_status st;
    struct consensus_peer_status ps;
    consensus_status(g->consensus, &st);
    return replica_status(g, id, &ps) && is_reachable(n, &ps) && ps.match > 0 &&
           ps.match + CAUGHT_UP_ENTRIES >= st.last;
}

bool replicas_change(struct node *n, struct node_group *g, const struct consensus_config *next, const char *action,
                     node_id_t node)
{
    uint64_t index;
    if (consensus_change_config(g->consensus, next, n->now_ms, &index) != PROPOSE_OK) {
        return false;
    }
    g->removal_term = 0;
    node_log(n, LOG_INFO, ABOUT_GROUP_PEER(REPLICA, g->id, node), "group %u: %s %s", g->id, action,
             node_name_of(n, node));
    group_touch(n, g);
    return true;
}

/* Returns true if a majority of the voters in `c` is available and has answered heartbeat round `round`. */
static bool has_quorum_since(struct node *n, const struct node_group *g, const struct consensus_config *c,
                             uint64_t round)
{
    uint32_t voters = 0, n_available = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        struct consensus_peer_status ps;
        node_id_t id = c->members[i].id;
        voters += c->members[i].voter;
        n_available +=
            c->members[i].voter && (id == n->opt.self || (replica_status(g, id, &ps) && is_reachable(n, &ps) &&
                                                          ps.match > 0 && !ps.amnesiac && ps.read_round >= round));
    }
    return n_available > voters / 2;
}

/* Leaders check this before a change, because a configuration whose majority depends on a node that is down, or has
 * lost its disk, would halt the group. */
bool replicas_have_quorum(struct node *n, const struct node_group *g, const struct consensus_config *c)
{
    return has_quorum_since(n, g, c, 0);
}

/* Returns true once a majority of the voters in `next` has answered a heartbeat that was sent after the removal became
 * due. Having heard from a node recently is not enough, because it may have failed since, and its last messages may
 * have been delayed. The first call starts the round, as a read whose result nobody waits for. */
static bool confirm_removal(struct node *n, struct node_group *g, const struct consensus_config *next)
{
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (g->removal_term != st.term) {
        if (!consensus_read(g->consensus, n->read_ctx_next++, n->now_ms)) {
            return false;
        }
        consensus_status(g->consensus, &st);
        g->removal_round = st.read_round;
        g->removal_term = st.term;
    }
    /* Every heartbeat repeats the round, so a group that stays awake makes up for lost messages. */
    g->awake_until_ms = n->now_ms + AWAKE_FOR_CHANGE_MS;
    group_touch(n, g);
    return has_quorum_since(n, g, next, g->removal_round);
}

static bool config_add(struct consensus_config *c, node_id_t id, uint64_t disk)
{
    if (c->count == CONSENSUS_MEMBERS_MAX) {
        return false;
    }
    c->members[c->count++] = (struct consensus_member){.id = id, .voter = false, .disk = disk};
    return true;
}

static void config_drop(struct consensus_config *c, int at)
{
    for (uint32_t i = (uint32_t)at; i + 1 < c->count; i++) {
        c->members[i] = c->members[i + 1];
    }
    c->count--;
}

static bool is_linked(struct node *n, node_id_t id)
{
    const struct node_peer *p = node_peer_of(n, id);
    return p != NULL && peer_linked(p);
}

/* A learner that was added before its node had connected has no disk ID yet. It needs one before it votes, or any of
 * that node's disks would count. */
static void promote(struct node *n, struct node_group *g, struct consensus_config *next, int at)
{
    struct consensus_member *m = &next->members[at];
    m->voter = m->disk != 0;
    m->disk = m->voter ? m->disk : node_peer_of(n, m->id)->uuid;
    replicas_change(n, g, next, m->voter ? "promoting" : "recording the disk of", m->id);
}

/* Makes one change from the current configuration towards `target`. Additions come before removals. */
static void step_towards(struct node *n, struct node_group *g, const struct consensus_config *target)
{
    struct consensus_config next = *consensus_config_now(g->consensus);
    bool growing = false;
    for (uint32_t i = 0; i < target->count; i++) {
        node_id_t id = target->members[i].id;
        int at = config_find(&next, id);
        const struct node_peer *p = node_peer_of(n, id);
        if (at < 0 && config_add(&next, id, p != NULL ? p->uuid : n->opt.node_uuid)) {
            replicas_change(n, g, &next, "adding learner", id);
            return;
        }
        if (at < 0 || !next.members[at].voter) {
            growing = true;
            if (at >= 0 && caught_up(n, g, id)) {
                promote(n, g, &next, at);
                return;
            }
            /* A node that started with an empty disk after this one was removed does not know this one, and refuses its
             * links. Only another leader can bring that learner up to date. */
            if (!node_is_member(n, n->opt.self) && !is_linked(n, id) &&
                successor_hand_over(n, g, HANDOVER_LEAVING, 0)) {
                return;
            }
        }
    }
    for (uint32_t i = 0; i < next.count; i++) {
        node_id_t id = next.members[i].id;
        /* A voter that is not in `target` stays until all additions are complete. A learner that is not in it is
         * removed at once, because it adds nothing to the quorum, and a configuration has a limited number of slots. */
        if (config_find(target, id) >= 0 || (growing && next.members[i].voter)) {
            continue;
        }
        if (id == n->opt.self) {
            successor_hand_over(n, g, HANDOVER_LEAVING, 0);
            continue;
        }
        bool voter = next.members[i].voter;
        /* One of two voters must learn that it no longer votes (docs/internals/raft.md, "Two voters"). */
        if (voter && config_voters(&next) == 2) {
            next.members[i].voter = false;
            replicas_change(n, g, &next, "making a learner of", id);
            return;
        }
        config_drop(&next, (int)i);
        if (voter ? !confirm_removal(n, g, &next) : !replicas_have_quorum(n, g, &next)) {
            return;
        }
        replicas_change(n, g, &next, "removing", id);
        return;
    }
}

bool config_has_voters(const struct consensus_config *c, const struct consensus_config *target)
{
    bool all = true;
    for (uint32_t i = 0; all && i < target->count; i++) {
        int at = config_find(c, target->members[i].id);
        all = at >= 0 && c->members[at].voter;
    }
    return all;
}

static bool config_matches(const struct consensus_config *c, const struct consensus_config *target)
{
    return c->count == target->count && config_has_voters(c, target);
}

node_id_t placement_preferred_leader(const struct node *n, const struct node_group *g)
{
    node_id_t master = master_choice_for_group(n, g->id);
    if (config_find(&g->placement, master) >= 0) {
        return master;
    }
    return g->placement.count > 0 ? g->placement.members[0].id : 0;
}

bool placement_is_reached(const struct node_group *g)
{
    return config_matches(consensus_config_applied(g->consensus), &g->placement);
}

/* Keeps the group awake while a replica is only presumed to be active. If its node is up, it then answers a heartbeat,
 * and the next step does not have to wait for a keepalive. */
static void probe_silent_replicas(struct node *n, struct node_group *g)
{
    struct consensus_peer_status ps[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, ps, CONSENSUS_MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (ps[i].active && !is_reachable(n, &ps[i])) {
            g->awake_until_ms = n->now_ms + AWAKE_FOR_CHANGE_MS;
            group_touch(n, g);
        }
    }
}

void placement_duty(struct node *n, struct node_group *g)
{
    if (!config_matches(consensus_config_now(g->consensus), &g->placement)) {
        probe_silent_replicas(n, g);
        step_towards(n, g, &g->placement);
    } else if (!n->stopping && placement_preferred_leader(n, g) != n->opt.self) {
        successor_hand_over(n, g, HANDOVER_BALANCE, placement_preferred_leader(n, g));
    }
}

bool placement_transfer(struct node *n, struct node_group *g, node_id_t to, struct buf *reply)
{
    int at = config_find(consensus_config_now(g->consensus), to);
    if (to == n->opt.self) {
        resp_simple(reply, "OK");
    } else if (at < 0 || !consensus_config_now(g->consensus)->members[at].voter) {
        resp_error(reply, "ERR", "node %s is not a voter of group %u: see CLUSTER.GROUPS", node_name_of(n, to), g->id);
    } else if (!successor_hand_over(n, g, HANDOVER_REQUESTED, to)) {
        resp_error(reply, "BUSY", "a transfer is in progress, or %s is leaving or cannot be reached: retry later",
                   node_name_of(n, to));
    } else {
        resp_simple(reply, "OK");
    }
    return true;
}

void placement_rebalance(struct node *n, struct node_group *g)
{
    struct request *r = request_new(n, g->id, REQUEST_ADMIN, false, request_done_ignore);
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, ADMIN_TRANSFER);
    buf_put_u32(&r->payload, placement_preferred_leader(n, g));
    request_submit(n, r);
}
