/* Bootstraps a new cluster exactly once, by an agreement of all members of CLUSTER_NODES before any group exists.
 *
 * A node with an empty data directory hosts nothing. It sends its peers a key, which is a hash of the member list and
 * the replication factor, and a hash of the set of data directories that have reported the same key. When all members
 * report the same key and the same set, the node seals the set by storing it in the cluster metadata. Each group's log
 * then starts with the configuration that follows from the set.
 *
 * A node that has sealed a set never proposes another, and replies to proposals with the sealed set. An initial member
 * that missed some proposals finds its own data directory in that reply, and bootstraps too. A node that does not find
 * its directory is new or has lost its disk, and waits until a leader admits it (base_node/rejoin.c).
 *
 * Nodes that have each restored a share of a backup agree in the same way before they start their replicas. A node that
 * is restored a second time is thus not in the set, and never leads a second copy of its groups.
 *
 * Invariants:
 * - F1: Of two sets that share an existing data directory, at most one is sealed.
 * - F2: A group's first entry is the same on all nodes, because it follows from the key alone.
 * - F3: A member never bootstraps if its data directory may have held a vote or an acknowledged entry. */
#include "nodes/base_node/membership/bootstrap.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdio.h>
#include <stdlib.h>

/* A PBFT cluster that was restored from a backup answers with BOOTSTRAP_RESTORED instead of BOOTSTRAP_DONE. That
 * message has the cluster's ID in place of the key, and its first log index in place of the set's hash. A restored
 * Raft cluster answers with BOOTSTRAP_DONE, and puts twice its restore_phase in place of that hash, which is odd. */
enum { BOOTSTRAP_PROPOSE = 1, BOOTSTRAP_DONE = 2, BOOTSTRAP_RESTORED = 3 };
enum { SEND_INTERVAL_MS = 300, WARN_INTERVAL_MS = 10000, EXIT_DATA = 65 };

/* The bit in which the bootstrap keys of nodes with different values of STREAMS_WITH differ. */
enum { STREAMS_KEY_BIT = 2 };

static int compare_by_node(const void *a, const void *b)
{
    const struct initial_member *x = a, *y = b;
    return x->node < y->node ? -1 : x->node > y->node;
}

static uint64_t own_disk(const struct node *n)
{
    return n->opt.node_uuid;
}

static bool has_restored_share(const struct node *n)
{
    return n->meta.restored.phase == RESTORE_AGREEING;
}

/* Lists this node and the linked members that proposed the same `key` (see bootstrap_key), with their current data
 * directories, in ascending order of ID. Returns their number. */
static uint32_t collect_members(struct node *n, uint64_t key, struct initial_member out[NODE_MEMBERS_MAX])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        node_id_t id = n->opt.members[i].id;
        const struct node_peer *p = node_peer_of(n, id);
        if (id == n->opt.self) {
            out[count++] =
                (struct initial_member){.node = id, .disk = own_disk(n), .services = node_types_configured(n)};
        } else if (p != NULL && peer_linked(p) && p->bootstrap.key == key) {
            out[count++] = (struct initial_member){
                .node = id, .disk = p->uuid, .services = p->services != 0 ? p->services : layout_all_services()};
        }
    }
    for (uint32_t i = 0; i < count && has_restored_share(n); i++) {
        out[i].services = layout_all_services(); /* The service layout is that of the backup. */
    }
    qsort(out, count, sizeof *out, compare_by_node);
    return count;
}

/* Returns the bootstrap key, a nonzero hash of the member IDs, REPLICATION_FACTOR and STREAMS_WITH. The other settings
 * that must match on all nodes were already compared in HELLO. */
static uint64_t bootstrap_key(const struct node *n)
{
    struct initial_member all[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        all[i].node = n->opt.members[i].id;
    }
    qsort(all, n->opt.n_members, sizeof *all, compare_by_node);
    uint64_t h = hash_u64(n->opt.replication_factor);
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        h = hash_u64(h ^ all[i].node);
    }
    if (has_restored_share(n)) {
        return hash_u64(h ^ n->cluster_id) | 1; /* An empty node must not count, because its share would be missing. */
    }
    return (h | 1) ^ (n->opt.streams_with_keys ? STREAMS_KEY_BIT : 0);
}

