/* Checkpoints and state transfer between the core, which proves parts, and the node, which has them (pbft_replica.h).
 */
#include "consensus/pbft/pbft_replica.h"

void replica_checkpoint(struct replica *r, uint64_t seq, slice_t digests)
{
    struct replica_list *l = &r->lists[0];
    if (!r->begun) { /* a start names what its log has */
        replica_begin(r);
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        l = r->lists[i].seq < l->seq ? &r->lists[i] : l;
    }
    uint64_t index = replica_mark_of(r, seq);
    if (index != 0) {
        l->seq = seq;
        l->index = index;
        buf_clear(&l->digests);
        buf_append_slice(&l->digests, digests);
        replica_lists_durable(r);
        r->dirty = true;
    }
}

/* D5: what this replica signs it can rebuild. After a start the core asks for it later than the node has it. */
void replica_lists_durable(struct replica *r)
{
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        struct replica_list *l = &r->lists[i];
        if (l->seq != 0 && l->index <= r->durable && pbft_mark(r->core, l->seq) != NULL) {
            pbft_checkpoint(r->core, l->seq, buf_slice(&l->digests));
            l->seq = 0;
            buf_fini(&l->digests);
        }
    }
}

bool replica_wants_part(struct replica *r, node_id_t *to, uint64_t *seq, uint32_t *part)
{
    uint32_t number;
    bool wants = pbft_wants_part(r->core, &number, seq, part);
    *to = wants ? r->ids[number] : 0;
    return wants;
}

void replica_part(struct replica *r, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes)
{
    pbft_part(r->core, replica_number(r, to), seq, part, bytes);
    r->dirty = true;
}

bool replica_take_part(struct replica *r, struct consensus_part_in *out)
{
    struct pbft_install in;
    if (!pbft_take_install(r->core, &in)) {
        return false;
    }
    r->dirty = true;
    *out = (struct consensus_part_in){.kind = in.kind == PBFT_INSTALL_HEAD   ? CONSENSUS_LIST
                                              : in.kind == PBFT_INSTALL_PART ? CONSENSUS_PART
                                                                             : CONSENSUS_PARTS_END,
                                      .seq = in.seq,
                                      .part = in.part,
                                      .bytes = in.bytes};
    return true;
}

void replica_want(struct replica *r, const uint8_t *want, uint32_t n)
{
    pbft_want(r->core, want, n);
    r->dirty = true;
}

void replica_installed(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config)
{
    (void)config;
    entry_log_restart(&r->log, index, term);
    r->applied = r->durable = index;
    r->unstable = index + 1;
    for (uint32_t i = 0; i < r->n_writes; i++) { /* they speak of entries that are no more */
        r->writes[(r->writes_first + i) % r->cap_writes].last = 0;
    }
}

void replica_proven(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    struct reader in = reader_of(run);
    struct entry e;
    for (uint64_t index = first_index; n_entries > 0 && entry_decode(&in, &e); index++, n_entries--) {
        if (index == entry_log_last(&r->log) + 1) {
            entry_log_append(&r->log, e.term, e.type, e.payload);
            if (e.type == ENTRY_MARK && e.payload.len >= 8) {
                replica_marked(r, le64_get(e.payload.ptr), index);
            }
        }
    }
}

void replica_parts_taken(struct replica *r, bool ok)
{
    struct pbft *c = r->core;
    bool whole = ok && entry_log_last(&r->log) == replica_mark_index(r, c->transfer.base.seq, c->transfer.base.index);
    pbft_installed(c, whole);
    if (whole) {
        replica_marked(r, c->base.seq, entry_log_last(&r->log));
        replica_reads_done(r, c->base.done[c->o.self], entry_log_last(&r->log));
    }
    r->dirty = true;
}
