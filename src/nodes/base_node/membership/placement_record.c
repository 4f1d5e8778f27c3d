/* Proposes, encodes and adopts the recorded placement.
 *
 * An encoded table has a u8 width, a u8 number of nodes, their u32 IDs, and then `width` bytes for each group. Each of
 * these bytes is a position in the list of IDs, counted from 1, or 0 for no node. */
#include "nodes/base_node/membership/placement_record.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

static void encode_table(const struct replica_table *t, struct buf *out)
{
    uint32_t ids[NODE_MEMBERS_MAX + 1] = {0}, count = 0;
    struct buf cells = {0};
    for (size_t i = 0; i < (size_t)t->groups * t->width; i++) {
        uint32_t at = 0;
        while (at <= count && ids[at] != t->rows[i]) {
            at++;
        }
        if (at > count) {
            syn_assert(count < NODE_MEMBERS_MAX);
            ids[++count] = t->rows[i];
        }
        buf_put_u8(&cells, (uint8_t)at);
    }
    buf_put_u8(out, (uint8_t)t->width);
    buf_put_u8(out, (uint8_t)count);
    for (uint32_t i = 1; i <= count; i++) {
        buf_put_u32(out, ids[i]);
    }
    buf_append(out, cells.ptr, cells.len);
    buf_fini(&cells);
}

/* Reads the rows of a table of t->groups groups, which the caller frees. Returns false if the bytes are malformed. */
static bool decode_table(struct reader *r, struct replica_table *t)
{
    uint32_t ids[NODE_MEMBERS_MAX + 1] = {0};
    t->width = reader_u8(r);
    uint32_t count = reader_u8(r);
    if (!r->ok || t->width == 0 || t->width > CONSENSUS_MEMBERS_MAX || count > NODE_MEMBERS_MAX) {
        return false;
    }
    for (uint32_t i = 1; i <= count; i++) {
        ids[i] = reader_u32(r);
    }
    t->rows = xcalloc((size_t)t->groups * t->width, sizeof *t->rows);
    for (size_t i = 0; i < (size_t)t->groups * t->width; i++) {
        uint32_t at = reader_u8(r);
        if (at > count) {
            return false;
        }
        t->rows[i] = ids[at];
    }
    return r->ok;
}

void placement_record_save(const struct node *n, struct buf *out)
{
    buf_put_u64(out, n->placement.version);
    encode_table(&n->placement.table, out);
}

bool placement_record_skip(const struct node *n, struct reader *r)
{
    struct replica_table t = {.groups = n->opt.groups};
    reader_u64(r);
    bool ok = decode_table(r, &t);
    free(t.rows);
    return ok;
}

bool placement_record_load(struct node *n, uint64_t version, struct reader *r)
{
    struct replica_table t = {.groups = n->opt.groups};
    bool ok = decode_table(r, &t);
    if (!ok || version <= n->placement.version || consensus_is_bft(n->opt.protocol)) {
        free(t.rows);
        return ok;
    }
    free(n->placement.table.rows);
    n->placement.table = t;
    n->placement.version = version;
    placement_compute(n);
    cluster_meta_mark_dirty(n);
    return true;
}

static uint32_t placed_node(const struct node *n, uint32_t group, uint32_t position)
{
    const struct consensus_config *c = &n->groups[group].placement;
    return position < c->count ? c->members[position].id : 0;
}

bool placement_record_is_outdated(const struct node *n)
{
    if (!floor_is_reached(n)) {
        return false;
    }
    const struct replica_table *t = &n->placement.table;
    bool same = t->width == replication_factor_of(n);
    for (uint32_t i = 0; same && i < t->groups * t->width; i++) {
        same = t->rows[i] == placed_node(n, i / t->width, i % t->width);
    }
    return !same;
}

void placement_record_duty(struct node *n, struct node_group *g)
{
    struct placement_record *record = &n->placement;
    bool in_flight = record->proposed_term == g->term && record->proposed_index > g->applied;
    if (g->id != 0 || in_flight || !placement_record_is_outdated(n)) {
        return;
    }
    struct replica_table t = {.groups = n->opt.groups, .width = replication_factor_of(n)};
    t.rows = xcalloc((size_t)t.groups * t.width, sizeof *t.rows);
    for (uint32_t i = 0; i < t.groups * t.width; i++) {
        t.rows[i] = placed_node(n, i / t.width, i % t.width);
    }
    struct buf op = {0};
    uint64_t index;
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_PLACEMENT);
    encode_table(&t, &op);
    if (group_propose(n, g, buf_slice(&op), &index) == PROPOSE_OK) {
        record->proposed_term = g->term;
        record->proposed_index = index;
    }
    buf_fini(&op);
    free(t.rows);
}