/* The hash covers the keyspace layout, so that a set is sealed only if all members have the same one. */
static uint64_t hash_member_set(const struct node *n, const struct initial_member *d, uint32_t count)
{
    uint64_t h = n->keyspace_layout.single;
    for (uint32_t i = 0; i < count; i++) {
        h = hash_u64(h ^ d[i].node ^ hash_u64(d[i].disk));
        h = d[i].services != layout_all_services() ? hash_u64(h ^ d[i].services) : h;
    }
    return h | 1;
}

static void send_state(struct node *n, struct node_peer *p, uint8_t code)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_BOOTSTRAP);
    buf_put_u8(&op, code);
    buf_put_u64(&op, code == BOOTSTRAP_RESTORED ? n->cluster_id : bootstrap_key(n));
    uint64_t phase = code == BOOTSTRAP_DONE ? n->meta.restored.phase : RESTORE_OVER;
    uint64_t set = phase != RESTORE_OVER ? 2 * phase : n->bootstrap.set_hash;
    buf_put_u64(&op, code == BOOTSTRAP_RESTORED ? n->meta.first_index : set);
    uint32_t count = code == BOOTSTRAP_DONE ? n->meta.n_initial_members : 0;
    buf_put_u32(&op, code == BOOTSTRAP_DONE ? n->meta.replicas : (uint32_t)keyspace_layout_offer(n));
    buf_put_u32(&op, count);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_u32(&op, n->meta.initial_members[i].node);
        buf_put_u64(&op, n->meta.initial_members[i].disk);
    }
    for (uint32_t i = 0; i < count && n->layout.n_classes > 0; i++) {
        buf_put_u32(&op, n->meta.initial_members[i].services);
    }
    if (code == BOOTSTRAP_PROPOSE) {
        node_types_encode(n, &op);
    }
    admin_notify(n, p, 0, buf_slice(&op));
    buf_fini(&op);
}

static void broadcast_state(struct node *n)
{
    n->bootstrap.retry_ms = n->now_ms + SEND_INTERVAL_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            send_state(n, &n->peers[i], BOOTSTRAP_PROPOSE);
        }
    }
}

/* All members have just reported what they support, so the cluster starts with that version, which is stored with the
 * sealed set. Shares that an older release has restored rise only to the floor, like all its data. Under PBFT the
 * version must come from the log. */
static void set_initial_version(struct node *n)
{
    if (!consensus_is_bft(n->opt.protocol)) {
        cluster_version_raise(n, has_restored_share(n) ? CLUSTER_VERSION_FLOOR : cluster_version_supported(n));
    }
}

static void seal(struct node *n, const struct initial_member *initial_members, uint32_t count, uint32_t replicas)
{
    memcpy(n->meta.initial_members, initial_members, count * sizeof *initial_members);
    n->meta.n_initial_members = count;
    n->meta.replicas = replicas;
    n->bootstrap.waiting = false;
    n->meta.restored.phase = has_restored_share(n) ? RESTORE_REPLICATING : RESTORE_OVER;
    /* A layout that was just adopted from a peer is not computed again, but its restart is still due. */
    bool needs_restart = node_types_compute_layout(n, initial_members, count) || n->bootstrap.restart_seq != 0;
    n->bootstrap.sealed_seq = cluster_meta_mark_dirty(n);
    n->bootstrap.restart_seq = needs_restart ? n->bootstrap.sealed_seq : 0;
}

/* Creates a replica whose first log entry is the group's initial configuration, so that no replica ever has to compute
 * that configuration again. */
static void create_replica(struct node *n, struct node_group *g, const struct consensus_config *first)
{
    struct consensus_recovered r = {.term = n->opt.first_term > 1 ? n->opt.first_term : 1, .config = *first};
    struct buf config = {0}, run = {0};
    consensus_config_encode(first, &config);
    entry_encode(&run, r.term, MUTANT("F4") ? ENTRY_NOOP : ENTRY_CONFIG,
                 MUTANT("F4") ? SLICE_NONE : buf_slice(&config));
    group_host(n, g, &r);
    consensus_restore_entries(g->consensus, 1, buf_slice(&run), 1);
    node_open_log_write(n);
    log_put_hard_state(&n->log_buf, g->id, r.term, 0, 0);
    log_put_entries(&n->log_buf, g->id, 1, 1, buf_slice(&run));
    buf_fini(&config);
    buf_fini(&run);
    group_touch(n, g);
}

