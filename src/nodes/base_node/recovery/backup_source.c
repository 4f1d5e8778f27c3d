/* Serves a group's snapshot to `synaxis backup`. The node keeps no state for a backup: each query names the range that
 * it wants, so a slow client ties up the memory of at most one piece.
 *
 * Invariant: all pieces of a snapshot come from one node, because two replicas' snapshots of the same index may store
 * queue messages in different files. */
#include "nodes/base_node/recovery/backup_source.h"

#include "communication/resp.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"

static void put_snapshot_status(const struct node *n, bool made, uint64_t index, struct buf *reply)
{
    resp_array(reply, 3);
    resp_int(reply, made);
    resp_u64(reply, index);
    resp_u64(reply, n->origin);
}

/* Handles BACKUP_SNAPSHOT. The query is a linearizable read, so the applied state includes everything that was
 * committed when the query was sent. */
static enum query_result query_snapshot(struct node *n, struct node_group *g, uint64_t index, struct buf *reply,
                                        enum reply_kind *kind)
{
    index = index != 0 ? index : g->applied;
    bool made = g->snapshot_index >= index && g->snapshot_index > 0;
    if (!made && !g->snap.making && n->now_ms < g->space.retry_ms) { /* A snapshot attempt has just failed. */
        *kind = REPLY_REFUSED;
        resp_error(reply, "FULL",
                   "the disk of %s has no room for a snapshot of group %u: free some space there and retry", n->name,
                   g->id);
        return QUERY_DONE;
    }
    if (!made) {
        snapshot_request(n, g);
        group_touch(n, g);
    }
    g->backup_ms = n->now_ms;
    put_snapshot_status(n, made, made ? g->snapshot_index : index, reply);
    return QUERY_DONE;
}

static enum query_result read_piece(struct node *n, struct node_group *g, const struct pending_read *rd,
                                    struct reader *r, struct buf *reply)
{
    uint64_t source = reader_u64(r), index = reader_u64(r), offset = reader_u64(r);
    uint32_t bytes = reader_u32(r);
    if (!reader_done(r)) {
        return QUERY_UNKNOWN;
    }
    if (source != n->origin || index != g->snapshot_index || index == 0) {
        resp_null(reply);
        return QUERY_DONE;
    }
    g->backup_ms = n->now_ms;
    struct effect *e = effects_add(n->fx, EF_SNAP_READ_RAW);
    e->group = g->id;
    e->index = index;
    e->offset = offset;
    e->value = bytes < BACKUP_READ_MAX ? bytes : BACKUP_READ_MAX;
    e->peer = rd->from;
    e->seq = rd->req;
    return QUERY_LATER;
}

enum query_result backup_query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct reader r = reader_of(buf_slice(&rd->query));
    reader_u8(&r);
    uint8_t code = reader_u8(&r);
    *kind = REPLY_RESULT;
    if (code == BACKUP_SNAPSHOT) {
        uint64_t index = reader_u64(&r);
        return reader_done(&r) ? query_snapshot(n, g, index, reply, kind) : QUERY_UNKNOWN;
    }
    return code == BACKUP_READ ? read_piece(n, g, rd, &r, reply) : QUERY_UNKNOWN;
}

void backup_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct buf reply = {0};
    enum reply_kind kind = REPLY_RESULT;
    if (ev->ok) {
        resp_array(&reply, 2);
        resp_bulk(&reply, ev->data);
        resp_int(&reply, ev->last);
    } else if (ev->index != g->snapshot_index) {
        resp_null(&reply);
    } else {
        kind = REPLY_REFUSED;
        g->damaged = true;
        resp_error(
            &reply, "BUSY",
            "the snapshot of group %u on the disk of %s is damaged: retry once another node has taken over as leader",
            g->id, n->name);
    }
    reads_answer(n, ev->seq, ev->peer, (struct reply){kind, buf_slice(&reply)});
    buf_fini(&reply);
}
