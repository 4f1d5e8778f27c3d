/* Raises the cluster version, and keeps programs that do not support it out of the cluster.
 *
 * Invariants:
 * - A group's cluster version never decreases.
 * - After the bootstrap, the cluster version rises above the floor (version_floor.h) only by an entry of group 0 that
 *   every member could apply when it was written. The leaders of the other groups follow when they learn of it. */
#include "nodes/base_node/membership/cluster_version.h"

#include "communication/resp.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/announced_address.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/version_reports.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

#include <inttypes.h>
#include <stdio.h>

enum { ENGINE_RETRY_MS = 2000 };
enum { EXIT_TOO_OLD = 65 /* EX_DATAERR, which is also used for a data directory of a newer version. */ };

uint32_t cluster_version_of(const struct node *n, const struct node_group *g)
{
    return g->cluster_version > n->cluster_version ? g->cluster_version : n->cluster_version;
}

/* All peers are notified, because some of them have no replica of group 0 to learn the version from. */
void cluster_version_raise(struct node *n, uint32_t version)
{
    if (version <= n->cluster_version || version_reports_await_snapshot(n)) {
        return;
    }
    bool was_below_floor = !floor_is_reached(n);
    n->cluster_version = version;
    if (was_below_floor && floor_is_reached(n)) {
        floor_on_reached(n);
    }
    schedule_mark_all(n);
    doors_version_changed(n);
    placement_compute(n);
    cluster_meta_mark_dirty(n);
    node_log(n, n->opt.is_gateway ? LOG_DEBUG : LOG_INFO, ABOUT(VERSION),
             "the cluster has version %u now: nodes that run older releases can no longer join it", version);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}

void cluster_version_halt(struct node *n, const char *why)
{
    n->version_too_old = true;
    node_log(n, LOG_ERROR, ABOUT(VERSION), "%s", why);
    effects_add(n->fx, EF_STOP)->value = EXIT_TOO_OLD;
}

bool cluster_version_advance(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms)
{
    if (version > n->opt.version_max) {
        cluster_version_halt(n, "the cluster version is newer than this program supports: upgrade this node");
        return false;
    }
    if (version > g->cluster_version) {
        g->cluster_version = version;
        group_set_version(g->machine, version, time_ms);
        if (g->id == 0) {
            cluster_version_raise(n, version);
        }
    }
    return true;
}

void cluster_version_note_acl(struct node *n, uint64_t acl_version)
{
    bool first = n->acl_version == 0 && acl_version > 0;
    n->acl_version = acl_version > n->acl_version ? acl_version : n->acl_version;
    if (!first) {
        return;
    }
    cluster_meta_mark_dirty(n);
    /* Tell the peers that users exist, so that even one that cannot reach the leader of group 0 learns that its access
     * rules are out of date. */
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}

void cluster_version_send(struct node *n, struct node_peer *p)
{
    if (n->opt.is_gateway) {
        return; /* Members accept this report only from each other. */
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_VERSION);
    buf_put_u32(&op, n->opt.version_max);
    buf_put_u32(&op, n->cluster_version);
    buf_put_u64(&op, n->boot_id);
    buf_put_u32(&op, n->opt.replication_factor);
    buf_put_u32(&op, n->replication.current);
    buf_put_u64(&op, n->replication.epoch);
    buf_put_u64(&op, n->opt.log_blocks);
    size_t types_at = op.len;
    node_types_encode(n, &op);
    if (op.len == types_at) {
        buf_put_u32(&op, layout_all_services());
    }
    buf_put_u64(&op, n->acl_version);
    buf_put_u64(&op, n->opt.script_fingerprint);
    zones_encode_setting(n, &op);
    announced_address_encode(n, &op);
    processors_encode(n, &op);
    admin_send(n, p, 0, buf_slice(&op));
    buf_fini(&op);
}

/* Closes the link to a peer whose Lua engine computes different results, because the replicas would diverge. Both ends
 * detect the difference in the first message after HELLO, before either has handled an entry from the other. */
static void refuse_peer(struct node *n, struct node_peer *p, const char *why)
{
    metrics_refused(&n->metrics, REFUSED_PEER_ENGINE);
    links_flush(n); /* The peer needs this node's report to log the reason too. */
    links_drop(n, p, why);
    p->dial_at_ms = p->dial_at_ms != UINT64_MAX ? n->now_ms + ENGINE_RETRY_MS : UINT64_MAX;
}

static void refuse_engine(struct node *n, struct node_peer *p, uint64_t theirs, uint64_t own)
{
    char why[200];
    snprintf(why, sizeof why,
             "its script engine computes different results (fingerprint %016" PRIx64 ", here %016" PRIx64
             "): install the same package on all nodes",
             theirs, own);
    refuse_peer(n, p, why);
}

bool cluster_version_check_peer(struct node *n, struct node_peer *p)
{
    char why[PROCESSOR_REFUSAL_BYTES];
    bool refused = processors_refuse(n, p, why);
    if (refused) {
        refuse_peer(n, p, why);
    }
    return !refused;
}

