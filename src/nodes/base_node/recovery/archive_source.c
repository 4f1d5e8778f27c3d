/* Serves an archiver (archive_source.h). Only applied entries are returned, which are equal on all replicas, so any
 * replica can serve them without asking its leader. */
#include "nodes/base_node/recovery/archive_source.h"

#include "communication/archive_codec.h"
#include "communication/resp.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/recovery/deletion_notes.h"
#include "nodes/base_node/recovery/switch_state.h"
#include "nodes/node_state.h"

/* What the store has read is rarely cut, because it must then search for the rest again. */
enum { DISK_RUN_BYTES = 8 * 1024 * 1024 };
_Static_assert(DISK_RUN_BYTES + 2 * LIMIT_FRAME_BYTES <= ARCHIVE_RECORD_MAX, "a run may end with the largest entry");

/* Unlike n->wall_ms, this time also ignores a small error of this node's clock. */
static uint64_t agreed_wall_ms(const struct node *n)
{
    uint64_t low_ms = n->now_ms + (uint64_t)n->wall.agreed.low_ms;
    return n->wall.clocks > 2 && n->wall_ms < low_ms ? low_ms : wall_clock_limit(n, n->wall_ms);
}

void archive_query_mark(const struct node *n, const struct node_group *g, struct buf *reply)
{
    struct switch_state planned = switch_of_group(g);
    struct archive_mark mark = {.wall_ms = agreed_wall_ms(n),
                                .cluster_id = n->cluster_id,
                                .cluster_version = g->cluster_version,
                                .switch_id = planned.id,
                                .switch_standby = planned.standby,
                                .switch_state = (uint8_t)planned.phase,
                                .groups = 1,
                                .index = {g->applied},
                                .digest = {group_digest(g)}};
    struct buf record = {0};
    archive_put_mark(&record, &mark);
    resp_bulk(reply, buf_slice(&record));
    buf_fini(&record);
}

static void put_run(const struct node_group *g, uint64_t first, uint32_t count, slice_t entries, struct buf *reply)
{
    if (count == 0) {
        resp_null(reply);
        return;
    }
    struct buf notes = {0}, record = {0};
    deletion_notes_put(g, first, first + count - 1, &notes);
    archive_put_run(&record, &(struct archive_run){g->id, count, first, entries, buf_slice(&notes)});
    resp_bulk(reply, buf_slice(&record));
    buf_fini(&notes);
    buf_fini(&record);
}

enum query_result archive_query_log(struct node *n, struct node_group *g, const struct pending_read *rd,
                                    struct reader *r, struct buf *reply)
{
    reader_u32(r);
    uint64_t first = reader_u64(r), last = reader_u64(r);
    if (!reader_done(r)) {
        return QUERY_UNKNOWN;
    }
    last = last < g->applied ? last : g->applied;
    /* Before a snapshot that was received, the disk may have entries that were never committed. */
    if (g->consensus == NULL || first > last || first <= g->holds.installed_index) {
        resp_null(reply);
        return QUERY_DONE;
    }
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (first < st.first) {
        struct effect *e = effects_add(n->fx, EF_LOG_READ);
        e->group = g->id;
        e->index = first;
        e->offset = last < st.first ? last : st.first - 1;
        e->peer = rd->from;
        e->seq = rd->req;
        return QUERY_LATER;
    }
    struct buf entries = {0};
    struct entry e;
    uint64_t next = first;
    for (; next <= last && entries.len < BACKUP_READ_MAX && consensus_entry_at(g->consensus, next, &e); next++) {
        entry_encode(&entries, e.term, e.type, e.payload);
    }
    put_run(g, first, (uint32_t)(next - first), buf_slice(&entries), reply);
    buf_fini(&entries);
    return QUERY_DONE;
}

void archive_on_log_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct reader r = reader_of(ev->data);
    struct buf reply = {0};
    struct entry e;
    uint32_t count = 0;
    while (ev->ok && ev->data.len - reader_left(&r) < DISK_RUN_BYTES && entry_decode(&r, &e)) {
        count++;
    }
    put_run(g, ev->index, count, slice_of(ev->data.ptr, ev->data.len - reader_left(&r)), &reply);
    reads_answer(n, ev->seq, ev->peer, (struct reply){REPLY_RESULT, buf_slice(&reply)});
    buf_fini(&reply);
}

/* An archiver whose clock is ahead must not hide its later failure, so the time is capped at this node's. */
static void raise_timestamp(struct node *n, enum metric_id metric, uint64_t wall_ms)
{
    uint64_t seconds = (wall_ms < n->wall_ms ? wall_ms : n->wall_ms) / 1000;
    if (seconds > metrics_get(&n->metrics, metric)) {
        metrics_set(&n->metrics, metric, seconds);
    }
}

static bool holds_replaced_entries(const struct node *n)
{
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (archive_holds_floor(&n->archives, g->id) < g->snapshot_index) {
            return true;
        }
    }
    return false;
}

enum archive_hold_result archive_on_hold(struct node *n, struct reader *r, bool is_first)
{
    struct archive_mark mark;
    uint64_t id = reader_u64(r), restorable_ms = reader_u64(r), gap_ms = reader_u64(r);
    if (consensus_is_bft(n->opt.protocol) || n->opt.is_gateway ||
        !archive_get_mark(reader_take(r, reader_left(r)), &mark) || mark.cluster_id != n->cluster_id ||
        mark.groups != n->opt.groups) {
        return ARCHIVE_HOLD_INVALID;
    }
    raise_timestamp(n, METRIC_ARCHIVE_LAST_MARK, restorable_ms);
    raise_timestamp(n, METRIC_ARCHIVE_LAST_GAP, gap_ms);
    archive_registry_on_hold(n, id, restorable_ms, gap_ms, is_first);
    if (!space_can_hold_log(n)) {
        return ARCHIVE_HELD; /* The hold would end at once here, but other replicas may have space. */
    }
    if (!archive_holds_any(&n->archives)) {
        cluster_meta_mark_dirty(n);
    }
    bool may_release = holds_replaced_entries(n);
    if (!archive_holds_renew(&n->archives, id, mark.index, mark.groups, n->now_ms)) {
        return ARCHIVE_HOLDS_FULL;
    }
    if (may_release) {
        snapshot_trim(n);
    }
    return ARCHIVE_HELD;
}

void archive_duty(struct node *n)
{
    archive_registry_duty(n);
    if (archive_holds_expire(&n->archives, &n->disk, n->now_ms)) {
        snapshot_trim(n);
        cluster_meta_mark_dirty(n);
    }
}
