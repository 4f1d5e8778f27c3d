/* Entries for followers that need what has left memory but not the node's log on disk: between the newest snapshot and
 * prev_index.
 *
 * The node reads them for one follower at a time (raft_wants_entries), so many as lie together, and they leave as
 * appends. The next are asked for when these are acknowledged; a lost message, or an answer that never comes, is made
 * up for by probing again. Not responsible for finding entries on the disk: the node does that. Keeps R13: there is no
 * gap between the newest snapshot and memory. */
#include "consensus/raft/raft.h"

void raft_peer_behind(struct replica *c, struct raft_peer *p)
{
    syn_assert(c->role == ROLE_LEADER && p->next <= c->log.prev_index);
    if (p->next <= c->snap_index) {
        raft_peer_snapshot(c, p);
        return;
    }
    p->state = PEER_READBACK;
    p->chunk_asked = p->chunk_ready = false;
    p->inflight_head = p->inflight_count = 0;
}

/* The entry before the first one is read, too: an append names its term. */
static uint64_t read_from(const struct replica *c, const struct raft_peer *p)
{
    bool known = p->next - 1 == c->snap_index || p->next - 1 == p->back_index;
    return known ? p->next : p->next - 1;
}

bool raft_wants_entries(struct replica *c, node_id_t *to, uint64_t *from, uint64_t *upto)
{
    for (uint32_t i = 0; i < c->n_peers && c->role == ROLE_LEADER; i++) {
        struct raft_peer *p = &c->peers[i];
        if (p->state != PEER_READBACK || p->chunk_asked || p->chunk_reading || !p->active) {
            continue;
        }
        if (p->next <= c->snap_index || p->next > c->log.prev_index) {
            raft_peer_probe(c, p); /* what it needs is elsewhere by now */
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
    if (!awaited || n_entries == 0) {
        return; /* not there: asked for again after a while, or a newer snapshot has it */
    }
    struct reader r = reader_of(run);
    struct entry e;
    if (from == p->next) {
        set_prev_entry(p, from - 1, from - 1 == c->snap_index ? c->snap_term : p->back_term);
    } else if (entry_decode(&r, &e)) {
        set_prev_entry(p, from, e.term);
    }
    buf_clear(&p->chunk);
    buf_append(&p->chunk, r.p, reader_left(&r));
    p->chunk_at = 0;
    p->chunk_ready = p->chunk.len > 0;
    p->chunk_asked = p->chunk_ready; /* the entry before alone: now those behind it */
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

/* Its match grew. True: it has all that was read for it, or more. */
bool raft_readback_acked(const struct replica *c, struct raft_peer *p)
{
    p->asked_ms = c->now_ms;
    return p->match >= p->next || (p->match + 1 == p->next && !p->chunk_ready);
}

/* A heartbeat reply while nothing moves: messages were lost, or the disk could not give them. */
void raft_readback_on_heartbeat(struct replica *c, struct raft_peer *p)
{
    if (p->chunk_asked && !p->chunk_reading && c->now_ms >= p->chunk_ms + c->o.election_ms_max) {
        raft_peer_probe(c, p);
    }
}
