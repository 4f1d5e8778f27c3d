/* The state machine that stores a group's levels (recorded_levels.h). */
#include "nodes/base_node/replica/recorded_levels.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/state_machine/request_origin.h"
#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/hash.h"

#include <stddef.h>
#include <stdlib.h>

bool levels_decode(slice_t bytes, uint32_t cluster_version, struct tenant_levels *out)
{
    bool ok = bytes.len == sizeof *out;
    for (size_t i = 0; ok && i < bytes.len; i++) {
        bool is_disk = i / DATABASES == offsetof(struct tenant_levels, disk) / DATABASES;
        ok = bytes.ptr[i] <= (is_disk ? last_disk_level(cluster_version) : LEVEL_EXHAUSTED);
    }
    if (ok) {
        memcpy(out, bytes.ptr, sizeof *out);
    }
    return ok;
}

struct tenant_levels levels_reached_by(const struct tenant_levels *reports, uint32_t count, uint32_t needed)
{
    struct tenant_levels out = {0};
    for (size_t at = 0; at < sizeof out && count >= needed; at++) {
        uint32_t reached[LEVEL_OVERDRAWN + 1] = {0};
        for (uint32_t i = 0; i < count; i++) {
            for (uint8_t level = ((const uint8_t *)&reports[i])[at]; level > LEVEL_AMPLE; level--) {
                if (++reached[level] == needed) {
                    ((uint8_t *)&out)[at]++;
                }
            }
        }
    }
    return out;
}

struct growth_limit growth_limit_reached_by(const struct growth_limit *limits, uint32_t count, uint32_t needed)
{
    struct growth_limit out = {UINT64_MAX, UINT64_MAX};
    for (const struct growth_limit *a = limits; a < limits + count; a++) {
        uint32_t pauses = 0, units = 0;
        for (const struct growth_limit *b = limits; b < limits + count; b++) {
            pauses += b->unit_bytes != 0 && b->pause_bytes <= a->pause_bytes;
            units += b->unit_bytes != 0 && b->unit_bytes <= a->unit_bytes;
        }
        out.pause_bytes = pauses >= needed ? min_u64(out.pause_bytes, a->pause_bytes) : out.pause_bytes;
        out.unit_bytes = units >= needed ? min_u64(out.unit_bytes, a->unit_bytes) : out.unit_bytes;
    }
    return out.unit_bytes != UINT64_MAX ? out : (struct growth_limit){0};
}

static struct growth_limit read_limit(struct reader *r)
{
    struct growth_limit limit = {.pause_bytes = reader_u64(r)};
    limit.unit_bytes = reader_u64(r);
    return limit.unit_bytes != 0 ? limit : (struct growth_limit){0};
}

/* Ignores the f highest of the 3f+1 votes and takes the next one, which lies between two honest votes. */
static void count_votes(struct level_machine *m)
{
    m->levels = levels_reached_by(m->votes, m->n_votes, (m->n_votes - 1) / 3 + 1);
    m->limit = growth_limit_reached_by(m->limit_votes, m->n_votes, (m->n_votes - 1) / 3 + 1);
}

void levels_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct level_machine *m = g->machine[SERVICE_LEVELS];
    uint32_t slot = e->requester != 0 ? origin_slot(e->origin) : 0;
    struct reader r = reader_of(e->op);
    slice_t levels = reader_take(&r, sizeof m->levels);
    bool has_limit = g->cluster_version >= FEATURE_GROWTH_LIMITS && reader_left(&r) > 0;
    struct growth_limit limit = has_limit ? read_limit(&r) : (struct growth_limit){0};
    if (g->cluster_version < FEATURE_TENANTS || slot >= m->n_votes || !reader_done(&r) ||
        !levels_decode(levels, g->cluster_version, &m->votes[slot])) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    m->limit_votes[slot] = limit;
    struct tenant_levels before = m->levels;
    count_votes(m);
    if (memcmp(&before, &m->levels, sizeof before) != 0) {
        services_call(set_levels, n, g, &m->levels);
        n->tenants.unmeasured_bytes += LEVELS_STEP_BYTES_MAX;
    }
}

