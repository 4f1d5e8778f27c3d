/* Defines the protocol.h table for PBFT, and implements its functions for a replica's lifecycle, messages and status
 * (see pbft_replica.h). The protocol itself is in the core (pbft.h). */
#include "consensus/pbft/pbft_replica.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { BATCH_BYTES = 1 << 20, LINGER_BYTES = 64 << 10, INTERVAL_BYTES = 4 << 20 };

uint32_t replica_number(const struct replica *r, node_id_t id)
{
    uint32_t i = 0;
    while (i < r->config.count && r->ids[i] != id) {
        i++;
    }
    return i;
}

static void number_members(struct replica *r)
{
    for (uint32_t i = 0; i < r->config.count; i++) {
        uint32_t at = 0;
        for (uint32_t k = 0; k < r->config.count; k++) {
            at += r->config.members[k].id < r->config.members[i].id;
        }
        r->ids[at] = r->config.members[i].id;
    }
}

static struct pbft_options core_options(const struct replica *r)
{
    const struct consensus_options *o = &r->o;
    return (struct pbft_options){.n = r->config.count,
                                 .self = replica_number(r, o->self),
                                 .cluster = o->cluster,
                                 .group = o->group,
                                 .seed = o->seed,
                                 .first_index = o->first_index,
                                 .epoch = (uint32_t)(o->wall_ms / 1000),
                                 .crypto = *o->crypto,
                                 .interval = REPLICA_CHECKPOINT_INTERVAL,
                                 .slack_ms = o->slack_ms,
                                 .request_ms = o->election_ms_min,
                                 .view_ms = 2 * o->election_ms_max,
                                 .resend_ms = o->heartbeat_ms,
                                 .batch_bytes_max = BATCH_BYTES,
                                 .linger_bytes = LINGER_BYTES,
                                 .interval_bytes = INTERVAL_BYTES,
                                 .queue_bytes_max = (uint32_t)o->uncommitted_bytes_max};
}

static struct replica *create(const struct consensus_options *o, const struct consensus_recovered *rec, uint64_t now_ms)
{
    struct replica *r = xcalloc(1, sizeof *r);
    syn_assert(o->crypto != NULL && rec->config.count >= 4 && rec->config.count % 3 == 1);
    r->o = *o;
    r->config = rec->config;
    r->now_ms = now_ms;
    r->wall_ms = o->wall_ms;
    number_members(r);
    struct pbft_options p = core_options(r);
    r->core = pbft_new(&p, rec->notes, o->lost, now_ms, o->wall_ms);
    /* If the records are unusable, for example because their certificates were signed with retired keys, the replica
     * starts as if it had lost its disk. */
    if (r->core == NULL) {
        r->core = pbft_new(&p, SLICE_NONE, true, now_ms, o->wall_ms);
    }
    bool replayed = rec->applied_index > rec->snapshot_index;
    r->applied = replayed ? rec->applied_index : rec->snapshot_index;
    entry_log_init(&r->log, r->applied, replayed ? rec->applied_term : rec->snapshot_term);
    r->unstable = r->applied + 1;
    r->durable = r->applied;
    r->dirty = true;
    return r;
}

static void destroy(struct replica *r)
{
    pbft_free(r->core);
    entry_log_fini(&r->log);
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        buf_fini(&r->manifests[i].digests);
    }
    buf_fini(&r->payload);
    free(r->writes);
    free(r->reads);
    free(r);
}

void replica_clock(struct replica *r, uint64_t now_ms)
{
    r->now_ms = now_ms > r->now_ms ? now_ms : r->now_ms;
    pbft_clock(r->core, r->now_ms, r->wall_ms);
    r->dirty = true;
}

static void set_wall_clock(struct replica *r, uint64_t wall_ms)
{
    r->wall_ms = wall_ms;
}

static const char *why_no_primary(const struct replica *r)
{
    const struct pbft *c = r->core;
    return c->halted ? "this replica has halted because its history conflicts with the others (see the log)"
           : c->lost ? "this replica lost its disk: it applies entries, and votes again after several more checkpoints"
           : c->active ? NULL
                       : "a view change is in progress: the replicas are choosing the next primary";
}

static void enable_lazy_verification(struct replica *r)
{
    r->core->lazy_verification = true;
}

static void enable_run_times(struct replica *r)
{
    r->core->run_times = true;
}

