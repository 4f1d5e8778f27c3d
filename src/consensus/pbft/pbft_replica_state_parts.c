/* Connects the PBFT core (pbft.h) with the node for checkpoints and state transfer. The node divides a checkpoint's
 * state into parts and stores them. The list of their digests is the "manifest". The core collects a quorum's
 * signatures on it, and verifies received parts against it. */
#include "consensus/pbft/pbft_replica.h"

void replica_checkpoint_digests(struct replica *r, uint64_t seq, slice_t digests)
{
    struct replica_manifest *manifest = &r->manifests[0];
    /* At startup, the node supplies the digests of its recovered state before the core's first turn. */
    if (!r->begun) {
        replica_begin(r);
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        manifest = r->manifests[i].seq < manifest->seq ? &r->manifests[i] : manifest;
    }
    uint64_t index = replica_find_checkpoint(r, seq);
    if (index != 0) {
        manifest->seq = seq;
        manifest->index = index;
        buf_clear(&manifest->digests);
        buf_append_slice(&manifest->digests, digests);
        replica_sign_durable_manifests(r);
        r->dirty = true;
    }
}

/* A replica signs only a state that it can rebuild from its disk (pbft.md, D5). After a restart, the node may supply a
 * manifest before the core has asked for it, so a manifest also waits until the core has that checkpoint. */
void replica_sign_durable_manifests(struct replica *r)
{
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        struct replica_manifest *manifest = &r->manifests[i];
        if (manifest->seq != 0 && manifest->index <= r->durable &&
            pbft_own_checkpoint(r->core, manifest->seq) != NULL) {
            pbft_checkpoint(r->core, manifest->seq, buf_slice(&manifest->digests));
            manifest->seq = 0;
            buf_fini(&manifest->digests);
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

void replica_send_part(struct replica *r, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes)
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
    *out = (struct consensus_part_in){.kind = in.kind == PBFT_INSTALL_MANIFEST ? CONSENSUS_MANIFEST
                                              : in.kind == PBFT_INSTALL_PART   ? CONSENSUS_PART
                                                                               : CONSENSUS_PARTS_END,
                                      .seq = in.seq,
                                      .part = in.part,
                                      .bytes = in.bytes};
    return true;
}

void replica_request_parts(struct replica *r, const uint8_t *want, uint32_t n)
{
    pbft_request_parts(r->core, want, n);
    r->dirty = true;
}

void replica_installed(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config)
{
    (void)config;
    entry_log_restart(&r->log, index, term);
    r->applied = r->durable = index;
    r->unstable = index + 1;
    /* Writes in progress refer to entries that the snapshot has replaced, so they must not advance `durable`. */
    for (uint32_t i = 0; i < r->n_writes; i++) {
        r->writes[(r->writes_first + i) % r->cap_writes].last = 0;
    }
}

void replica_append_verified(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    struct reader in = reader_of(run);
    struct entry e;
    for (uint64_t index = first_index; n_entries > 0 && entry_decode(&in, &e); index++, n_entries--) {
        if (index == entry_log_last(&r->log) + 1) {
            entry_log_append(&r->log, e.term, e.type, e.payload);
            if (e.type == ENTRY_CHECKPOINT && e.payload.len >= 8) {
                replica_add_checkpoint(r, le64_get(e.payload.ptr), index);
            }
        }
    }
}

void replica_state_transfer_done(struct replica *r, bool ok)
{
    struct pbft *c = r->core;
    bool complete =
        ok && entry_log_last(&r->log) == replica_checkpoint_index(r, c->transfer.exec.seq, c->transfer.exec.index);
    pbft_installed(c, complete);
    if (complete) {
        replica_add_checkpoint(r, c->exec.seq, entry_log_last(&r->log));
        replica_reads_done(r, c->exec.last_request[c->o.self], entry_log_last(&r->log));
    }
    r->dirty = true;
}
