/* Turns executed batches into the node's log entries, schedules their writes, and orders reads (see pbft_replica.h and
 * docs/internals/pbft.md, "Interface to the node").
 *
 * Invariant: when a stable checkpoint is on disk, so are all entries up to its ENTRY_CHECKPOINT, because they precede
 * it in the same write or an earlier one (pbft.md, D5). */
#include "consensus/pbft/pbft_replica.h"

#include "utils/array.h"

#include <stdlib.h>

uint64_t replica_find_checkpoint(const struct replica *r, uint64_t seq)
{
    for (uint32_t i = 0; i < REPLICA_CHECKPOINTS; i++) {
        if (seq != 0 && r->checkpoints[i].seq == seq) {
            return r->checkpoints[i].index;
        }
    }
    return 0;
}

void replica_add_checkpoint(struct replica *r, uint64_t seq, uint64_t index)
{
    if (replica_find_checkpoint(r, seq) == 0) {
        r->checkpoints[r->n_checkpoints % REPLICA_CHECKPOINTS].seq = seq;
        r->checkpoints[r->n_checkpoints++ % REPLICA_CHECKPOINTS].index = index;
    }
}

static void append_entry(struct replica *r, const struct entry *e)
{
    entry_log_append(&r->log, e->term, e->type, e->payload);
    if (e->type == ENTRY_CHECKPOINT && e->payload.len >= 8) {
        replica_add_checkpoint(r, le64_get(e->payload.ptr), entry_log_last(&r->log));
    }
}

void replica_restore_entries(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    uint64_t upto = replica_checkpoint_index(r, r->core->low_watermark, r->core->exec.index);
    struct reader in = reader_of(run);
    struct entry e;
    syn_assert(n_entries == 0 || first_index == entry_log_last(&r->log) + 1);
    while (entry_log_last(&r->log) < upto && entry_decode(&in, &e)) {
        append_entry(r, &e);
    }
    r->unstable = entry_log_last(&r->log) + 1;
    r->durable = entry_log_last(&r->log);
}

void replica_begin(struct replica *r)
{
    struct pbft *c = r->core;
    uint64_t checkpoint_index = replica_checkpoint_index(r, c->low_watermark, c->exec.index);
    r->begun = true;
    /* If the log does not match the core's stable checkpoint, a state transfer must replace it. */
    if (entry_log_last(&r->log) != checkpoint_index) {
        c->needs_state_transfer = true;
        c->target = c->stable;
    }
    if (c->low_watermark > 0) {
        replica_add_checkpoint(r, c->low_watermark, checkpoint_index);
    }
    r->stable_index = checkpoint_index;
}

static struct replica_write *push_write(struct replica *r)
{
    if (r->n_writes == r->cap_writes) {
        uint32_t cap = r->cap_writes == 0 ? 64 : 2 * r->cap_writes;
        struct replica_write *w = xmalloc(cap * sizeof *w);
        for (uint32_t i = 0; i < r->n_writes; i++) {
            w[i] = r->writes[(r->writes_first + i) % r->cap_writes];
        }
        free(r->writes);
        r->writes = w;
        r->writes_first = 0;
        r->cap_writes = cap;
    }
    return &r->writes[(r->writes_first + r->n_writes++) % r->cap_writes];
}

/* Returns true if the executed entries that are not on disk yet should be written. Their batches are already durable in
 * the PBFT core's records, so the entries wait until a checkpoint needs them, the core has records to write, or they
 * exceed REPLICA_LAZY_BYTES. */
static bool entries_need_write(const struct replica *r)
{
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        if (r->manifests[i].seq != 0 && r->manifests[i].index >= r->unstable) {
            return true;
        }
    }
    return r->core->records.len > 0 ||
           entry_log_bytes(&r->log, r->unstable - 1, entry_log_last(&r->log)) > REPLICA_LAZY_BYTES;
}

/* Proposes pending reads again if the core has changed its epoch (the upper half of its request numbers), because
 * requests of the abandoned epoch are never executed. The core does that on finding that an earlier process used the
 * same epoch or a higher one (see replace_unusable_epoch in pbft_requests.c). */