static void status(const struct replica *r, struct consensus_status *out)
{
    const struct pbft *c = r->core;
    bool primary = pbft_is_primary(c);
    *out = (struct consensus_status){.leads = !c->halted,
                                     .ready = !c->halted && !c->transfer.installing && r->begun,
                                     .role = primary ? 3 : 0,
                                     .role_name = c->lost      ? "LOST"
                                                  : !c->active ? "VIEW_CHANGE"
                                                  : primary    ? "PRIMARY"
                                                               : "BACKUP",
                                     .term = c->view + 1,
                                     .leader = c->active ? r->ids[pbft_primary(c, c->view)] : 0,
                                     .commit = entry_log_last(&r->log),
                                     .applied = r->applied,
                                     .first = r->log.prev_index + 1,
                                     .last = entry_log_last(&r->log),
                                     .last_term = entry_log_last_term(&r->log),
                                     .durable = r->durable,
                                     .stable_index = r->stable_index,
                                     .elections = c->view_changes,
                                     .lost = c->lost,
                                     .clock_off_ms = c->clock_off_ms,
                                     .why_no_leader = why_no_primary(r),
                                     .catching_up = !c->catch_up.done,
                                     .halted = c->halted,
                                     .state_mismatches = c->state_mismatches,
                                     .overdue = pbft_overdue(c)};
    memcpy(out->refused, r->refused, sizeof out->refused);
    out->refused[REFUSAL_SIGNATURE] += c->late_bad_votes;
    out->refused[REFUSAL_FORM] += c->late_bad_batches;
}

static struct consensus_capabilities capabilities(const struct replica *r)
{
    uint32_t n = r->core->o.n, primary = pbft_primary(r->core, r->core->view);
    return (struct consensus_capabilities){
        .read = true, .keeps_proposals = true, .turn = (r->core->o.self + n - primary) % n};
}

static const char *msg_invalid(const struct consensus_msg *m)
{
    return pbft_msg_invalid(m->type, m->data);
}

static void msg_facts(const struct consensus_msg *m, struct consensus_msg_facts *out)
{
    struct pbft_status_msg status;
    bool is_status = m->type == PBFT_STATUS && pbft_status_get(m->data, &status);
    *out = (struct consensus_msg_facts){.votes = is_status && !status.lost, .recovers = is_status && status.lost};
}

/* Maps the core's reason for refusing a message to the category that is counted, by the suffix of the reason. */
static enum consensus_refusal refusal_of(const char *why)
{
    static const struct {
        const char *end;
        enum consensus_refusal refusal;
    } ends[] = {{"signature", REFUSAL_SIGNATURE},
                {"twice", REFUSAL_CONTRADICTION},
                {"other", REFUSAL_CONTRADICTION},
                {"certificate", REFUSAL_CERTIFICATE},
                {"change_checkpoint", REFUSAL_CERTIFICATE},
                {"view_change", REFUSAL_CERTIFICATE},
                {"view_quorum", REFUSAL_CERTIFICATE},
                {"view_stale", REFUSAL_CERTIFICATE},
                {"time", REFUSAL_TIME},
                {"head", REFUSAL_STATE},
                {"part", REFUSAL_STATE},
                {"digest", REFUSAL_STATE}};
    size_t len = strlen(why);
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        size_t n = strlen(ends[i].end);
        if (n <= len && strcmp(why + len - n, ends[i].end) == 0) {
            return ends[i].refusal;
        }
    }
    return REFUSAL_FORM;
}

static bool is_primary(const struct replica *r, node_id_t id)
{
    return r->ids[pbft_primary(r->core, r->core->view)] == id;
}

/* Records when the link to the primary closes, so that a dead primary is replaced sooner than a slow one. If the
 * primary sends nothing for another election_ms_min, the replica asks for a view change. */
static void peer_lost(struct replica *r, node_id_t peer, uint64_t now_ms)
{
    replica_clock(r, now_ms);
    r->primary_lost_ms = is_primary(r, peer) && r->core->active ? now_ms : r->primary_lost_ms;
}

static bool step(struct replica *r, const struct consensus_msg *m, bool short_of_memory, uint64_t now_ms)
{
    bool carries_requests = m->type == PBFT_RUN || m->type == PBFT_PRE_PREPARE;
    replica_clock(r, now_ms);
    r->primary_lost_ms = is_primary(r, m->from) ? 0 : r->primary_lost_ms;
    const char *why =
        short_of_memory && carries_requests ? NULL : pbft_step(r->core, replica_number(r, m->from), m->type, m->data);
    if (why != NULL) {
        r->refused[refusal_of(why)]++;
    }
    /* Refusals are only counted, not reported to the caller, because stale messages arrive after every restart. */
    return true;
}