/* Creates the replica under PBFT, where the settings fix the members. `lost` tells the protocol that this node has lost
 * its disk, so that it does not vote too early. */
static void create_bft_replica(struct node *n, bool lost)
{
    struct node_group *g = &n->groups[0];
    struct consensus_recovered r = {.config = g->placement};
    g->disk_lost = lost;
    group_host(n, g, &r);
    group_touch(n, g);
    n->bootstrap.waiting = false;
    if (lost) {
        n->meta.bootstrapped = true;
        cluster_meta_mark_dirty(n);
        node_log(n, LOG_WARN, ABOUT(BOOTSTRAP),
                 "this node's disk is empty but the cluster already exists: the node will fetch the state from its "
                 "peers, and vote again after they have made further progress");
    }
}

static void create_groups(struct node *n)
{
    uint32_t n_hosted = 0, replicas = n->meta.replicas;
    struct consensus_config *first = xcalloc(n->opt.groups, sizeof *first);
    placement_initial(n, first);
    if (consensus_is_bft(n->opt.protocol)) {
        create_bft_replica(n, false);
        n_hosted = 1;
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (!n->groups[i].hosted && config_find(&first[i], n->opt.self) >= 0) {
            create_replica(n, &n->groups[i], &first[i]);
            n_hosted++;
        }
    }
    free(first);
    n->bootstrap.sealed_seq = 0;
    n->bootstrap.log_seq = n->log_seq;
    n->replication = (struct replication_factor){n->opt.replication_factor, 1};
    n->fresh = false;
    node_types_on_bootstrap(n);
    placement_compute(n);
    node_log(n, LOG_INFO, ABOUT(BOOTSTRAP),
             "created a new cluster of %u nodes: this node hosts %u of its %u groups; each group has up to %u replicas "
             "and survives the loss of %u",
             n->meta.n_initial_members, n_hosted, n->opt.groups, replicas, faults_tolerated(n->faults, replicas));
}

static void start_restored_groups(struct node *n)
{
    n->bootstrap.sealed_seq = 0;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted) {
            rejoin_update_vote(n, g);
            group_touch(n, g);
        }
    }
    node_log(n, LOG_INFO, ABOUT(BOOTSTRAP), "all %u members were restored from the same backup: starting the cluster",
             n->meta.n_initial_members);
}

/* Restarts the node once the service layout (which groups hold each service) is durable, because a running node cannot
 * change it. The next start reads it from the cluster metadata and continues the bootstrap. */
static void request_restart(struct node *n)
{
    if (!n->stop_sent && cluster_meta_is_durable(n, n->bootstrap.restart_seq)) {
        n->stop_sent = true;
        node_log(n, LOG_INFO, ABOUT(BOOTSTRAP),
                 "the cluster's groups are divided by NODE_TYPE: restarting to apply that layout");
        effects_add(n->fx, EF_STOP)->value = NODE_EXIT_RESTART;
    }
}

void bootstrap_adopt_layout(struct node *n, slice_t settings)
{
    if (n->bootstrap.restart_seq != 0) {
        return;
    }
    if (node_types_adopt_layout(n, settings)) {
        n->bootstrap.restart_seq = cluster_meta_mark_dirty(n);
    } else {
        node_log(n, LOG_ERROR, ABOUT(VERSION),
                 "the cluster has services that this program does not support: upgrade this node");
    }
}

void bootstrap_start(struct node *n, bool has_state)
{
    bool sealed = n->meta.n_initial_members > 0 && !n->meta.bootstrapped;
    /* The node may be an initial member, and a group never elects a leader if half of its initial replicas are not
     * created. It therefore waits for a reply to its proposal without a time limit. */
    bool needs_reply = n->cluster_id == 0 || n->meta.n_initial_members == 0 || consensus_is_bft(n->opt.protocol);
    n->bootstrap = (struct bootstrap){.waiting = (!has_state && !sealed && needs_reply) || has_restored_share(n),
                                      .started_empty = !has_state,
                                      .warned_ms = n->now_ms};
    /* The node stopped after it stored the initial members, but before it created its groups. */
    if (sealed && !has_state) {
        n->bootstrap.sealed_seq = cluster_meta_mark_dirty(n);
    }
}

