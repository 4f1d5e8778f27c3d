/* Rations the log while disks are full (full_disk.h). */
#include "nodes/base_node/routing/full_disk.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

enum { MIB = 1024 * 1024, ENTRY_OVERHEAD_BYTES = 512 };

/* A write is admitted while less than this much of the ration is in use. Reads therefore cannot crowd out renewals, nor
 * renewals deletions. The ration fits into one log segment of the usual 16 MiB, whose rest is left to the operator. */
static const uint64_t LOG_BYTES_MAX[] = {
    [SPACE_LITTLE] = 3 * MIB, [SPACE_RENEWS] = 5 * MIB, [SPACE_FREES] = 6 * MIB, [SPACE_RECLAIMS] = UINT64_MAX};

static bool is_full(struct node *n, node_id_t id)
{
    return id == n->opt.self ? n->space_low : peer_has_condition(n, node_peer_of(n, id), CONDITION_DISK_FULL);
}

/* Returns true if full disks leave the group without a quorum of connected voters that have room. */
static bool blocks_quorum(struct node *n, const struct node_group *g)
{
    const struct consensus_config *c = consensus_config_now(g->consensus);
    uint32_t voters = 0, full = 0, absent = 0;
    for (const struct consensus_member *m = c->members; m < c->members + c->count; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        voters += m->voter;
        full += m->voter && is_full(n, m->id);
        absent += m->voter && m->id != n->opt.self && (p == NULL || !peer_linked(p));
    }
    /* Under PBFT, f reports may be lies. */
    uint32_t faults = faults_tolerated(n->faults, voters);
    bool is_credible = n->space_low || full > (consensus_is_bft(n->opt.protocol) ? faults : 0);
    return is_credible && full + absent > faults;
}

bool full_disk_rations(struct node *n, const struct node_group *g)
{
    return n->space_low || (any_peer_has_condition(n, CONDITION_DISK_FULL) && blocks_quorum(n, g));
}

enum forward_status full_disk_admit(struct node *n, struct node_group *g, enum space_need need, uint64_t bytes)
{
    if (need == SPACE_NONE || (need == SPACE_DEPENDS && !n->space_full)) {
        return FORWARD_OK;
    }
    if (n->space_full || n->ration.log_bytes + (need == SPACE_FREES ? 0 : bytes) >= LOG_BYTES_MAX[need]) {
        bool hands_over =
            !consensus_is_bft(n->opt.protocol) && !blocks_quorum(n, g) && peer_condition_fit_successor(n, g) != 0;
        return hands_over ? FORWARD_NOT_READY : FORWARD_FULL;
    }
    n->ration.log_bytes += bytes + ENTRY_OVERHEAD_BYTES;
    if (g->space.rationed_from == 0) {
        g->space.rationed_from = (g->ticket > g->ticket_proposed ? g->ticket : g->ticket_proposed) + 1;
    }
    return FORWARD_OK;
}

void full_disk_on_padding(struct node *n, uint64_t bytes)
{
    /* The padding of other entries, such as ticks, must not use up the share of deletions. */
    if (n->ration.log_bytes > 0 && n->ration.log_bytes < LOG_BYTES_MAX[SPACE_RENEWS]) {
        n->ration.log_bytes += bytes;
    }
}

void full_disk_describe(struct node *n, const struct node_group *g, struct buf *out)
{
    struct buf names = {0};
    uint32_t count = 0;
    for (const struct consensus_member *m = g->placement.members; m < g->placement.members + g->placement.count; m++) {
        if (is_full(n, m->id)) {
            buf_printf(&names, "%s%s", count++ > 0 ? ", " : "", node_name_of(n, m->id));
        }
    }
    if (count == 0) {
        node_id_t leader = group_leader_hint(n, g);
        buf_append_str(&names, leader != 0 ? node_name_of(n, leader) : "the leader");
    }
    buf_printf(out, count > 1 ? "the disks of %.*s are full" : "the disk of %.*s is full", (int)names.len, names.ptr);
    buf_fini(&names);
}

void full_disk_duty(struct node *n)
{
    bool rations = false;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        bool is_rationed = g->consensus != NULL && full_disk_rations(n, g);
        rations |= is_rationed;
        if (!is_rationed || !g->leads) {
            g->space.rationed_from = 0;
        }
    }
    if (!rations) {
        n->ration = (struct space_ration){0};
        return;
    }
    uint64_t uncovered = space_pinned_log_bytes(n);
    n->ration.log_bytes = uncovered < n->ration.log_bytes ? uncovered : n->ration.log_bytes;
}
