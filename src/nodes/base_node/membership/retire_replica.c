/* Deletes a replica that was removed from its group, and creates a new one if the group returns to this node.
 *
 * A removed replica never receives the entry that removes it, because the leader stops replicating to it as soon as
 * that entry is appended. The replica therefore queries the leader once the group is placed on other nodes. It
 * trusts the reply if it knows of no leader with a later term and no leader has contacted it since the query. A leader
 * that had added it again, and counted on its log, would have contacted it.
 *
 * Everything but the term is then discarded: first the retirement is logged durably, then the files are deleted, and
 * only then may the group have a replica here again. That replica may not vote until its leader has admitted it
 * (base_node/rejoin.c).
 *
 * Invariants:
 * - E1: Data that a leader may still count on is never deleted.
 * - E2: Nothing is written for the group between its retirement and the deletion of its files.
 * - E3: No request waits for the retired replica for ever: its pending requests are sent to the leader again.
 * - E4: A removed replica is eventually retired. */
#include "nodes/base_node/membership/retire_replica.h"

#include "communication/resp.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/mutant.h"

enum { QUERY_INTERVAL_MS = 1000 };

static void done_query(struct node *n, struct request *r, struct reply a)
{
    struct node_group *g = &n->groups[r->group];
    struct reader in = reader_of(a.bytes);
    struct resp_value v;
    g->retirement.next_query_ms = n->now_ms + QUERY_INTERVAL_MS;
    if (resp_next(&in, &v) && v.type == RT_INT && v.num > 0 && r->arg == g->retirement.leader_msgs_at_query) {
        g->retirement.removed_term = (uint64_t)v.num;
        g->retirement.leader = r->sent_to;
    }
}

static void query_membership(struct node *n, struct node_group *g)
{
    struct request *r = request_new(n, g->id, REQUEST_ADMIN, false, done_query);
    g->retirement.next_query_ms = UINT64_MAX; /* done_query schedules the next query. */
    g->retirement.leader_msgs_at_query = r->arg = g->leader_msgs;
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, ADMIN_IS_MEMBER);
    request_submit(n, r);
}

void retire_reply_is_member(struct node_group *g, uint32_t node, struct buf *reply)
{
    bool is_member = config_find(consensus_config_now(g->consensus), node) >= 0 ||
                     config_find(consensus_config_applied(g->consensus), node) >= 0;
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    resp_u64(reply, g->ready && !is_member && !st.needs_removed_voter ? g->term : 0);
}

static void remove_from_dirty(struct node *n, struct node_group *g)
{
    for (uint32_t i = 0; g->dirty; i++) {
        syn_assert(i < n->n_dirty);
        if (n->dirty[i] == g->id) {
            n->dirty[i] = n->dirty[--n->n_dirty];
            g->dirty = false;
        }
    }
}

static void move_list(struct list *to, struct list *from)
{
    list_init(to);
    while (!list_empty(from)) {
        struct list *it = from->next;
        list_remove(it);
        list_push_back(to, it);
    }
}

/* Resets the group to the state of one that is not hosted, but keeps its placement and its pending requests. */
static void forget_replica(struct node *n, struct node_group *g)
{
    struct consensus_config placement = g->placement;
    struct replica_retirement retirement = g->retirement;
    uint64_t leader_msgs = g->leader_msgs;
    struct list pending[2], chained;
    move_list(&chained, &g->chained);
    for (int w = 0; w < 2; w++) {
        move_list(&pending[w], &g->pending[w]);
    }
    n->held_bytes -= g->held_bytes;
    space_ended(n, g);
    n->n_rejoin_writes -= g->rejoin_log_seq != 0;
    group_unhost(n, g);
    group_init(n, g->id);
    g->placement = placement;
    g->leader = retirement.leader;
    g->term = retirement.removed_term;
    g->retirement = retirement;
    g->leader_msgs = leader_msgs;
    move_list(&g->chained, &chained);
    for (int w = 0; w < 2; w++) {
        move_list(&g->pending[w], &pending[w]);
    }
}

static void retire_replica(struct node *n, struct node_group *g, uint64_t term)
{
    node_open_log_write(n);
    log_put_hard_state(&n->log_buf, g->id, term, 0, STORE_ENDED);
    node_log(n, LOG_INFO, ABOUT_GROUP(REPLICA, g->id),
             "group %u: this node's replica was removed from the group: deleting its data", g->id);
    g->retirement.term = term;
    g->retirement.end_seq = n->log_seq;
    reads_drop(n, g);
    services_call(leader_changed, n, g);
    remove_from_dirty(n, g);
    forget_replica(n, g);
    services_replica_removed(n, g);
    route_leader_changed(n, g); /* Resend the requests that waited for this replica (E3 above). */
}

/* Returns true if the leader's confirmation of the removal is still valid: it is not from a former leader, and no
 * leader has contacted this replica since the query (E1 above). Retirement also waits while a snapshot is being loaded,
 * because late disk reads could be mistaken for those of the next replica. */
static bool may_retire(const struct node_group *g)
{
    return g->retirement.removed_term >= g->retirement.leader_term &&
           g->retirement.leader_msgs_at_query == g->leader_msgs && !g->install.loading;
}

void retire_duty(struct node *n, struct node_group *g)
{
    if (g->retirement.end_seq != 0 && n->log_done >= g->retirement.end_seq) {
        g->retirement.end_seq = 0;
        g->retirement.dropping = true;
        effects_add(n->fx, EF_DROP)->group = g->id;
    }
    if (g->retirement.dropped) {
        g->retirement.dropped = false;
        snapshot_trim(n);
    }
    if (!g->hosted || g->leads || config_find(&g->placement, n->opt.self) >= 0 || !floor_is_reached(n)) {
        return;
    }
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    /* A failed election can raise the replica's own term above the leader's, and the leader never learns that term
     * from a replica that it has removed. Only terms that are known to have had a leader therefore count. */
    uint64_t leader_term = st.leader != 0 ? st.term : st.last_term;
    if (leader_term > g->retirement.leader_term) {
        g->retirement.leader_term = leader_term;
    }
    if (g->retirement.removed_term != 0 && may_retire(g) && !MUTANT("E4")) {
        retire_replica(n, g, st.term);
    } else if (n->now_ms >= g->retirement.next_query_ms) {
        g->retirement.removed_term = 0;
        query_membership(n, g);
    }
}

void retire_on_dropped(struct node_group *g)
{
    syn_assert(g->retirement.dropping && !g->hosted);
    g->retirement.dropping = false;
    g->retirement.dropped = true;
}

bool retire_rehost(struct node *n, struct node_group *g)
{
    if ((g->retirement.end_seq != 0 || g->retirement.dropping) && !MUTANT("E2")) {
        return false; /* The previous replica's files must be deleted first (E2 above). */
    }
    /* The replica starts empty, and its leader will fill it. */
    struct consensus_recovered r = {.term = g->retirement.term};
    g->retirement = (struct replica_retirement){0};
    group_host(n, g, &r);
    rejoin_forgotten(n, g);
    node_log(n, LOG_INFO, ABOUT_GROUP(REPLICA, g->id), "group %u: hosting a replica", g->id);
    return true;
}

bool retire_recovered(struct node_group *g, const struct store_group *sg)
{
    if (sg->commit == STORE_ENDED) {
        g->retirement.term = sg->term;
    }
    return sg->commit == STORE_ENDED;
}