static void warn_missing_members(struct node *n, uint32_t n_present)
{
    if (n->now_ms - n->bootstrap.warned_ms < WARN_INTERVAL_MS) {
        return;
    }
    n->bootstrap.warned_ms = n->now_ms;
    char names[256] = "";
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        size_t len = strlen(names);
        if (!peer_linked(p) || p->bootstrap.key == 0 ||
            (has_restored_share(n) && p->bootstrap.key != bootstrap_key(n))) {
            snprintf(names + len, sizeof names - len, "%s%s", len > 0 ? ", " : "", p->member.name);
        }
    }
    if (has_restored_share(n)) {
        node_log(n, LOG_WARN, ABOUT(BOOTSTRAP),
                 "waiting for %s: every member must be restored from the same backup, with the same --cluster-time, "
                 "--lock-pause (by default LOCK_TTL) and settings. If the cluster already runs, start this node with "
                 "an empty data directory instead",
                 names[0] != '\0' ? names : "the other members to reach each other");
        return;
    }
    node_log(n, LOG_WARN, ABOUT(BOOTSTRAP),
             "%u of %u members are ready: a new cluster is created when all are, and an existing cluster will add this "
             "node; waiting for %s",
             n_present, n->opt.n_members,
             names[0] != '\0'
                 ? names
                 : "the others to have the same CLUSTER_NODES and REPLICATION_FACTOR, and the same STREAMS_WITH");
}

static void warn_too_few_groups(struct node *n)
{
    if (n->now_ms - n->bootstrap.warned_ms >= WARN_INTERVAL_MS) {
        n->bootstrap.warned_ms = n->now_ms;
        node_log(n, LOG_ERROR, ABOUT(BOOTSTRAP),
                 "the nodes have several kinds of NODE_TYPE, and each kind needs a group of its own: GROUPS=%u is too "
                 "few, unset it on every node",
                 n->opt.groups);
    }
}

static void warn_streams_differ(struct node *n, const struct node_peer *p)
{
    node_log(
        n, LOG_ERROR, ABOUT_PEER(BOOTSTRAP, p->member.id),
        "this node has STREAMS_WITH=%s, but %s does not: to create a cluster, set the same STREAMS_WITH on all nodes",
        n->opt.streams_with_keys ? "cache" : "queue", p->member.name);
}

static void try_seal(struct node *n)
{
    struct initial_member all[NODE_MEMBERS_MAX] = {0};
    bool switched = keyspace_layout_negotiate(n);
    uint64_t key = bootstrap_key(n);
    uint32_t count = collect_members(n, key, all);
    if (MUTANT("F2")) {
        for (uint32_t i = 0; i < n->opt.n_members; i++) {
            all[i] = (struct initial_member){.node = n->opt.members[i].id, .disk = 1};
        }
        seal(n, all, n->opt.n_members, replication_factor_of(n));
        return;
    }
    uint64_t set = count == n->opt.n_members ? hash_member_set(n, all, count) : 0;
    bool same = set != 0 && cluster_version_supported(n) >= CLUSTER_VERSION_FLOOR;
    for (uint32_t i = 0; i < n->n_peers && same; i++) {
        same = !node_is_member(n, n->peers[i].member.id) || n->peers[i].bootstrap.set_hash == set;
    }
    bool changed = set != n->bootstrap.set_hash;
    n->bootstrap.set_hash = set;
    if (changed || switched || n->now_ms >= n->bootstrap.retry_ms) {
        broadcast_state(n);
    }
    if (same && !node_types_can_bootstrap(n, all, count)) {
        warn_too_few_groups(n);
    } else if (same) {
        set_initial_version(n);
        seal(n, all, count, replication_factor_of(n));
    } else {
        warn_missing_members(n, count);
    }
}

static bool layout_is_durable(const struct node *n)
{
    return cluster_meta_is_durable(n, n->keyspace_layout.meta_seq);
}

bool bootstrap_expects(const struct node *n)
{
    return n->bootstrap.waiting || n->bootstrap.sealed_seq != 0 || !layout_is_durable(n);
}

void bootstrap_duty(struct node *n)
{
    struct bootstrap *f = &n->bootstrap;
    if (f->restart_seq != 0) {
        request_restart(n);
        return;
    }
    if (f->waiting) {
        try_seal(n);
    }
    keyspace_layout_close_links(n);
    if (f->sealed_seq != 0 && cluster_meta_is_durable(n, f->sealed_seq) && f->restart_seq == 0 &&
        !floor_is_dormant(n)) {
        (restored_is_dormant(n) ? start_restored_groups : create_groups)(n);
    }
    if (f->log_seq != 0 && n->log_done >= f->log_seq) {
        f->log_seq = 0;
        n->meta.bootstrapped = true;
        cluster_meta_mark_dirty(n);
    }
}

