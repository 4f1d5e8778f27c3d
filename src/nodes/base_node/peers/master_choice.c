/* Chooses the master for Redis Sentinel clients, and exchanges the reports of master_choice.h. */
#include "nodes/base_node/peers/master_choice.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

enum { REPEAT_MS = 5000, REFERRED_BYTES_MAX = 64 * 1024 };

/* Returns the group of database 0. In a sharded cluster it is one of several. */
static const struct node_group *database_0_group(const struct node *n)
{
    return &n->groups[node_name_group(n, SERVICE_CACHE, SLICE_LIT(""))];
}

node_id_t master_choice_for_group(const struct node *n, uint32_t group)
{
    return n->keyspace_layout.single && database_0_group(n)->id == group ? n->master_choice.own.master : 0;
}

/* Returns the current report of this node or a peer, or NULL. */
static const struct master_report *report_of(struct node *n, node_id_t id)
{
    if (id == n->opt.self) {
        return &n->master_choice.own;
    }
    const struct node_peer *p = node_peer_of(n, id);
    return p != NULL && peer_linked(p) && p->master.has_received ? &p->master.received : NULL;
}

enum availability master_choice_availability(struct node *n, node_id_t id)
{
    const struct master_report *report = report_of(n, id);
    return report != NULL ? report->availability : AVAILABILITY_DOWN;
}

bool master_choice_is_current(struct node *n)
{
    uint32_t heard = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        heard += report_of(n, n->opt.members[i].id) != NULL;
    }
    return heard >= members_quorum(n);
}

/* --- The order of succession */

/* Under PBFT, returns true for the primaries of the f views before the current one. A quorum has given up on them,
 * which counts for more than what they report about themselves. */
static bool is_deposed(const struct node *n, node_id_t id)
{
    uint32_t size = n->opt.n_members, rank = 0;
    if (!consensus_is_bft(n->opt.protocol) || n->groups[0].term == 0) {
        return false;
    }
    for (uint32_t i = 0; i < size; i++) {
        rank += n->opt.members[i].id < id;
    }
    uint64_t view = n->groups[0].term - 1, views_ago = (view + size - rank) % size;
    return views_ago > 0 && views_ago <= view && views_ago <= faults_tolerated(n->faults, size);
}

static bool is_up(struct node *n, node_id_t id)
{
    return node_is_member(n, id) && master_choice_availability(n, id) == AVAILABILITY_UP && !is_deposed(n, id);
}

static bool is_beyond_partition(struct node *n, node_id_t id)
{
    const struct node_peer *p = node_peer_of(n, id);
    return node_is_member(n, id) && p != NULL && !peer_linked(p) && p->resp_port != 0 && !is_deposed(n, id);
}

/* Returns the first node from `first` on that `accepts` accepts, or 0. The replicas of database 0 come before the other
 * members. The order does not depend on who wins an election, so even a node that is cut off knows it. */
static node_id_t next_in_line(struct node *n, node_id_t first, bool (*accepts)(struct node *n, node_id_t id))
{
    if (accepts(n, first)) {
        return first;
    }
    const struct consensus_config *replicas = &database_0_group(n)->placement;
    int start = config_find(replicas, first) + 1;
    for (uint32_t i = 0; i < replicas->count; i++) {
        node_id_t id = replicas->members[((uint32_t)start + i) % replicas->count].id;
        if (accepts(n, id)) {
            return id;
        }
    }
    node_id_t lowest = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        node_id_t id = n->opt.members[i].id;
        lowest = (lowest == 0 || id < lowest) && accepts(n, id) ? id : lowest;
    }
    return lowest;
}

node_id_t master_choice_predict(struct node *n)
{
    return next_in_line(n, n->master_choice.own.master, is_beyond_partition);
}

/* --- Agreement */

static bool same_choice(const struct master_report *a, const struct master_report *b)
{
    return a->epoch == b->epoch && a->master == b->master;
}

static bool is_newer(const struct master_report *a, const struct master_report *b)
{
    return a->epoch != b->epoch ? a->epoch > b->epoch : a->master < b->master;
}

/* Returns true if at least one correct member reports this choice. Under PBFT that takes f + 1 reports, or a faulty
 * node could attract all clients. */