static void repropose_reads(struct replica *r)
{
    for (uint32_t i = 0; i < r->n_reads; i++) {
        struct replica_read *rd = &r->reads[i];
        if (!rd->done && pbft_epoch(rd->number) != pbft_epoch(r->core->next_number) &&
            !pbft_propose(r->core, SLICE_NONE, &rd->number)) {
            return;
        }
    }
}

bool replica_take_persist(struct replica *r, struct consensus_persist *out)
{
    struct pbft_write w = {0};
    if (r->dirty) {
        r->dirty = false;
        if (!r->begun) {
            replica_begin(r);
        }
        if (r->primary_lost_ms != 0 && r->now_ms >= r->primary_lost_ms + r->o.election_ms_min) {
            r->primary_lost_ms = 0;
            pbft_suspect(r->core, r->core->view + 1, true);
            pbft_view_timer_start(r->core);
        }
        pbft_turn(r->core);
        repropose_reads(r);
    }
    *out = (struct consensus_persist){.term = r->core->view + 1, .commit = r->stable_index, .first_index = r->unstable};
    if (r->unstable <= entry_log_last(&r->log) && entries_need_write(r)) {
        out->n_entries = entry_log_run(&r->log, r->unstable, UINT32_MAX, &out->entries);
        r->unstable += out->n_entries;
    } else if (pbft_take_write(r->core, &w)) {
        out->notes = w.records;
        out->notes_replace = w.replace;
        out->hard_state = true;
    } else {
        return false;
    }
    out->persist_no = ++r->taken_no;
    *push_write(r) = (struct replica_write){.no = r->taken_no, .core_no = w.no, .last = r->unstable - 1};
    return true;
}

void replica_persisted(struct replica *r, uint64_t persist_no)
{
    uint64_t core_no = 0;
    while (r->n_writes > 0 && r->writes[r->writes_first].no <= persist_no) {
        const struct replica_write *w = &r->writes[r->writes_first];
        core_no = w->core_no > core_no ? w->core_no : core_no;
        r->durable = w->last > r->durable ? w->last : r->durable;
        r->writes_first = (r->writes_first + 1) % r->cap_writes;
        r->n_writes--;
    }
    if (core_no > r->core->written_no) {
        pbft_written(r->core, core_no);
        uint64_t at = replica_find_checkpoint(r, r->core->low_watermark);
        r->stable_index = at > r->stable_index ? at : r->stable_index;
    }
    replica_sign_durable_manifests(r);
    r->dirty = true;
}

/* Builds the payload of an ENTRY_REQUEST in r->payload: the node ID and replica number of the requester, the request
 * number, the batch's wall time, the log time (the group's own clock), and the request. */
static void build_request_payload(struct replica *r, const struct pbft_applied *a)
{
    buf_clear(&r->payload);
    buf_put_u32(&r->payload, r->ids[a->origin]);
    buf_put_u8(&r->payload, (uint8_t)a->origin);
    buf_put_u64(&r->payload, a->number);
    buf_put_u64(&r->payload, r->core->exec.time_ms);
    buf_put_u64(&r->payload, a->log_ms);
    buf_append_slice(&r->payload, a->payload);
}

static void execute(struct replica *r, const struct pbft_applied *a)
{
    struct entry e = {.term = a->term, .type = ENTRY_NOOP};
    if (a->kind == PBFT_TAKE_CHECKPOINT) {
        e.term = r->core->exec.term > 0 ? r->core->exec.term : 1;
        e.type = ENTRY_CHECKPOINT;
        buf_clear(&r->payload);
        buf_put_u64(&r->payload, a->seq);
        e.payload = buf_slice(&r->payload);
    } else if (a->payload.len > 0) {
        build_request_payload(r, a);
        e.type = ENTRY_REQUEST;
        e.payload = buf_slice(&r->payload);
    }
    append_entry(r, &e);
    if (a->kind == PBFT_OPERATION && a->origin == r->core->o.self) {
        replica_reads_done(r, a->number, entry_log_last(&r->log));
    }
}

