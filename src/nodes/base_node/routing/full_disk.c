/* Rations the log while disks are full (full_disk.h). */
#include "nodes/base_node/routing/full_disk.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/node_state.h"

enum { MIB = 1024 * 1024, ENTRY_OVERHEAD_BYTES = 512 };

/* A write is admitted while less than this much of the ration is in use. Reads therefore cannot crowd out renewals, nor
 * renewals deletions. Only bulk deletions may use the rest of the log, and its end if that comes first. */
static const uint64_t LOG_BYTES_MAX[] = {[SPACE_LITTLE] = 3 * MIB, [SPACE_RENEWS] = 5 * MIB, [SPACE_FREES] = 6 * MIB};

/* `how` is CONDITION_DISK_FULL or CONDITION_LOG_ENDS. */
static bool is_full(struct node *n, node_id_t id, enum peer_condition how)
{
    bool own = how == CONDITION_DISK_FULL ? n->space_low : n->log_ends;
    return id == n->opt.self ? own : peer_has_condition(n, node_peer_of(n, id), how);
}

/* Returns true if full disks leave the group without a quorum of connected voters that have room. */
static bool blocks_quorum(struct node *n, const struct node_group *g, enum peer_condition how)
{
    const struct consensus_config *c = consensus_config_now(g->consensus);
    uint32_t voters = 0, full = 0, absent = 0;
    for (const struct consensus_member *m = c->members; m < c->members + c->count; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        voters += m->voter;
        full += m->voter && is_full(n, m->id, how);
        absent += m->voter && m->id != n->opt.self && (p == NULL || !peer_linked(p));
    }
    /* Under PBFT, f reports may be lies. */
    uint32_t faults = faults_tolerated(n->faults, voters);
    bool is_credible = is_full(n, n->opt.self, how) || full > (consensus_is_bft(n->opt.protocol) ? faults : 0);
    return is_credible && full + absent > faults;
}

bool full_disk_rations(struct node *n, const struct node_group *g)
{
    return n->space_low || (any_peer_has_condition(n, CONDITION_DISK_FULL) && blocks_quorum(n, g, CONDITION_DISK_FULL));
}

uint64_t full_disk_lock_growth(struct node *n)
{
    uint64_t bytes = 1; /* In the ration, 0 means that nothing has been measured. */
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        const void *locks = g->machine[SERVICE_LOCKS];
        bytes += locks != NULL ? service_by_id(SERVICE_LOCKS)->machine->snapshot_bytes(locks) : 0;
    }
    n->ration.lock_bytes = n->ration.lock_bytes != 0 ? n->ration.lock_bytes : bytes;
    return bytes > n->ration.lock_bytes ? bytes - n->ration.lock_bytes : 0;
}

enum space_need full_disk_classify(struct node *n, const struct node_group *g, slice_t payload)
{
    const struct service *s = service_by_id(payload.ptr[0]);
    enum space_need need = s == NULL || s->space_needed == NULL ? SPACE_CONSUMES : s->space_needed(payload);
    if (need != SPACE_LITTLE || s->id != SERVICE_LOCKS || g == NULL) {
        return need;
    }
    return full_disk_lock_growth(n) < TOTAL_GROWTH_BYTES ? need : SPACE_CONSUMES;
}

enum forward_status full_disk_admit(struct node *n, struct node_group *g, enum space_need need, uint64_t bytes)
{
    if (need == SPACE_NONE || (need == SPACE_DEPENDS && !n->space_full)) {
        return FORWARD_OK;
    }
    bool is_used_up = !n->space_full && need != SPACE_BULK_DELETION &&
                      (n->ration.log_bytes + (need == SPACE_FREES ? 0 : bytes) >= LOG_BYTES_MAX[need] || n->log_ends ||
                       blocks_quorum(n, g, CONDITION_LOG_ENDS));
    if (n->space_full || is_used_up) {
        /* If the others have a quorum with room, one of them takes over, even if none is ready to just now. */
        bool hands_over = !consensus_is_bft(n->opt.protocol) && !blocks_quorum(n, g, CONDITION_DISK_FULL);
        return hands_over ? FORWARD_NOT_READY : FORWARD_FULL;
    }
    n->ration.log_bytes += bytes + ENTRY_OVERHEAD_BYTES;
    if (g->space.rationed_from == 0) {
        g->space.rationed_from = (g->ticket > g->ticket_proposed ? g->ticket : g->ticket_proposed) + 1;
        g->space.rationed_estimate = space_estimate_state(g);
    }
    return FORWARD_OK;
}

enum { BURST_MS = 50 };

/* Returns by how many bytes the admitted writes are ahead of the pace. */
static uint64_t bytes_ahead(const struct node *n)
{
    enum { WAIT_MS_MAX = 3000 };
    const struct disk_sharing *s = &n->disk_sharing;
    uint64_t elapsed_ms = n->now_ms - s->paced_ms, paid = elapsed_ms * s->pace_bytes_per_ms;
    return elapsed_ms < WAIT_MS_MAX && paid < s->admitted_bytes ? s->admitted_bytes - paid : 0;
}

uint64_t full_disk_paced_room(const struct node *n)
{
    uint64_t burst = BURST_MS * n->disk_sharing.pace_bytes_per_ms, ahead = bytes_ahead(n);
    return n->disk.is_undecided ? 0 : burst == 0 ? UINT64_MAX : ahead > burst ? 0 : burst - ahead + 1;
}

bool full_disk_delays(struct node *n, slice_t payload)
{
    enum { SHORT_BYTES = 1024 };
    struct disk_sharing *s = &n->disk_sharing;
    if (n->disk.is_undecided && payload.ptr[0] == SERVICE_ENGINE) {
        return true;
    }
    if (payload.len <= SHORT_BYTES || payload.ptr[0] == SERVICE_LOCKS || s->pace_bytes_per_ms == 0) {
        return false;
    }
    uint64_t ahead = bytes_ahead(n);
    if (ahead > BURST_MS * s->pace_bytes_per_ms) {
        return true;
    }
    s->admitted_bytes = ahead + payload.len;
    s->paced_ms = n->now_ms;
    return false;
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
        if (is_full(n, m->id, CONDITION_DISK_FULL)) {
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