static bool is_credible(struct node *n, const struct master_report *choice)
{
    if (!consensus_is_bft(n->opt.protocol)) {
        return true;
    }
    uint32_t reports = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct master_report *report = report_of(n, n->opt.members[i].id);
        reports += report != NULL && same_choice(report, choice);
    }
    return reports > faults_tolerated(n->faults, n->opt.n_members);
}

/* Adopts the newest credible choice. Under PBFT a node also gives up a choice that too few others share. */
static void adopt_from_peers(struct node *n, struct master_report *own)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct master_report *theirs = report_of(n, n->opt.members[i].id);
        if (theirs == NULL || theirs->master == 0 || same_choice(theirs, own) || !is_credible(n, theirs)) {
            continue;
        }
        if (is_newer(theirs, own) || (!is_credible(n, own) && !theirs->suspects && is_up(n, theirs->master))) {
            own->epoch = theirs->epoch;
            own->master = theirs->master;
        }
    }
}

/* Returns true if the master must be replaced: it is this node and is not up, or a quorum has given up on it. One
 * broken link is therefore no reason. */
static bool has_failed(struct node *n, const struct master_report *own)
{
    if (is_up(n, own->master)) {
        return false;
    }
    uint32_t votes = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct master_report *report = report_of(n, n->opt.members[i].id);
        votes +=
            report != NULL && (report == own || (same_choice(report, own) ? report->suspects : is_newer(report, own)));
    }
    return own->master == n->opt.self || votes >= members_quorum(n);
}

static void revise(struct node *n, struct master_report *own)
{
    adopt_from_peers(n, own);
    if ((own->master == 0 || has_failed(n, own)) && master_choice_is_current(n)) {
        node_id_t first = own->master != 0 ? own->master : group_leader_hint(n, database_0_group(n));
        node_id_t next = next_in_line(n, first, is_up);
        if (next != 0 && next != own->master) {
            own->epoch++;
            own->master = next;
        }
    }
    own->suspects = own->master != 0 && !is_up(n, own->master);
}

node_id_t master_choice_confirmed(struct node *n)
{
    const struct master_report *own = &n->master_choice.own;
    return master_choice_is_current(n) && !has_failed(n, own) ? own->master : 0;
}

/* --- Messages */

static bool send_report(struct node *n, struct node_peer *p, const struct master_report *report)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_MASTER);
    buf_put_u64(&op, report->epoch);
    buf_put_u32(&op, report->master);
    buf_put_u8(&op, report->suspects);
    buf_put_u8(&op, (uint8_t)report->availability);
    bool sent = admin_notify(n, p, 0, buf_slice(&op));
    buf_fini(&op);
    return sent;
}

void master_choice_update(struct node *n)
{
    struct master_choice *m = &n->master_choice;
    if (m->wanted && n->begun) {
        revise(n, &m->own);
    }
    if (m->own.master != m->sent.master) {
        node_log(n, LOG_INFO, ABOUT_PEER(SENTINEL_MASTER, m->own.master), "naming %s as the master to Sentinel clients",
                 node_name_of(n, m->own.master));
    }
    bool due = !same_choice(&m->own, &m->sent) || m->own.suspects != m->sent.suspects ||
               m->own.availability != m->sent.availability || (m->wanted && n->now_ms >= m->sent_ms + REPEAT_MS);
    if (due) {
        m->sent = m->own;
        m->sent_ms = n->now_ms;
    }
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (peer_linked(p) && (due || !p->master.has_sent)) {
            p->master.has_sent = send_report(n, p, &m->own);
        }
    }
}

void master_choice_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    uint64_t epoch = reader_u64(r);
    node_id_t master = reader_u32(r);
    bool suspects = reader_u8(r) != 0;
    uint8_t availability = reader_u8(r);
    if (!r->ok || availability > AVAILABILITY_DRAINING) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    p->master.received = (struct master_report){epoch, master, suspects, (enum availability)availability};
    p->master.has_received = true;
    n->master_choice.wanted |= master != 0;
    master_choice_update(n);
}

void master_choice_refer(struct node *n, slice_t host)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_REFERRAL);
    buf_put_bytes(&op, host);
    admin_notify(n, node_peer_of(n, n->master_choice.own.master), 0, buf_slice(&op));
    buf_fini(&op);
}

void master_choice_receive_referral(struct node *n, struct reader *r)
{
    slice_t host = reader_bytes(r);
    if (r->ok && n->master_choice.referred.len + host.len < REFERRED_BYTES_MAX) {
        buf_put_bytes(&n->master_choice.referred, host);
    }
}
