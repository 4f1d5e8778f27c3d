/* Implements processors.h.
 *
 * Invariants:
 * - A node that could send a bound entry has no link to a peer with another processor.
 * - A node applies no bound entry from a data directory that another processor wrote.
 *
 * The cases are these:
 *
 * - a new mixed cluster: It never has a bound entry.
 * - mixed peers with data from below version 9: They refuse each other.
 * - a node of the other kind joins later: Members first replace their old entries by snapshots. One that is down
 *   meanwhile may need a wipe.
 * - a data directory is moved: Its `KNOWN` file names the processor. The other kind refuses it if it has old
 *   entries.
 *
 * One case is missed. Under PBFT, a joining node may receive bound entries if all members restart between the raise and
 * the next stable checkpoint. */
#include "nodes/base_node/membership/processors.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

#include <stdio.h>

enum { AWAITED_MS = 10000 }; /* A refused peer connects again well within this time. */

#define MOVED_FROM(processor)                                                                                          \
    "this directory holds data of a cluster version below 9 from " processor ", where scripts had other results: "     \
    "use it on " processor ", and change processors by restoring a backup or adding empty nodes"

static const char *name_of(enum processor kind)
{
    return kind == PROCESSOR_X86_64 ? "x86-64" : kind == PROCESSOR_ARM64 ? "arm64" : "another processor";
}

static bool version_is_bound(uint32_t version)
{
    return version >= FEATURE_SCRIPTS && version < FEATURE_PORTABLE_SCRIPTS;
}

/* --- Which entries a node holds */

/* Returns the index of the snapshot with which a PBFT replica's state transfer would begin. */
static uint64_t stable_snapshot(const struct node_group *g, uint64_t stable_index)
{
    uint64_t index = 0;
    for (uint32_t i = 0; i < CHECKPOINT_MARKS; i++) {
        const struct checkpoint_mark *m = &g->checkpoints->marks[i];
        index = m->index <= stable_index && m->snapshot > index ? m->snapshot : index;
    }
    return index;
}

/* Returns the index up to which this replica would send a snapshot instead of entries. */
static uint64_t replaced_until(const struct node_group *g, const struct consensus_status *st)
{
    if (g->checkpoints != NULL) {
        return stable_snapshot(g, st->stable_index);
    }
    uint64_t on_disk = g->holds.holds_log ? g->holds.log_floor : g->snapshot_index;
    return on_disk < st->first ? on_disk : st->first - 1;
}

static bool group_is_bound(const struct node_group *g)
{
    if (version_is_bound(g->cluster_version)) {
        return true;
    }
    if (g->consensus == NULL || (g->bound_index == 0 && g->cluster_version >= FEATURE_PORTABLE_SCRIPTS)) {
        return g->bound_index > 0;
    }
    struct consensus_status st;
    struct entry e;
    consensus_status(g->consensus, &st);
    for (uint64_t i = g->applied + 1; i <= st.last && g->cluster_version < FEATURE_SCRIPTS; i++) {
        if (consensus_entry_at(g->consensus, i, &e) && e.type == ENTRY_VERSIONED && e.payload.len > 0 &&
            version_is_bound(e.payload.ptr[0])) {
            return true;
        }
    }
    return g->bound_index > replaced_until(g, &st);
}

/* A cluster that still has its first version is new, or too old to have scripts. */
static bool node_is_bound(const struct node *n)
{
    bool bound = n->cluster_version > n->faults->first_version && n->cluster_version < FEATURE_PORTABLE_SCRIPTS;
    for (uint32_t i = 0; i < n->opt.groups && !bound; i++) {
        bound = n->groups[i].hosted && group_is_bound(&n->groups[i]);
    }
    return bound;
}

/* --- The data directory */

void processors_set_directory(struct node *n, enum processor stored)
{
    bool is_known = stored != PROCESSOR_UNKNOWN && n->opt.processor != PROCESSOR_UNKNOWN;
    n->processors.directory = is_known ? stored : n->opt.processor;
}

static void refuse_directory(struct node *n)
{
    enum processor origin = n->processors.directory;
    n->processors.refusal = origin == PROCESSOR_X86_64  ? MOVED_FROM("x86-64")
                            : origin == PROCESSOR_ARM64 ? MOVED_FROM("arm64")
                                                        : MOVED_FROM("its former processor");
    cluster_version_halt(n, n->processors.refusal);
}

