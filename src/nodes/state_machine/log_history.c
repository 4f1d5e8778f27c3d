/* Tracks a PBFT group's entries since its agreed snapshot, and decides when the next snapshot is due (log_history.h).
 * It neither writes snapshots nor stores the log.
 *
 * Invariants:
 * H1: `runs` and `open` together cover each entry from `from` to `last` exactly once.
 * H2: A run ends wherever a snapshot is taken, so the next run begins right after that snapshot once it is agreed.
 * H3: No snapshot is due until the previous one is agreed, so the log still has all that a slower replica needs. */
#include "nodes/state_machine/log_history.h"

#include "utils/array.h"
#include "utils/assert.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum {
    /* A checkpoint mark closes the open run only if the run has reached 1/MARK_SHARE of its maximum size. A shorter run
     * stays open and is hashed again at the next mark, so that tiny runs do not pile up. */
    MARK_SHARE = 4,
    /* With this many runs a snapshot is due, however few bytes were logged. State transfer lists the digests of all
     * runs in one manifest, and this is a twelfth of what fits there. */
    RUNS_MAX = 1 << 13,
};

void history_init(struct history *h, const struct history_options *o)
{
    *h = (struct history){.o = *o, .from = 1};
}

void history_fini(struct history *h)
{
    free(h->runs);
    buf_fini(&h->open);
    *h = (struct history){.o = h->o, .from = 1};
}

static struct history_run open_run(const struct history *h)
{
    struct history_run run = {.first = le64_get(h->open.ptr), .last = h->last};
    consensus_digest(h->o.crypto, buf_slice(&h->open), run.digest.b);
    return run;
}

static void close_run(struct history *h)
{
    if (h->open.len == 0) {
        return;
    }
    *array_push(h->runs, h->n_runs, h->cap_runs) = open_run(h);
    buf_clear(&h->open);
}

void history_entry(struct history *h, const struct entry *e)
{
    syn_assert(e->index == h->last + 1);
    size_t bytes = ENTRY_HEADER_BYTES + e->payload.len;
    if (h->open.len + bytes > h->o.run_bytes) {
        close_run(h);
    }
    if (h->open.len == 0) {
        history_run_begin(&h->open, e->index);
    }
    entry_encode(&h->open, e->term, e->type, e->payload);
    h->last = e->index;
    h->logged_bytes += bytes;
}

void history_choose_identity(struct history *h)
{
    if (h->identity == 0) {
        struct history_run run = open_run(h);
        h->identity = le64_get(run.digest.b) | 1;
    }
}

static uint32_t runs_since(const struct history *h, uint64_t index)
{
    uint32_t at = history_run_after(h, index);
    return at == UINT32_MAX ? 0 : h->n_runs - at;
}

/* Returns f, the number of faulty members that the group tolerates. */
static uint32_t max_faulty(const struct history *h)
{
    return (h->o.members - 1) / 3;
}

/* Returns true if a backup or at least f+1 members have asked for a snapshot. */
static bool snapshot_is_requested(const struct history *h)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < h->n_members; i++) {
        n += h->member[i].wants_snapshot;
    }
    return h->backup_requested || n > max_faulty(h);
}

bool history_mark(struct history *h)
{
    uint64_t least = h->agreed.bytes > h->o.log_bytes_min ? h->agreed.bytes : h->o.log_bytes_min;
    bool due = h->pending_index == 0 && ((h->logged_bytes >= least && h->held_until_ms == 0) ||
                                         runs_since(h, h->agreed.index) >= RUNS_MAX || snapshot_is_requested(h));
    if (due || h->open.len >= h->o.run_bytes / MARK_SHARE) {
        close_run(h);
    }
    if (due) {
        h->pending_index = h->last;
        h->logged_bytes = h->held_until_ms = 0;
        h->backup_requested = false;
        for (uint32_t i = 0; i < h->n_members; i++) {
            h->member[i].wants_snapshot = false;
            h->member[i].voted_version = 0;
        }
    }
    return due;
}

void history_hold(struct history *h, uint64_t until_ms)
{
    h->held_until_ms = until_ms;
}

void history_expire_hold(struct history *h, uint64_t now_ms)
{
    h->held_until_ms = now_ms < h->held_until_ms ? h->held_until_ms : 0;
}

/* Returns the record of `node`, and inserts an empty one if there is none. */
static struct history_member *member(struct history *h, node_id_t node)
{
    uint32_t at = 0;
    while (at < h->n_members && h->member[at].node < node) {
        at++;
    }
    if (at == h->n_members || h->member[at].node != node) {
        syn_assert(h->n_members < CONSENSUS_MEMBERS_MAX);
        memmove(&h->member[at + 1], &h->member[at], (h->n_members++ - at) * sizeof h->member[0]);
        h->member[at] = (struct history_member){.node = node};
    }
    return &h->member[at];
}

void history_request_snapshot(struct history *h, node_id_t by)
{
    if (h->pending_index == 0) { /* Otherwise a snapshot is already under way. */
        member(h, by)->wants_snapshot = true;
    }
}