void cluster_version_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    uint32_t peer_max = reader_u32(r), cluster = reader_u32(r);
    uint64_t boot_id = reader_u64(r);
    uint32_t configured_factor = reader_u32(r), factor = reader_u32(r);
    /* Newer programs may append further fields, so trailing bytes are not an error. */
    uint64_t factor_epoch = reader_u64(r), blocks_at_start = reader_u64(r);
    if (!r->ok || peer_max < CLUSTER_VERSION_FLOOR || cluster > peer_max) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    p->version_max = peer_max;
    node_types_decode(p, r);
    uint64_t acl_version = reader_left(r) >= 8 ? reader_u64(r) : 0;
    uint64_t engine = reader_left(r) >= 8 ? reader_u64(r) : 0;
    zones_decode_setting(p, r);
    announced_address_decode(p, r);
    processors_decode(p, r);
    if (engine != n->opt.script_fingerprint) {
        refuse_engine(n, p, engine, n->opt.script_fingerprint);
        return;
    }
    if (p->processor.kind != PROCESSOR_UNKNOWN && p->processor.fingerprint != n->opt.portable_fingerprint) {
        refuse_engine(n, p, p->processor.fingerprint, n->opt.portable_fingerprint);
        return;
    }
    if (!cluster_version_check_peer(n, p)) {
        return;
    }
    n->divergence.repeat_ms = 0; /* The peer has none of this node's digests yet, so send them all again. */
    bool is_other_process =
        /* Two processes report the same start count for one data directory, so one of them runs on a copy. */
        p->boot_id != 0 && p->boot_id != boot_id;
    if (is_other_process || (p->boot_id == 0 && blocks_at_start < p->log_blocks && !MUTANT("F14"))) {
        links_reject_old_copy(n, p);
        return;
    }
    if (p->boot_id == 0) {
        p->boot_id = boot_id;
        cluster_meta_mark_dirty(n);
    }
    /* Poll at once, so that the peer's wall clock is known before its vote can make this node a leader, which needs
     * that clock to measure downtime. */
    wall_clock_poll(n, p);
    if (consensus_is_bft(n->opt.protocol)) {
        return; /* Under PBFT one peer is not trusted. The remaining facts come from the log. */
    }
    if (cluster >= CLUSTER_VERSION_FLOOR && cluster <= n->opt.version_max) {
        cluster_version_raise(n, cluster);
    } else if (cluster < CLUSTER_VERSION_FLOOR && floor_is_reached(n)) {
        /* The peer stays dormant until it has this node's report, which may have been lost. */
        cluster_version_send(n, p);
    }
    replication_factor_receive(n, p, configured_factor, factor, factor_epoch);
    cluster_version_note_acl(n, acl_version);
}

uint32_t cluster_version_reported(slice_t arguments)
{
    struct reader r = reader_of(arguments);
    uint32_t peer_max = reader_u32(&r), cluster = reader_u32(&r);
    reader_pass(&r, 3 * sizeof(uint64_t) + 2 * sizeof(uint32_t)); /* Every release sends these further fields. */
    return r.ok && cluster <= peer_max ? peer_max : 0;
}

/* Returns the name of the first member that is not linked or does not support `version`, or NULL if there is none.
 * *unreachable is set if that member is not linked. */
static const char *first_member_lacking(struct node *n, uint32_t version, bool *unreachable)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        const struct node_peer *p = m->id == n->opt.self ? NULL : node_peer_of(n, m->id);
        *unreachable = m->id != n->opt.self && (p == NULL || !peer_linked(p));
        if (*unreachable || (p != NULL && p->version_max < version)) {
            return m->name;
        }
    }
    return NULL;
}

uint32_t cluster_version_supported(struct node *n)
{
    bool unreachable;
    uint32_t version = n->opt.version_max;
    while (version > n->cluster_version && first_member_lacking(n, version, &unreachable) != NULL) {
        version--;
    }
    return version;
}

static void refuse_older(struct buf *reply, const char *name, uint32_t version)
{
    resp_error(reply, "ERR", "%s does not yet support cluster version %u: upgrade that node first", name, version);
}

bool cluster_version_leader_is_older(struct node *n, struct buf *reply)
{
    const struct node_peer *p = node_peer_of(n, n->groups[0].leader);
    if (p == NULL || !peer_linked(p) || p->version_max >= n->opt.version_max) {
        return false;
    }
    refuse_older(reply, p->member.name, n->opt.version_max);
    return true;
}

bool cluster_version_propose(struct node *n, struct node_group *g, uint32_t version)
{
    static const uint8_t op[] = {SERVICE_META, META_UPGRADE};
    uint64_t index;
    return group_propose_versioned(n, g, version, slice_of(op, sizeof op), &index) == PROPOSE_OK;
}

bool cluster_version_upgrade(struct node *n, struct node_group *g, struct buf *reply)
{
    bool unreachable;
    uint32_t version = n->opt.version_max;
    const char *name = first_member_lacking(n, version, &unreachable);
    if (n->cluster_version >= version) {
        resp_simple(reply, "OK");
        return true;
    }
    if (n->upgrade_term == g->term) {
        return false;
    }
    if (name != NULL && unreachable) {
        resp_error(reply, "BUSY",
                   "%s cannot be reached, and every member must support version %u: start or remove it, and then retry",
                   name, version);
        return true;
    }
    if (name != NULL) {
        refuse_older(reply, name, version);
        return true;
    }
    struct buf older = {0};
    if (gateways_name_older(n, version, &older)) {
        resp_error(reply, "ERR", "these gateways do not yet support cluster version %u, so upgrade them first: %.*s",
                   version, (int)older.len, (const char *)older.ptr);
        buf_fini(&older);
        return true;
    }
    if (g->ready && consensus_is_bft(n->opt.protocol)) {
        version_reports_request(n, g, version);
    } else if (g->ready && cluster_version_propose(n, g, version)) {
        n->upgrade_term = g->term;
    }
    return false;
}