uint64_t bootstrap_deadline(const struct node *n)
{
    return n->bootstrap.waiting ? n->bootstrap.retry_ms : UINT64_MAX;
}

static bool decode_initial_members(struct reader *r, struct initial_member out[NODE_MEMBERS_MAX], uint32_t *count)
{
    *count = reader_u32(r);
    r->ok = r->ok && *count <= NODE_MEMBERS_MAX;
    for (uint32_t i = 0; r->ok && i < *count; i++) {
        out[i] = (struct initial_member){.node = reader_u32(r), .services = layout_all_services()};
        out[i].disk = reader_u64(r);
    }
    for (uint32_t i = 0, typed = reader_left(r) > 0; r->ok && typed && i < *count; i++) {
        out[i].services = reader_u32(r) & layout_all_services();
    }
    return r->ok;
}

static void digest_initial_members(const struct node *n, const struct initial_member *initial_members, uint32_t count,
                                   uint32_t replicas, uint8_t out[CONSENSUS_DIGEST_BYTES])
{
    struct buf b = {0};
    buf_put_u32(&b, replicas);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_u32(&b, initial_members[i].node);
        buf_put_u64(&b, initial_members[i].disk);
    }
    consensus_digest(n->opt.crypto, buf_slice(&b), out);
    buf_fini(&b);
}

/* Counts the linked peers whose report matches `with`: either that the cluster was bootstrapped without this node's
 * data directory, or that it was bootstrapped with that directory and the same other members. */
static uint32_t count_matching_reports(const struct node *n, const struct peer_bootstrap *with)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct peer_bootstrap *f = &n->peers[i].bootstrap;
        count += peer_linked(&n->peers[i]) && f->bootstrapped && f->includes_us == with->includes_us &&
                 f->cluster_id == with->cluster_id && f->first_index == with->first_index &&
                 (!f->includes_us || memcmp(f->members_digest, with->members_digest, sizeof f->members_digest) == 0);
    }
    return count;
}

/* Handles BOOTSTRAP_DONE under PBFT. The node acts only on f+1 matching reports, since one of them is from a correct
 * node. A report that includes this node also counts as a proposal of that set, which this node may have missed. */
static void on_bft_report(struct node *n, struct node_peer *p, bool includes_us,
                          const struct initial_member *initial_members, uint32_t count, uint32_t replicas)
{
    uint32_t faulty = (n->opt.n_members - 1) / 3;
    p->bootstrap = (struct peer_bootstrap){.bootstrapped = true,
                                           .includes_us = includes_us,
                                           .key = includes_us ? bootstrap_key(n) : 0,
                                           .set_hash = includes_us ? hash_member_set(n, initial_members, count) : 0};
    digest_initial_members(n, initial_members, count, replicas, p->bootstrap.members_digest);
    if (!n->bootstrap.waiting || count_matching_reports(n, &p->bootstrap) <= faulty) {
        return;
    }
    if (includes_us) {
        seal(n, initial_members, count, replicas);
    } else if (layout_is_durable(n)) {
        create_bft_replica(n, true);
    }
}

/* Handles BOOTSTRAP_RESTORED. The replica must not execute requests on an empty state, even after a restart, so it is
 * created only once the cluster's first index is durable. Peers repeat their reports until then. */
static void on_restored_report(struct node *n, struct node_peer *p, uint64_t cluster_id, uint64_t first_index)
{
    p->bootstrap = (struct peer_bootstrap){.bootstrapped = true, .cluster_id = cluster_id, .first_index = first_index};
    if (!n->bootstrap.waiting || count_matching_reports(n, &p->bootstrap) <= (n->opt.n_members - 1) / 3) {
        return;
    }
    if (n->cluster_id != cluster_id || n->meta.first_index != first_index) {
        n->cluster_id = cluster_id;
        n->meta.first_index = first_index;
        n->bootstrap.restored_seq = cluster_meta_mark_dirty(n);
    } else if (cluster_meta_is_durable(n, n->bootstrap.restored_seq) && layout_is_durable(n)) {
        create_bft_replica(n, true);
    }
}