static void tick(struct replica *r, uint64_t now_ms)
{
    replica_clock(r, now_ms);
}

static void on_pause(struct replica *r, uint64_t ms, uint64_t length_ms, uint64_t now_ms)
{
    replica_clock(r, now_ms);
    pbft_on_pause(r->core, ms, length_ms);
}

/* A replica that has cast votes which its records lack recovers as after the loss of its disk. */
static void set_may_vote(struct replica *r, bool may_vote)
{
    struct pbft *c = r->core;
    if (!may_vote && !c->lost) {
        c->lost = true;
        c->lost_until = 0;
        c->nonce = prng_u64(&c->prng) | 1;
        pbft_write_lost(c);
    }
}

static void set_disk_delay(struct replica *r, uint64_t ms)
{
    r->core->disk_delay_ms = ms;
}

static bool has_messages(const struct pbft *c)
{
    for (uint32_t i = 0; i < c->n_pending; i++) {
        if (c->pending[i].to != 0 && c->pending[i].after_write_no <= c->written_no) {
            return true;
        }
    }
    return false;
}

static uint64_t deadline_ms(const struct replica *r)
{
    uint64_t at = pbft_deadline_ms(r->core),
             lost = r->primary_lost_ms != 0 ? r->primary_lost_ms + r->o.election_ms_min : UINT64_MAX;
    return r->dirty || r->core->records.len > 0 || has_messages(r->core) ? r->now_ms : lost < at ? lost : at;
}

/* The node prefixes the payload with a log time (the group's own clock) and, for ENTRY_VERSIONED, a cluster version.
 * That prefix is removed, because under PBFT every replica derives these values itself (see pbft_replica_log.c). */
static enum propose_result propose(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                   uint64_t *number)
{
    size_t head = 8 + (type == ENTRY_VERSIONED);
    syn_assert(payload.len > head && (type == ENTRY_NORMAL || type == ENTRY_VERSIONED));
    if (payload.len - head > PBFT_REQUEST_BYTES_MAX) {
        return PROPOSE_BUSY;
    }
    replica_clock(r, now_ms);
    return pbft_propose(r->core, slice_of(payload.ptr + head, payload.len - head), number) ? PROPOSE_OK : PROPOSE_BUSY;
}

static uint64_t origin(const struct replica *r)
{
    return (uint64_t)(r->core->o.self + 1) << 32 | pbft_epoch(r->core->next_number);
}

static bool take_msg(struct replica *r, struct consensus_msg *out)
{
    struct pbft_out m;
    r->dirty |= pbft_owes_commit(r->core); /* The next turn executes the batch. */
    if (!pbft_take_msg(r->core, &m)) {
        return false;
    }
    *out = (struct consensus_msg){
        .type = m.type, .group = r->o.group, .from = r->o.self, .to = r->ids[m.to], .data = m.bytes};
    return true;
}

static uint64_t term_at(const struct replica *r, uint64_t index)
{
    return entry_log_term(&r->log, index);
}

static bool entry_at(const struct replica *r, uint64_t index, struct entry *out)
{
    return entry_log_has(&r->log, index) && entry_log_entry(&r->log, index, out);
}

static const struct consensus_config *members(const struct replica *r)
{
    return &r->config;
}

static uint64_t log_bytes(const struct replica *r)
{
    return entry_log_bytes(&r->log, r->log.prev_index, entry_log_last(&r->log));
}

static uint64_t keep_from(const struct replica *r, uint64_t index, uint64_t entries_max, uint64_t bytes_max)
{
    (void)r, (void)entries_max, (void)bytes_max;
    /* Unlike Raft, PBFT keeps no entries in memory for lagging replicas. They catch up by state transfer, which reads
     * from disk. */
    return index + 1;
}

static void forget(struct replica *r, uint64_t from)
{
    uint64_t upto = r->applied < r->unstable - 1 ? r->applied : r->unstable - 1;
    upto = from - 1 < upto ? from - 1 : upto;
    if (upto > r->log.prev_index) {
        entry_log_drop(&r->log, upto);
    }
}

