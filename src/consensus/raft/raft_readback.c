/* Replicates entries that the leader has dropped from memory but still has on disk: those after log_floor, up to
 * log.prev_index. Together with the snapshot and the entries in memory they cover the log without a gap
 * (docs/internals/raft.md, R13).
 *
 * The node locates and reads a contiguous range for one follower at a time (raft_wants_entries), and the leader sends
 * it in AppendEntries messages. The next range is requested once this one is acknowledged. If a message or its reply is
 * lost, the leader probes the follower again. */
#include "consensus/raft/raft.h"

/* Returns true, and sets *term, if the term of the entry before the follower's next one is known without reading it. */
static bool prev_term_known(const struct replica *c, const struct raft_peer *p, uint64_t *term)
{
    uint64_t prev = p->next - 1;
    *term = prev == c->snap_index   ? c->snap_term
            : prev == p->back_index ? p->back_term
            : prev == c->log_floor  ? c->log_floor_term
                                    : 0;
    return *term != 0 || prev == 0;
}

/* Returns the first index to read from disk for the follower. AppendEntries needs the term of the preceding entry, so
 * that entry is read too unless its term is known. */
static uint64_t read_from(const struct replica *c, const struct raft_peer *p)
{
    uint64_t term;
    return prev_term_known(c, p, &term) ? p->next : p->next - 1;
}

void raft_peer_behind(struct replica *c, struct raft_peer *p)
{
    syn_assert(c->role == ROLE_LEADER && p->next <= c->log.prev_index);
    if (read_from(c, p) <= c->log_floor) {
        raft_peer_snapshot(c, p);
        return;
    }
    p->state = PEER_READBACK;
    p->chunk_asked = p->chunk_ready = false;
    p->inflight_head = p->inflight_count = 0;
}

bool raft_wants_entries(struct replica *c, node_id_t *to, uint64_t *from, uint64_t *upto)
{
    for (uint32_t i = 0; i < c->n_peers && c->role == ROLE_LEADER; i++) {
        struct raft_peer *p = &c->peers[i];
        if (p->state != PEER_READBACK || p->chunk_asked || p->chunk_reading || !p->active) {
            continue;
        }
        if (read_from(c, p) <= c->log_floor || p->next > c->log.prev_index) {
            /* The follower's next entry is no longer one to read from disk: it has been trimmed, or it is in memory. */
            raft_peer_probe(c, p);
            continue;
        }
        p->chunk_asked = p->chunk_reading = true;
        p->chunk_ms = c->now_ms;
        *to = p->id;
        *from = read_from(c, p);
        *upto = c->log.prev_index;
        return true;
    }
    return false;
}

static void set_prev_entry(struct raft_peer *p, uint64_t index, uint64_t term)
{
    p->back_index = index;
    p->back_term = term;
}

void raft_entries(struct replica *c, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries)
{
    struct raft_peer *p = raft_peer(c, to);
    bool awaited = raft_disk_read_done(p) && c->role == ROLE_LEADER && p->state == PEER_READBACK && p->chunk_asked &&
                   !p->chunk_ready && from == read_from(c, p);
    if (awaited) {
        p->chunk_ms = c->now_ms;
    }
    if (awaited && n_entries == 0 && p->next <= c->snap_index) {
        raft_peer_snapshot(c, p);
    }
    if (!awaited || n_entries == 0) {
        /* The read is stale or found nothing. It is retried after a timeout, unless the snapshot covers the entries. */
        return;
    }
    struct reader r = reader_of(run);
    struct entry e;
    uint64_t term;
    if (prev_term_known(c, p, &term)) {
        set_prev_entry(p, from - 1, term);
    } else if (entry_decode(&r, &e)) {
        set_prev_entry(p, from, e.term);
    }
    buf_clear(&p->chunk);
    buf_append(&p->chunk, r.p, reader_left(&r));
    p->chunk_at = 0;
    p->chunk_ready = p->chunk.len > 0;
    /* If only the preceding entry was read, which supplies just a term, there is nothing to send. Clearing this flag
     * requests another read. */
    p->chunk_asked = p->chunk_ready;
}

bool raft_take_readback(struct replica *c, struct raft_peer *p, struct raft_msg *out)
{
    if (p->state != PEER_READBACK || !p->chunk_ready) {
        return false;
    }
    syn_assert(p->back_index == p->next - 1);
    struct reader r = reader_of(slice_of(p->chunk.ptr + p->chunk_at, p->chunk.len - p->chunk_at));
    const uint8_t *first = r.p, *end = r.p;
    struct entry e;
    *out = (struct raft_msg){.type = MSG_APPEND,
                             .group = out->group,
                             .from = out->from,
                             .to = p->id,
                             .term = c->term,
                             .index = p->back_index,
                             .log_term = p->back_term,
                             .commit = c->commit,
                             .ctx = p->probe_no};
    while (entry_decode(&r, &e) && (out->n_entries == 0 || (uint64_t)(r.p - first) <= c->o.append_bytes_max)) {
        end = r.p;
        out->n_entries++;
        set_prev_entry(p, p->back_index + 1, e.term);
    }
    syn_assert(r.ok && out->n_entries > 0);
    out->data = slice_of(first, (size_t)(end - first));
    p->chunk_at += out->data.len;
    p->chunk_ready = p->chunk_at < p->chunk.len;
    p->chunk_ms = c->now_ms;
    p->next += out->n_entries;
    p->commit_told = c->commit < p->next - 1 ? c->commit : p->next - 1;
    return true;
}

/* Handles an advance of the follower's match index. Returns true if the follower has all entries that were read for
 * it. */
bool raft_readback_acked(const struct replica *c, struct raft_peer *p)
{
    p->asked_ms = c->now_ms;
    return p->match >= p->next || (p->match + 1 == p->next && !p->chunk_ready);
}

/* Restarts the search for the follower's last matching entry if it replies to heartbeats but has made no progress for
 * an election timeout. Either messages were lost or the disk read failed. */
void raft_readback_on_heartbeat(struct replica *c, struct raft_peer *p)
{
    p->asked_ms = c->now_ms;
    if (p->chunk_asked && !p->chunk_reading && c->now_ms >= p->chunk_ms + c->o.election_ms_max) {
        raft_peer_probe(c, p);
    }
}
