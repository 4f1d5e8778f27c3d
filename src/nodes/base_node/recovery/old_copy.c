/* Detects nodes that run on an old copy of their data directory. Such a directory looks intact, but must be treated
 * like a lost disk (docs/internals/raft.md, "A replica that lost its disk").
 *
 * Every member watches its peers for three signs:
 * - The peer's start count (incarnation) was already used, by this directory or by another process.
 * - The peer started with fewer log blocks than it had reported as durable (the reports are stored on disk).
 * - The peer's log ends before an entry that it had acknowledged to a leader.
 *
 * When notified, the node stops voting in every group and gives its directory a new ID, so that leaders admit it again
 * as a learner. It keeps its entries as far as they match the leader's. */
#include "nodes/base_node/recovery/old_copy.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

enum { PERSIST_INTERVAL_MS = 60000 };

bool old_copy_detect(const struct node_peer *p, const struct peer_hello *h)
{
    if (p->uuid == h->uuid) {
        return h->incarnation < p->incarnation;
    }
    for (size_t i = 0; i < sizeof p->former_disks / sizeof *p->former_disks && p->former_disks[i].uuid != 0; i++) {
        if (p->former_disks[i].uuid == h->uuid) {
            return h->incarnation <= p->former_disks[i].incarnation;
        }
    }
    return false;
}

void old_copy_remember_disk(const struct node *n, struct node_peer *p, const struct peer_hello *h)
{
    if (p->uuid != h->uuid && !consensus_is_bft(n->opt.protocol)) {
        memmove(p->former_disks + 1, p->former_disks, sizeof p->former_disks - sizeof *p->former_disks);
        p->former_disks[0] = (struct former_disk){p->uuid, p->incarnation};
    }
}

void old_copy_send_blocks(struct node *n, struct node_peer *p)
{
    if (p->log_blocks_sent != n->log_blocks && peer_linked(p)) {
        struct peer_msg m = {.kind = PEER_BLOCKS, .u.blocks.durable = n->log_blocks};
        links_send(n, p, &m);
        p->log_blocks_sent = n->log_blocks;
    }
}

void old_copy_on_blocks(struct node_peer *p, uint64_t blocks)
{
    /* The stored count must first be compared with the count that the peer started with, which sets boot_id
     * (cluster_version_receive). A newer report accepted before that would make the peer look like an old copy. */
    p->log_blocks = p->boot_id != 0 ? blocks : p->log_blocks;
}

uint64_t node_peer_blocks(const struct node *n, node_id_t peer, bool on_disk)
{
    const struct node_peer *p = node_peer_of((struct node *)(uintptr_t)n, peer);
    bool written = cluster_meta_is_durable(n, n->meta.seq);
    return p == NULL || (on_disk && !written) ? 0 : on_disk ? p->log_blocks_persisted : p->log_blocks;
}

void old_copy_on_link_down(struct node *n, const struct node_peer *p)
{
    if (p->log_blocks != p->log_blocks_persisted) {
        cluster_meta_mark_dirty(n);
    }
}

void old_copy_persist_blocks(struct node *n)
{
    if (n->now_ms < n->blocks_persist_ms) {
        return;
    }
    n->blocks_persist_ms = n->now_ms + PERSIST_INTERVAL_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        old_copy_on_link_down(n, &n->peers[i]);
    }
}

static void encode_notice(uint64_t disk, struct buf *op)
{
    buf_put_u8(op, SERVICE_ADMIN);
    buf_put_u8(op, ADMIN_OLD_COPY);
    buf_put_u64(op, disk);
}

/* Under PBFT a node ignores the notice, because a faulty peer could use it to take away the votes of correct nodes. */
static void log_old_copy(struct node *n, const struct node_peer *p)
{
    node_log(n, LOG_ERROR, ABOUT_PEER(OLD_COPY, p->member.id),
             "%s runs on an old copy of its data directory, or a second process uses a copy of it: %s", p->member.name,
             consensus_is_bft(n->opt.protocol) ? "stop it, and start it with an empty data directory"
                                               : "telling it to rejoin as if it had lost its disk");
}

void old_copy_refuse(struct node *n, struct link *l, const struct node_peer *p, uint64_t disk)
{
    struct buf op = {0};
    encode_notice(disk, &op);
    links_send_now(n, l, FORWARD_ADMIN, buf_slice(&op));
    buf_fini(&op);
    log_old_copy(n, p);
}

static void send_notice(struct node *n, struct node_peer *p)
{
    struct buf op = {0};
    encode_notice(p->uuid, &op);
    admin_notify(n, p, 0, buf_slice(&op));
    buf_fini(&op);
}

void old_copy_notify(struct node *n, struct node_peer *p)
{
    send_notice(n, p);
    log_old_copy(n, p);
}

void old_copy_duty(struct node *n, struct node_group *g)
{
    struct consensus_peer_status ps[CONSENSUS_MEMBERS_MAX];
    uint32_t count = group_leads(g) ? consensus_peers(g->consensus, ps, CONSENSUS_MEMBERS_MAX) : 0;
    for (uint32_t i = 0; i < count; i++) {
        struct node_peer *p = ps[i].lost_acked_entries ? node_peer_of(n, ps[i].id) : NULL;
        if (p != NULL && peer_linked(p)) {
            send_notice(n, p);
        }
    }
}

void old_copy_on_notice(struct node *n, struct reader *r)
{
    uint64_t disk = reader_u64(r);
    if (!r->ok || disk != n->opt.node_uuid) {
        return; /* The notice is malformed, or refers to an earlier ID of this directory. */
    }
    node_log(n, LOG_ERROR, ABOUT(OLD_COPY),
             "DATA_DIR is an old copy: this node has forgotten votes and writes that it had acknowledged. It rejoins "
             "as if it had lost its disk");
    n->meta.disk = prng_u64(&n->prng) | 1;
    n->opt.node_uuid = n->meta.disk;
    n->origin = node_origin(n->opt.node_uuid, n->opt.incarnation);
    cluster_meta_mark_dirty(n);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (n->groups[i].hosted) {
            rejoin_forgotten(n, &n->groups[i]);
            group_touch(n, &n->groups[i]);
        }
    }
    n->meta.disk_id_changed = true;
}

void old_copy_turn(struct node *n)
{
    if (n->meta.disk_id_changed) {
        /* This includes links that are still in the handshake, whose HELLO carried the old ID. */
        links_drop_all(n, "this node's data directory has a new ID");
    }
    n->meta.disk_id_changed = false;
}