/* Remembers where the log ends before the first entry of batch `seq`. Later calls for the same batch do nothing. */
static void note_position(struct replica *r, uint64_t seq)
{
    if (r->n_positions > 0 && r->positions[(r->n_positions - 1) % REPLICA_POSITIONS].seq == seq - 1) {
        return;
    }
    struct replica_position *oldest = &r->positions[r->n_positions++ % REPLICA_POSITIONS];
    for (uint32_t i = 0; i < r->core->o.n; i++) {
        if (r->core->peers[i].progress_seq >= oldest->seq) {
            r->reached[i] = *oldest;
        }
    }
    *oldest = (struct replica_position){.seq = seq - 1, .index = entry_log_last(&r->log)};
}

uint64_t replica_peer_index(const struct replica *r, uint32_t peer)
{
    uint64_t seq = r->core->peers[peer].progress_seq;
    struct replica_position below = r->reached[peer];
    struct replica_position above = {.seq = r->core->exec.seq, .index = entry_log_last(&r->log)};
    if (seq >= above.seq) {
        return above.index;
    }
    if (seq < below.seq) {
        below = (struct replica_position){0}; /* The peer has gone back, for example because it lost its disk. */
    }
    for (uint32_t i = 0; i < REPLICA_POSITIONS; i++) {
        const struct replica_position *p = &r->positions[i];
        below = p->seq <= seq && p->seq > below.seq ? *p : below;
        above = p->seq > seq && p->seq < above.seq ? *p : above;
    }
    double share = (double)(seq - below.seq) / (double)(above.seq - below.seq);
    return above.index > below.index ? below.index + (uint64_t)(share * (double)(above.index - below.index))
                                     : above.index;
}

static void note_latency(struct replica *r, uint64_t seq)
{
    const struct pbft_slot *s = &r->core->slots[seq % r->core->window];
    if (seq != r->timed_seq && s->seq == seq && s->pre_prepared_ms != 0) {
        r->timed_seq = seq;
        r->latencies[r->n_latencies++ % REPLICA_LATENCIES] = r->now_ms - s->pre_prepared_ms;
    }
}

bool replica_take_committed(struct replica *r, struct entry *out)
{
    struct pbft_applied a;
    if (!r->begun) {
        return false;
    }
    while (r->applied == entry_log_last(&r->log)) {
        bool is_repeat = r->core->checkpoint_at_start;
        /* The batch may take long, and the peers may need this replica's COMMIT to execute it at the same time. */
        if (pbft_owes_commit(r->core) || !pbft_take_committed(r->core, &a)) {
            return false;
        }
        /* After a restart, the core asks again for the checkpoint that is already in the log. It must not be appended
         * twice, even if the checkpoints of a state transfer have displaced it from r->checkpoints meanwhile. */
        if (a.kind == PBFT_OPERATION || (!is_repeat && replica_find_checkpoint(r, a.seq) == 0)) {
            note_latency(r, a.seq);
            note_position(r, a.seq);
            execute(r, &a);
        } else {
            replica_sign_durable_manifests(r);
        }
    }
    r->dirty = true;
    return entry_log_entry(&r->log, ++r->applied, out);
}

bool replica_read(struct replica *r, uint64_t ctx, uint64_t now_ms)
{
    uint64_t number;
    replica_clock(r, now_ms);
    if (!pbft_propose(r->core, SLICE_NONE, &number)) {
        return false;
    }
    *array_push(r->reads, r->n_reads, r->cap_reads) = (struct replica_read){.ctx = ctx, .number = number};
    return true;
}

void replica_reads_done(struct replica *r, uint64_t number, uint64_t index)
{
    for (uint32_t i = 0;
         i < r->n_reads && r->reads[i].number <= number && pbft_epoch(r->reads[i].number) == pbft_epoch(number); i++) {
        r->reads[i].index = r->reads[i].done ? r->reads[i].index : index;
        r->reads[i].done = true;
    }
}

bool replica_take_read(struct replica *r, uint64_t *ctx, uint64_t *index)
{
    if (r->n_reads == 0 || !r->reads[0].done) {
        return false;
    }
    *ctx = r->reads[0].ctx;
    *index = r->reads[0].index;
    memmove(r->reads, r->reads + 1, --r->n_reads * sizeof *r->reads);
    return true;
}