void history_request_backup(struct history *h)
{
    h->backup_requested = h->pending_index == 0; /* Otherwise the node asks again after the pending snapshot. */
}

const struct history_member *history_member(const struct history *h, node_id_t node)
{
    for (uint32_t i = 0; i < h->n_members; i++) {
        if (h->member[i].node == node) {
            return &h->member[i];
        }
    }
    return NULL;
}

static bool snapshots_equal(const struct history_snapshot *a, const struct history_snapshot *b)
{
    return a->index == b->index && a->bytes == b->bytes && memcmp(&a->root, &b->root, sizeof a->root) == 0;
}

/* Drops the runs that the agreed snapshot covers. */
static void forget_runs(struct history *h)
{
    uint32_t at = history_run_after(h, h->agreed.index);
    syn_assert(at != UINT32_MAX);
    h->n_runs -= at;
    if (h->n_runs > 0) {
        memmove(h->runs, h->runs + at, h->n_runs * sizeof *h->runs);
    }
    h->from = h->agreed.index + 1;
}

void history_accept_snapshot(struct history *h, const struct history_snapshot *s)
{
    syn_assert(s->index == h->pending_index);
    h->agreed = *s;
    h->pending_index = 0;
    forget_runs(h);
}

bool history_vote_snapshot(struct history *h, node_id_t by, const struct history_snapshot *s)
{
    if (h->pending_index == 0 || s->index != h->pending_index) {
        return false;
    }
    struct history_member *m = member(h, by);
    if (m->vote.index != s->index) { /* Only a member's first vote for an index counts. */
        m->vote = *s;
    }
    uint32_t agree = 0, quorum = MUTANT("HISTORY_QUORUM") ? 1 : h->o.members - max_faulty(h);
    for (uint32_t i = 0; i < h->n_members; i++) {
        agree += snapshots_equal(&h->member[i].vote, &m->vote);
    }
    if (agree < quorum) {
        return false;
    }
    history_accept_snapshot(h, &m->vote);
    return true;
}

uint32_t history_report_version(struct history *h, node_id_t by, uint32_t version)
{
    member(h, by)->version = version;
    uint32_t least = version;
    for (uint32_t i = 0; i < h->n_members; i++) {
        least = h->member[i].version < least ? h->member[i].version : least;
    }
    return h->n_members == h->o.members ? least : 0;
}

bool history_vote_version(struct history *h, node_id_t by, uint32_t version)
{
    uint32_t votes = 0;
    for (struct history_member *m = h->member; m < h->member + h->n_members; m++) {
        if (m->node == by && m->version >= version) {
            m->voted_version = version;
        }
        votes += m->voted_version == version;
    }
    return votes >= h->o.members - max_faulty(h);
}

uint32_t history_run_after(const struct history *h, uint64_t index)
{
    uint32_t low = 0, high = h->n_runs;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        if (h->runs[mid].first <= index) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    uint64_t before = low > 0 ? h->runs[low - 1].last : h->from - 1;
    return before == index ? low : UINT32_MAX;
}

struct history_run *history_runs(const struct history *h, uint32_t *n)
{
    uint32_t at = history_run_after(h, h->agreed.index);
    if (at == UINT32_MAX) {
        return NULL;
    }
    *n = h->n_runs - at;
    struct history_run *runs = xmalloc((*n + 1) * sizeof *runs);
    for (uint32_t i = 0; i < *n; i++) {
        runs[i] = h->runs[at + i];
    }
    if (h->open.len > 0) {
        runs[(*n)++] = open_run(h);
    }
    return runs;
}

/* Only the members' cluster versions and the identity are saved. Earlier runs and votes no longer matter once a quorum
 * has agreed on this snapshot, and a restarting node finds it agreed (base_node/state_transfer/checkpoint.c). */
void history_save(const struct history *h, struct buf *out)
{
    syn_assert(h->pending_index == h->last && h->open.len == 0);
    buf_put_u32(out, h->n_members);
    for (uint32_t i = 0; i < h->n_members; i++) {
        buf_put_u32(out, h->member[i].node);
        buf_put_u32(out, h->member[i].version);
    }
    if (h->identity != 0) {
        buf_put_u64(out, h->identity);
    }
}

void history_restart(struct history *h, uint64_t index)
{
    history_fini(h);
    h->pending_index = h->last = index;
    h->from = index + 1;
}

bool history_load(struct history *h, uint64_t index, slice_t bytes)
{
    struct reader r = reader_of(bytes);
    history_restart(h, index);
    uint32_t n = reader_u32(&r);
    bool ok = r.ok && n <= h->o.members;
    for (uint32_t i = 0; i < n && ok; i++) {
        struct history_member m = {.node = reader_u32(&r)};
        m.version = reader_u32(&r);
        ok = r.ok && m.node != 0 && (i == 0 || h->member[i - 1].node < m.node);
        h->member[i] = m;
        h->n_members = i + 1;
    }
    h->identity = reader_left(&r) > 0 ? reader_u64(&r) : 0;
    return ok && reader_done(&r);
}