static void check(const struct replica *r)
{
    pbft_check(r->core);
    entry_log_check(&r->log, false);
    syn_assert(r->applied <= entry_log_last(&r->log) && r->unstable <= entry_log_last(&r->log) + 1 &&
               r->durable < r->unstable);
}

static uint32_t peers(const struct replica *r, struct consensus_peer_status *out, uint32_t max)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < r->core->o.n && n < max; i++) {
        const struct pbft_status_msg *s = &r->core->peers[i].status;
        if (i != r->core->o.self) {
            uint64_t match = replica_peer_index(r, i);
            out[n++] = (struct consensus_peer_status){.id = r->ids[i],
                                                      .voter = true,
                                                      .active = s->active,
                                                      .amnesiac = s->lost,
                                                      .match = match,
                                                      .next = match + 1,
                                                      .state = s->lost     ? "LOST"
                                                               : s->active ? "ACTIVE"
                                                                           : "VIEW_CHANGE"};
        }
    }
    return n;
}

static uint32_t facts(const struct replica *r, struct consensus_fact *out, uint32_t max)
{
    const struct pbft *c = r->core;
    const struct consensus_fact all[] = {{"view", c->view},
                                         {"active", c->active},
                                         {"low_watermark", c->low_watermark},
                                         {"high_watermark", c->low_watermark + c->window},
                                         {"checkpoint", c->stable.seq},
                                         {"executed", c->exec.seq},
                                         {"view_changes", c->view_changes},
                                         {"lost_disk", c->lost},
                                         {"contradictions", c->equivocations}};
    uint32_t n = sizeof all / sizeof all[0] < max ? (uint32_t)(sizeof all / sizeof all[0]) : max;
    memcpy(out, all, n * sizeof *out);
    return n;
}

static bool take_latency(struct replica *r, uint64_t *ms)
{
    if (r->n_latencies - r->latencies_taken > REPLICA_LATENCIES) {
        r->latencies_taken = r->n_latencies - REPLICA_LATENCIES;
    }
    bool more = r->latencies_taken < r->n_latencies;
    *ms = more ? r->latencies[r->latencies_taken++ % REPLICA_LATENCIES] : 0;
    return more;
}

/* Leadership can be transferred only to the primary of the next view. */
static node_id_t transfer_target(const struct replica *r)
{
    return pbft_is_primary(r->core) ? r->ids[pbft_primary(r->core, r->core->view + 1)] : 0;
}

static bool transfer(struct replica *r, node_id_t to, uint64_t now_ms)
{
    if (to == 0 || to != transfer_target(r)) {
        return false;
    }
    replica_clock(r, now_ms);
    pbft_resign(r->core);
    return true;
}

const struct protocol PBFT = {
    .name = "pbft",
    .is_bft = true,
    .create = create,
    .destroy = destroy,
    .restore_entries = replica_restore_entries,
    .status = status,
    .capabilities = capabilities,
    .msg_invalid = msg_invalid,
    .msg_facts = msg_facts,
    .step = step,
    .tick = tick,
    .deadline_ms = deadline_ms,
    .persisted = replica_persisted,
    .propose = propose,
    .read = replica_read,
    .take_persist = replica_take_persist,
    .take_msg = take_msg,
    .take_committed = replica_take_committed,
    .take_read = replica_take_read,
    .term_at = term_at,
    .entry_at = entry_at,
    .config_now = members,
    .config_applied = members,
    .log_bytes = log_bytes,
    .keep_from = keep_from,
    .forget = forget,
    .check = check,
    .on_pause = on_pause,
    .set_disk_delay = set_disk_delay,
    .set_may_vote = set_may_vote,
    .peer_lost = peer_lost,
    .peers = peers,
    .facts = facts,
    .take_latency = take_latency,
    .transfer = transfer,
    .transfer_target = transfer_target,
    .installed = replica_installed,
    .set_wall_clock = set_wall_clock,
    .origin = origin,
    .checkpoint_digests = replica_checkpoint_digests,
    .wants_part = replica_wants_part,
    .send_part = replica_send_part,
    .take_part = replica_take_part,
    .enable_lazy_verification = enable_lazy_verification,
    .enable_run_times = enable_run_times,
    .request_parts = replica_request_parts,
    .append_verified = replica_append_verified,
    .state_transfer_done = replica_state_transfer_done,
};
