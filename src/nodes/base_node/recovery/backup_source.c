/* Serves a group's snapshot to `synaxis backup`. Each query names the range that it wants, so a slow client ties up the
 * memory of at most one piece. It also renews a hold, which keeps the snapshot on disk when a newer one replaces it.
 *
 * Invariant: all pieces of a snapshot come from one node, because two replicas' snapshots of the same index may store
 * queue messages in different files. */
#include "nodes/base_node/recovery/backup_source.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/recovery/archive_source.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

static void put_snapshot_status(const struct node *n, bool made, uint64_t index, struct buf *reply)
{
    resp_array(reply, 3);
    resp_int(reply, made);
    resp_u64(reply, index);
    resp_u64(reply, n->origin);
}

static enum query_result refuse_disk_full(const struct node *n, const struct node_group *g, struct buf *reply,
                                          enum reply_kind *kind)
{
    *kind = REPLY_REFUSED;
    resp_error(reply, "FULL", "the disk of %s has no room for a snapshot of group %u: free some space there and retry",
               n->name, g->id);
    return QUERY_DONE;
}

/* Handles BACKUP_SNAPSHOT. The query is a linearizable read, so the applied state includes everything that was
 * committed when the query was sent. */
static enum query_result query_snapshot(struct node *n, struct node_group *g, uint64_t index, struct buf *reply,
                                        enum reply_kind *kind)
{
    index = index != 0 ? index : g->applied;
    bool made = g->snapshot_index >= index && g->snapshot_index > 0;
    if (!made && !g->snap.making && n->now_ms < g->space.retry_ms) { /* A snapshot attempt has just failed. */
        return refuse_disk_full(n, g, reply, kind);
    }
    if (!made) {
        snapshot_request(n, g);
        group_touch(n, g);
    } else {
        snapshot_hold_for_backup(n, g, g->snapshot_index)->readers++;
    }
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
    if (source != n->origin || snapshot_hold_for_backup(n, g, index) == NULL) {
        resp_null(reply);
        return QUERY_DONE;
    }
    struct effect *e = effects_add(n->fx, EF_SNAP_READ_RAW);
    e->group = g->id;
    e->index = index;
    e->offset = offset;
    e->value = bytes < BACKUP_READ_MAX ? bytes : BACKUP_READ_MAX;
    e->peer = rd->from;
    e->seq = rd->req;
    return QUERY_LATER;
}

/* Handles BACKUP_MANIFEST. A snapshot starts at a checkpoint, and is stored after a later one. The client's repeated
 * queries are ordered like any request, so they move an idle group on to those checkpoints. */
static enum query_result query_manifest(struct node *n, struct node_group *g, uint64_t index, struct buf *reply,
                                        enum reply_kind *kind)
{
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, g->snapshot_index);
    if (index == 0) {
        resp_u64(reply, g->applied);
    } else if (s != NULL && s->index >= index) {
        struct buf manifest = {0};
        snapshot_hold_for_backup(n, g, s->index)->readers++;
        checkpoint_put_manifest(&manifest, s, s->index);
        resp_bulk(reply, buf_slice(&manifest));
        buf_fini(&manifest);
    } else if (g->checkpoints->history.agreed.index < index) {
        checkpoint_request_backup(n, g);
        resp_null(reply);
    } else if (!g->snap.making && g->checkpoints->stream.write_failed) {
        return refuse_disk_full(n, g, reply, kind);
    } else {
        resp_null(reply);
    }
    return QUERY_DONE;
}

