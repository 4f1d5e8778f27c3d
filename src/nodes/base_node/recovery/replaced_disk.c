/* Reports replaced data directories to their nodes, and brings those nodes back (replaced_disk.h).
 *
 * Under Raft, each directory is a server of its own. The replicas count only the one that their configuration names, so
 * a replaced one is a removed server with an intact log, which its leader can add again.
 *
 * Under PBFT, all directories of a node sign with the same key. A replaced one must therefore recover like a lost one,
 * because it does not know the votes of its successor. */
#include "nodes/base_node/recovery/replaced_disk.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/node_state.h"

/* Returns for how long a notice is valid. Peers repeat it several times within that time. */
static uint64_t notice_valid_ms(const struct node *n)
{
    return 10 * (uint64_t)n->opt.election_ms_max;
}

static void send_notice(struct node *n, const struct node_group *g, struct node_peer *p)
{
    static const uint8_t notice[] = {SERVICE_ADMIN, ADMIN_REPLACED_DISK};
    admin_notify(n, p, g->id, slice_of(notice, sizeof notice));
}

static void note_replaced(struct node *n, struct node_group *g)
{
    if (n->now_ms >= g->disk_replaced_until_ms) {
        node_log(n, LOG_ERROR, ABOUT_GROUP(OLD_COPY, g->id),
                 "group %u: DATA_DIR is an old copy, or a volume that this node has replaced since, so it lacks votes "
                 "and writes. It counts again once the other replicas have brought it up to date: start them all, and "
                 "check that the right volume is mounted",
                 g->id);
    }
    g->disk_replaced_until_ms = n->now_ms + notice_valid_ms(n);
}

/* --- Raft */

static bool names_other_disk(const struct node_group *g, node_id_t id, uint64_t disk)
{
    const struct consensus_config *config = consensus_config_now(g->consensus);
    int at = config_find(config, id);
    return at >= 0 && config->members[at].disk != 0 && config->members[at].disk != disk;
}

static void check_against_config(struct node *n, struct node_group *g, struct node_peer *p,
                                 const struct consensus_msg_facts *facts)
{
    /* A candidate checks its own disk, because it may be this replica's configuration that is out of date. */
    if (facts->vote != p->member.id && facts->grants_pre_vote && names_other_disk(g, p->member.id, p->uuid)) {
        send_notice(n, g, p);
        rejoin_asked(n, g, p->member.id); /* One of two voters may then be elected without it. */
    }
}

void replaced_disk_check_own(struct node *n, struct node_group *g)
{
    bool replaced = names_other_disk(g, n->opt.self, n->opt.node_uuid);
    if (replaced != g->disk_replaced) {
        g->disk_replaced = replaced;
        rejoin_update_vote(n, g);
    }
}

void replaced_disk_duty(struct node *n, struct node_group *g)
{
    const struct consensus_config config = *consensus_config_now(g->consensus);
    for (uint32_t i = 0; i < config.count && group_leads(g) && g->ready; i++) {
        struct node_peer *p = config.members[i].disk != 0 ? node_peer_of(n, config.members[i].id) : NULL;
        if (p != NULL && peer_linked(p) && config.members[i].disk != p->uuid) {
            send_notice(n, g, p);
            rejoin_asked(n, g, p->member.id);
        }
    }
}

/* --- PBFT */

/* A directory that votes without having recovered is suspect. This node may only have missed the recovery, however. It
 * assumes so if the peer still votes when the other members have had time to object too. */
static bool check_against_last_voter(struct node *n, const struct node_group *g, struct node_peer *p,
                                     const struct consensus_msg_facts *facts)
{
    struct peer_disks *disks = &p->disks;
    if (disks->voting == p->uuid) {
        return true;
    }
    if (facts->recovers) {
        disks->recovering = p->uuid;
    }
    if (disks->suspected_ms == 0 || node_is_stalled(n)) {
        disks->suspected_ms = n->now_ms;
    }
    bool accepted =
        disks->voting == 0 || disks->recovering == p->uuid || n->now_ms >= disks->suspected_ms + notice_valid_ms(n);
    if (facts->votes && accepted) {
        *disks = (struct peer_disks){.voting = p->uuid};
        cluster_meta_mark_dirty(n);
    } else if (facts->votes) {
        send_notice(n, g, p);
    }
    return accepted;
}

/* Returns true if f + 1 peers have sent the notice, so that one of them is correct. */
static bool notice_is_credible(const struct node *n)
{
    uint32_t count = 0;
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        count += p->disks.notice_ms != 0 && n->now_ms < p->disks.notice_ms + notice_valid_ms(n);
    }
    return count > faults_tolerated(n->faults, n->opt.n_members);
}

/* --- Messages */

bool replaced_disk_admits(struct node *n, struct node_group *g, struct node_peer *p,
                          const struct consensus_msg_facts *facts)
{
    if (consensus_is_bft(n->opt.protocol)) {
        return check_against_last_voter(n, g, p, facts);
    }
    check_against_config(n, g, p, facts);
    return true;
}

void replaced_disk_on_notice(struct node *n, struct node_group *g, struct node_peer *p)
{
    if (!g->hosted || g->amnesiac) {
        return; /* An empty directory differs from the configuration too. */
    }
    p->disks.notice_ms = n->now_ms;
    if (!consensus_is_bft(n->opt.protocol)) {
        note_replaced(n, g);
    } else if (notice_is_credible(n)) {
        note_replaced(n, g);
        consensus_set_may_vote(g->consensus, false);
        group_touch(n, g);
    }
}