void processors_check_directory(struct node *n)
{
    if (n->processors.directory != n->opt.processor && !n->version_too_old && node_is_bound(n)) {
        refuse_directory(n);
    }
}

/* The entry that ends the bound versions counts too, so that a snapshot that replaces them is of a later version. */
bool processors_admit_entry(struct node *n, struct node_group *g, uint32_t previous_version, uint64_t index)
{
    if (!version_is_bound(g->cluster_version) && !version_is_bound(previous_version)) {
        return true;
    }
    g->bound_index = index;
    if (n->processors.directory != n->opt.processor) {
        refuse_directory(n);
    }
    return n->processors.refusal == NULL;
}

/* --- Links */

void processors_encode(const struct node *n, struct buf *op)
{
    if (n->opt.processor != PROCESSOR_UNKNOWN) {
        buf_put_u8(op, (uint8_t)n->opt.processor);
        buf_put_u8(op, node_is_bound(n));
        buf_put_u64(op, n->opt.portable_fingerprint);
    }
}

void processors_decode(struct node_peer *p, struct reader *r)
{
    struct peer_processor reported;
    reported.kind = reader_u8(r);
    reported.is_bound = reader_u8(r) != 0;
    reported.fingerprint = reader_u64(r);
    p->processor = r->ok ? reported : (struct peer_processor){0};
}

bool processors_refuse(struct node *n, const struct node_peer *p, char why[static PROCESSOR_REFUSAL_BYTES])
{
    enum processor own = n->opt.processor, kind = p->processor.kind;
    if (own == PROCESSOR_UNKNOWN || kind == own || (!p->processor.is_bound && !node_is_bound(n))) {
        return false;
    }
    n->processors.awaited_until_ms = n->now_ms + AWAITED_MS;
    snprintf(why, PROCESSOR_REFUSAL_BYTES,
             "it runs on %s and this node on %s, where scripts have other results below cluster version 9: start the "
             "old data on one kind of processor; the other kind can join as soon as the members have replaced their "
             "older entries by snapshots",
             name_of(kind), name_of(own));
    return true;
}

static bool has_other_processor(const struct node *n, const struct node_peer *p)
{
    return peer_linked(p) && p->processor.kind != PROCESSOR_UNKNOWN && p->processor.kind != n->opt.processor;
}

/* --- Making way for a peer with another processor */

bool processors_want_snapshot(const struct node *n, const struct node_group *g)
{
    return n->now_ms < n->processors.awaited_until_ms && g->cluster_version >= FEATURE_PORTABLE_SCRIPTS &&
           (g->checkpoints != NULL ? group_is_bound(g) : g->bound_index > g->snapshot_index);
}

/* A Raft group keeps entries in memory after a snapshot. */
static void drop_bound_entries(struct node_group *g)
{
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (st.first <= g->bound_index && g->bound_index <= g->snapshot_index && g->bound_index <= st.durable) {
        consensus_forget(g->consensus, g->bound_index + 1);
    }
}

/* A PBFT replica learns only from its peers which entries follow its stable checkpoint. Until it has reached the
 * version that it had before the restart, bound entries may be among them. */
static void adopt_or_refuse_directory(struct node *n)
{
    const struct node_group *g = &n->groups[0];
    processors_check_directory(n);
    if (!n->version_too_old && (g->checkpoints == NULL || g->cluster_version >= n->cluster_version)) {
        n->processors.directory = n->opt.processor;
        cluster_meta_mark_dirty(n);
    }
}

void processors_duty(struct node *n)
{
    /* A state transfer forgets the checkpoints which show that the bound entries have been replaced. */
    if (n->groups[0].checkpoints != NULL && !group_is_bound(&n->groups[0])) {
        n->groups[0].bound_index = 0;
    }
    for (uint32_t i = 0; i < n->opt.groups && n->now_ms < n->processors.awaited_until_ms; i++) {
        if (n->groups[i].hosted && n->groups[i].checkpoints == NULL) {
            drop_bound_entries(&n->groups[i]);
        }
    }
    /* A node that was empty when it was linked may since have received bound entries from a third node. */
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (has_other_processor(n, &n->peers[i])) {
            cluster_version_check_peer(n, &n->peers[i]);
        }
    }
    if (n->processors.directory != n->opt.processor) {
        adopt_or_refuse_directory(n);
    }
}