/* Handles a BOOTSTRAP_DONE whose `count` initial members lack this waiting node's data directory. */
static void on_started_without_us(struct node *n, uint32_t count, uint64_t set)
{
    if (!has_restored_share(n)) {
        n->bootstrap.waiting = false;
        if (set % 2 == 0 && set / 2 > RESTORE_OVER && set / 2 < RESTORE_AGREEING) {
            n->meta.restored.phase = (enum restore_phase)(set / 2);
            cluster_meta_mark_dirty(n);
        }
    } else if (count > 0 && !n->stop_sent) { /* A peer that joined later does not know the initial members. */
        n->stop_sent = true;
        node_log(n, LOG_ERROR, ABOUT(BOOTSTRAP),
                 "the cluster has already started without this restored data directory, whose data is therefore "
                 "outdated: move it away and start this node empty, or stop and restore all nodes");
        effects_add(n->fx, EF_STOP)->value = EXIT_DATA;
    }
}

void bootstrap_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    uint8_t code = reader_u8(r);
    uint64_t key = reader_u64(r), set = reader_u64(r);
    uint32_t replicas = reader_u32(r);
    struct initial_member initial_members[NODE_MEMBERS_MAX] = {0};
    uint32_t count = 0;
    bool valid = decode_initial_members(r, initial_members, &count);
    if (code == BOOTSTRAP_PROPOSE) {
        node_types_decode(p, r);
    }
    bool restored = code == BOOTSTRAP_RESTORED && consensus_is_bft(n->opt.protocol) && key != 0 && set != 0;
    if (!valid || !reader_done(r) ||
        (count > 0 && (!placement_initial_is_valid(initial_members, count, replicas) ||
                       !node_types_can_bootstrap(n, initial_members, count))) ||
        (code != BOOTSTRAP_PROPOSE && code != BOOTSTRAP_DONE && !restored)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    bool streams_differ = (key ^ bootstrap_key(n)) == STREAMS_KEY_BIT;
    if (code == BOOTSTRAP_PROPOSE) {
        if (streams_differ && n->bootstrap.waiting && p->bootstrap.key != key) {
            warn_streams_differ(n, p);
        }
        p->bootstrap = (struct peer_bootstrap){.key = key, .set_hash = set};
        /* In a proposal, the field for the number of replicas holds an enum keyspace_offer. */
        p->keyspace = (struct peer_keyspace){.single = replicas == OFFER_SINGLE,
                                             .accepts_single = replicas == OFFER_SINGLE || replicas == OFFER_EITHER};
    }
    if (p->keyspace.single != n->keyspace_layout.single) {
        if (code != BOOTSTRAP_PROPOSE) {
            links_drop(n, p, "its cluster may have another KEYSPACE, which the next link will show");
        }
        return;
    }
    if (code == BOOTSTRAP_PROPOSE) {
        if (!n->bootstrap.waiting) {
            send_state(n, p, n->meta.first_index != 0 ? BOOTSTRAP_RESTORED : BOOTSTRAP_DONE);
        }
        return;
    }
    if (restored) {
        on_restored_report(n, p, key, set);
        return;
    }
    bool includes_us = false;
    for (uint32_t i = 0; i < count; i++) {
        includes_us = includes_us || (initial_members[i].node == n->opt.self && initial_members[i].disk == own_disk(n));
    }
    if (consensus_is_bft(n->opt.protocol)) {
        on_bft_report(n, p, includes_us, initial_members, count, replicas);
        return;
    }
    p->bootstrap = (struct peer_bootstrap){0};
    if (n->bootstrap.waiting && !includes_us) {
        on_started_without_us(n, count, set);
    } else if (n->bootstrap.waiting) {
        n->opt.streams_with_keys ^= streams_differ; /* This node may have restarted since it agreed to the set. */
        seal(n, initial_members, count, replicas);
    }
}

bool bootstrap_config(const struct store_group *sg, struct consensus_config *out)
{
    struct reader r = reader_of(buf_slice(&sg->run));
    struct entry e;
    return !MUTANT("F4") && sg->snapshot_index == 0 && sg->first_index == 1 && sg->n_entries > 0 &&
           entry_decode(&r, &e) && e.type == ENTRY_CONFIG && consensus_config_decode(e.payload, out);
}