void levels_reset(struct node *n, struct node_group *g)
{
    struct level_machine *m = g->machine[SERVICE_LEVELS];
    memset(m->votes, 0, sizeof m->votes);
    memset(m->limit_votes, 0, sizeof m->limit_votes);
    count_votes(m);
    levels_distribute(n, g);
    services_call(discard_results, n);
}

static void *create(struct node *n, uint32_t group)
{
    (void)group;
    struct level_machine *m = xcalloc(1, sizeof *m);
    m->n_votes = consensus_is_bft(n->opt.protocol) ? n->opt.n_members : 1;
    syn_assert(m->n_votes <= CONSENSUS_MEMBERS_MAX);
    return m;
}

static void drop_snapshot(void *machine)
{
    buf_fini(&((struct level_machine *)machine)->snapshot);
}

static void destroy(void *machine)
{
    drop_snapshot(machine);
    free(machine);
}

/* Trailing votes of LEVEL_AMPLE are left out, so an unused machine changes neither snapshots nor digests. */
static slice_t stored_votes(const struct level_machine *m)
{
    uint32_t count = m->n_votes;
    while (count > 0 && levels_are_ample(&m->votes[count - 1])) {
        count--;
    }
    return slice_of(m->votes, count * sizeof m->votes[0]);
}

/* Returns 0 unless growth limits have left something to store. */
static uint64_t limits_digest(const struct level_machine *m)
{
    uint64_t sum = m->built_bytes;
    for (const struct growth_limit *vote = m->limit_votes; vote < m->limit_votes + m->n_votes; vote++) {
        sum = vote->unit_bytes != 0 ? hash_u64(hash_u64(sum ^ vote->pause_bytes) ^ vote->unit_bytes) | 1 : sum;
    }
    return sum;
}

static uint64_t digest(const void *machine)
{
    slice_t votes = stored_votes(machine);
    return (votes.len > 0 ? hash_bytes(0, votes) : 0) ^ limits_digest(machine);
}

static uint64_t snapshot_bytes(const void *machine)
{
    return stored_votes(machine).len;
}

static void begin_snapshot(void *machine, struct buf *head, struct buf *files)
{
    (void)head, (void)files;
    struct level_machine *m = machine;
    if (limits_digest(m) == 0) {
        buf_append_slice(&m->snapshot, stored_votes(m));
        return;
    }
    buf_append_slice(&m->snapshot, slice_of(m->votes, sizeof m->votes));
    buf_put_u64(&m->snapshot, m->built_bytes);
    for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        buf_put_u64(&m->snapshot, m->limit_votes[i].pause_bytes);
        buf_put_u64(&m->snapshot, m->limit_votes[i].unit_bytes);
    }
}

static bool step_snapshot(void *machine, size_t bytes, struct buf *out, uint8_t *id)
{
    (void)bytes;
    *id = SERVICE_LEVELS;
    buf_append_slice(out, buf_slice(&((struct level_machine *)machine)->snapshot));
    drop_snapshot(machine);
    return true;
}

static bool restore_piece(void *machine, uint8_t id, slice_t bytes)
{
    (void)id;
    struct level_machine *m = machine;
    buf_append_slice(&m->snapshot, bytes);
    return m->snapshot.len <= sizeof m->votes + sizeof m->built_bytes + sizeof m->limit_votes;
}

static bool restore_end(void *machine)
{
    struct level_machine *m = machine;
    struct reader r = reader_of(buf_slice(&m->snapshot));
    bool ok = true;
    for (uint32_t i = 0; ok && i < CONSENSUS_MEMBERS_MAX && reader_left(&r) > 0; i++) {
        ok = levels_decode(reader_take(&r, sizeof m->votes[i]), FEATURE_OVERDRAFT, &m->votes[i]);
    }
    if (reader_left(&r) > 0) {
        m->built_bytes = reader_u64(&r);
        for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
            m->limit_votes[i] = read_limit(&r);
        }
    }
    drop_snapshot(m);
    count_votes(m);
    return ok && r.ok;
}

const struct machine_ops LEVEL_MACHINE = {
    .create = create,
    .free = destroy,
    .digest = digest,
    .state_hash = digest,
    .snapshot_bytes = snapshot_bytes,
    .snapshot_begin = begin_snapshot,
    .snapshot_step = step_snapshot,
    .snapshot_abort = drop_snapshot,
    .restore_piece = restore_piece,
    .restore_end = restore_end,
};