static enum query_result query_part(struct node *n, struct node_group *g, const struct pending_read *rd, uint64_t index,
                                    uint32_t number, struct buf *reply)
{
    const struct backup_hold *hold = snapshot_hold_for_backup(n, g, index);
    const struct checkpoint_snapshot *s = hold != NULL ? hold->description : NULL;
    if (s == NULL || number >= s->digests.len / CONSENSUS_DIGEST_BYTES) {
        resp_null(reply);
        return QUERY_DONE;
    }
    if (g->checkpoints->sender.busy) {
        reads_retry_later(n, rd);
    } else {
        state_transfer_serve_backup(n, g, s, number, rd->req);
    }
    if (snapshot_must_wait_for_readers(&n->disk)) {
        checkpoint_hold_snapshot(n, g);
    }
    if (number + 1 == s->digests.len / CONSENSUS_DIGEST_BYTES) {
        snapshot_hold_finished(n, g, index);
    }
    return QUERY_LATER;
}

static enum query_result query_pbft(struct node *n, struct node_group *g, const struct pending_read *rd, uint8_t code,
                                    struct reader *r, struct buf *reply, enum reply_kind *kind)
{
    uint64_t index = reader_u64(r);
    uint32_t number = code == BACKUP_PART ? reader_u32(r) : 0;
    if (!reader_done(r) || rd->from != 0 || (code != BACKUP_MANIFEST && code != BACKUP_PART)) {
        return QUERY_UNKNOWN;
    }
    return code == BACKUP_PART ? query_part(n, g, rd, index, number, reply) : query_manifest(n, g, index, reply, kind);
}

enum query_result backup_query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct reader r = reader_of(buf_slice(&rd->query));
    reader_u8(&r);
    uint8_t code = reader_u8(&r);
    *kind = REPLY_RESULT;
    if (g->checkpoints != NULL) {
        return query_pbft(n, g, rd, code, &r, reply, kind);
    }
    if (code == BACKUP_SNAPSHOT) {
        uint64_t index = reader_u64(&r);
        return reader_done(&r) ? query_snapshot(n, g, index, reply, kind) : QUERY_UNKNOWN;
    }
    if (code == BACKUP_MARK && reader_done(&r)) {
        archive_query_mark(n, g, reply);
        return QUERY_DONE;
    }
    if (code == BACKUP_LOG) {
        return archive_query_log(n, g, rd, &r, reply);
    }
    return code == BACKUP_READ ? read_piece(n, g, rd, &r, reply) : QUERY_UNKNOWN;
}

node_id_t backup_read_source(const struct node *n, slice_t query)
{
    struct reader r = reader_of(query);
    uint8_t code = reader_u8(&r) == SERVICE_ADMIN ? reader_u8(&r) : 0;
    if ((code != BACKUP_READ && code != BACKUP_LOG) || consensus_is_bft(n->opt.protocol)) {
        return 0;
    }
    if (code == BACKUP_LOG) {
        return reader_u32(&r);
    }
    uint64_t source = reader_u64(&r);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->origin == source && peer_linked(p)) {
            return p->member.id;
        }
    }
    return source == n->origin ? n->opt.self : 0;
}

void backup_read_here(struct node *n, struct node_group *g, uint64_t request, node_id_t from, slice_t query)
{
    struct reader r = reader_of(slice_of(query.ptr + 2, query.len - 2));
    struct buf reply = {0};
    struct pending_read rd = {.req = request, .from = from};
    enum query_result result =
        g->hosted ? (query.ptr[1] == BACKUP_LOG ? archive_query_log : read_piece)(n, g, &rd, &r, &reply)
                  : QUERY_UNKNOWN;
    if (result == QUERY_UNKNOWN) {
        resp_null(&reply);
    }
    if (result != QUERY_LATER) {
        reads_answer(n, request, from, (struct reply){REPLY_RESULT, buf_slice(&reply)});
    }
    buf_fini(&reply);
}

void backup_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct buf reply = {0};
    enum reply_kind kind = REPLY_RESULT;
    if (!ev->ok || ev->last) {
        snapshot_hold_finished(n, g, ev->index);
    }
    if (ev->ok) {
        resp_array(&reply, 2);
        resp_bulk(&reply, ev->data);
        resp_int(&reply, ev->last);
    } else if (ev->index != g->snapshot_index || (g->snap.making && g->snap.all_written)) {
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
