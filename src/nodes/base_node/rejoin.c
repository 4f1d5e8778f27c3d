/* A replica that lost its disk, or never had one, and how it gets its vote.
 *
 * It may have voted and acknowledged what it no longer knows (P8): until it has rejoined it neither votes nor counts, and says so on
 * disk (GROUP_AMNESIAC). It asks its leader to be a learner with the disk it has now; once it has applied a configuration that
 * names this disk it is whole again: a learner's configuration is committed without it, by a majority of the others in a term at
 * least as high as any in which a forgotten vote could still elect somebody, and all that it forgot lies before (docs/internals/raft.md).
 * Configurations that name no disk, or an older one, prove nothing: they may be read again from the log. One that names this disk may be read again,
 * too, by a replica that was removed and came back (base_node/membership/retire_replica.c): so it is whole only with an entry of its own term, and then votes for nobody
 * who stood in that term or before, since their logs are older.
 * How a wholly new cluster begins is bootstrap.c's. */
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

enum { REJOIN_EVERY_MS = 300 };

bool rejoin_remembers(const struct store_group *sg)
{
    return sg->exists && (sg->vote != GROUP_AMNESIAC || sg->term > 0 || sg->n_entries > 0 || sg->snapshot_index > 0);
}

/* Replaces the recovered hard state; the records of a turn are one write, all of it or nothing. */
static void put_hard_state(struct node *n, struct node_group *g, node_id_t vote)
{
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    node_open_log_write(n);
    log_put_hard_state(&n->log_buf, g->id, st.term, vote, st.commit);
}

void rejoin_forgotten(struct node *n, struct node_group *g)
{
    g->amnesiac = true;
    consensus_set_may_vote(g->consensus, false);
    put_hard_state(n, g, GROUP_AMNESIAC);
}

/* An amnesiac replica has not voted in any term, so there is no vote to keep. */
static void remember(struct node *n, struct node_group *g)
{
    g->amnesiac = false;
    put_hard_state(n, g, 0);
    g->rejoin_log_seq = n->log_seq;
    n->n_rejoin_writes++;
}

void rejoin_update_vote(const struct node *n, struct node_group *g)
{
    bool is_dormant = restored_is_dormant(n) || floor_is_dormant(n);
    consensus_set_may_vote(g->consensus, !is_dormant && !g->amnesiac && g->rejoin_log_seq == 0 && !g->disk_replaced);
}

/* Only now it may vote and be counted: were its disk still to say that it forgets, a leader could make a voter of it that the next start takes back. */
void rejoin_persisted(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups && n->n_rejoin_writes > 0; i++) {
        struct node_group *g = &n->groups[i];
        if (g->rejoin_log_seq != 0 && g->rejoin_log_seq <= n->log_done) {
            g->rejoin_log_seq = 0;
            n->n_rejoin_writes--;
            rejoin_update_vote(n, g);
            group_touch(n, g);
        }
    }
}

void rejoin_config_seen(struct node *n, struct node_group *g)
{
    if (!g->amnesiac) {
        return;
    }
    const struct consensus_config *c = consensus_config_applied(g->consensus);
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    int at = config_find(c, n->opt.self);
    if (at >= 0 && c->members[at].disk == n->opt.node_uuid && st.last_term == st.term) {
        remember(n, g);
        node_log(n, LOG_INFO, ABOUT_GROUP(CATCH_UP, g->id), "group %u: rejoined with an empty disk, and may vote when the leader says so", g->id);
    }
}

bool group_is_whole(const struct node *n, const struct node_group *g)
{
    if (g->consensus == NULL) {
        return false; /* nothing is known before the first event */
    }
    const struct consensus_config *c = consensus_config_now(g->consensus);
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    int at = config_find(c, n->opt.self);
    return !g->amnesiac && !g->disk_replaced && !st.lost && (at < 0 || c->members[at].voter);
}

bool group_is_awaited(const struct node *n, const struct node_group *g)
{
    return (n->fresh || g->leader == 0 || n->meta.restored.phase != RESTORE_OVER) && !g->hosted && config_find(&g->placement, n->opt.self) >= 0;
}

bool node_is_whole(const struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (group_is_awaited(n, g) || (g->hosted && !group_is_whole(n, g))) {
            return false;
        }
    }
    return true;
}

static void send_request(struct node *n, const struct node_group *g, struct node_peer *to)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_REJOIN);
    buf_put_u32(&op, n->opt.self);
    admin_notify(n, to, g->id, buf_slice(&op));
    buf_fini(&op);
}

void rejoin_report_no_replica(struct node *n, const struct node_group *g, struct node_peer *to)
{
    send_request(n, g, to);
}

void rejoin_ask(struct node *n, struct node_group *g)
{
    if (!(g->amnesiac || g->disk_replaced) || n->now_ms < g->rejoin_retry_ms) {
        return;
    }
    g->rejoin_retry_ms = n->now_ms + REJOIN_EVERY_MS;
    rejoin_config_seen(n, g);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (!peer_linked(p)) {
            continue;
        }
        send_request(n, g, p); /* whoever leads acts on it; the others answer that they do not */
    }
}

static void admit(struct node *n, struct node_group *g, node_id_t who)
{
    struct consensus_config next = *consensus_config_now(g->consensus);
    const struct node_peer *p = node_peer_of(n, who);
    struct consensus_peer_status ps;
    int at = config_find(&next, who);
    if (!replica_status(g, who, &ps) || !ps.amnesiac) {
        return; /* it asked before it heard that the cluster is new */
    }
    if (p == NULL || p->uuid == 0 || at < 0 || next.members[at].disk == p->uuid) {
        return;
    }
    next.members[at].voter = false;
    next.members[at].disk = p->uuid;
    if (replicas_have_quorum(n, g, &next)) {
        replicas_change(n, g, &next, "making a learner of the empty replica on", who);
    }
}

void rejoin_asked(struct node *n, struct node_group *g, node_id_t who)
{
    if (group_leads(g) && g->ready) {
        admit(n, g, who);
    }
    /* In an old log, a leader may have removed one of two voters in a single step, possibly without that replica's
     * knowledge. The replica must then not be elected, because the other voter went on alone. So a replica that the
     * placement no longer names takes part only if it has itself applied an entry of a later version. */
    bool takes_part = config_find(&g->placement, n->opt.self) >= 0 || g->cluster_version >= FEATURE_TWO_VOTER_RECOVERY;
    const struct node_peer *p = node_peer_of(n, who);
    if (g->hosted && g->consensus != NULL && takes_part && p != NULL && p->uuid != 0) {
        consensus_voter_lost(g->consensus, who, p->uuid);
    }
}
