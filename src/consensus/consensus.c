/* Implements consensus.h by forwarding each call to the protocol that the group was created with (protocol.h). For an
 * optional function that the protocol lacks, it supplies the default result. */
#include "consensus/pbft/pbft_crypto.h"
#include "consensus/protocol.h"

#include "utils/alloc.h"

#include <stdlib.h>
#include <string.h>

struct consensus {
    const struct protocol *protocol;
    struct replica *replica;
};

const struct protocol *consensus_protocol(const char *name)
{
    const struct protocol *const *p = PROTOCOLS;
    while (*p != NULL && strcmp((*p)->name, name) != 0) {
        p++;
    }
    return *p;
}

static const struct protocol *or_raft(const struct protocol *p)
{
    return p != NULL ? p : &RAFT;
}

const char *consensus_name(const struct protocol *p)
{
    return or_raft(p)->name;
}

bool consensus_is_bft(const struct protocol *p)
{
    return or_raft(p)->is_bft;
}

struct consensus *consensus_new(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms)
{
    struct consensus *c = xcalloc(1, sizeof *c);
    c->protocol = or_raft(o->protocol);
    c->replica = c->protocol->create(o, r, now_ms);
    return c;
}

void consensus_free(struct consensus *c)
{
    c->protocol->destroy(c->replica);
    free(c);
}

void consensus_restore_entries(struct consensus *c, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    c->protocol->restore_entries(c->replica, first_index, run, n_entries);
}

void consensus_status(const struct consensus *c, struct consensus_status *out)
{
    c->protocol->status(c->replica, out);
}

struct consensus_capabilities consensus_capabilities(const struct consensus *c)
{
    return c->protocol->capabilities(c->replica);
}

void consensus_check(const struct consensus *c)
{
    if (c->protocol->check != NULL) {
        c->protocol->check(c->replica);
    }
}

const char *consensus_msg_invalid(const struct protocol *p, const struct consensus_msg *msg)
{
    return or_raft(p)->msg_invalid(msg);
}

void consensus_msg_facts(const struct protocol *p, const struct consensus_msg *msg, struct consensus_msg_facts *out)
{
    or_raft(p)->msg_facts(msg, out);
}

bool consensus_step(struct consensus *c, const struct consensus_msg *msg, bool short_of_memory, uint64_t now_ms)
{
    return c->protocol->step(c->replica, msg, short_of_memory, now_ms);
}

void consensus_tick(struct consensus *c, uint64_t now_ms)
{
    c->protocol->tick(c->replica, now_ms);
}

uint64_t consensus_deadline_ms(const struct consensus *c)
{
    return c->protocol->deadline_ms(c->replica);
}

void consensus_persisted(struct consensus *c, uint64_t persist_no)
{
    c->protocol->persisted(c->replica, persist_no);
}

enum propose_result consensus_propose(struct consensus *c, enum entry_type type, slice_t payload, uint64_t now_ms,
                                      uint64_t *index)
{
    return c->protocol->propose(c->replica, type, payload, now_ms, index);
}

bool consensus_read(struct consensus *c, uint64_t ctx, uint64_t now_ms)
{
    return c->protocol->read(c->replica, ctx, now_ms);
}

bool consensus_take_persist(struct consensus *c, struct consensus_persist *out)
{
    return c->protocol->take_persist(c->replica, out);
}

bool consensus_take_msg(struct consensus *c, struct consensus_msg *out)
{
    return c->protocol->take_msg(c->replica, out);
}

bool consensus_take_committed(struct consensus *c, struct entry *out)
{
    return c->protocol->take_committed(c->replica, out);
}

bool consensus_take_read(struct consensus *c, uint64_t *ctx, uint64_t *index)
{
    return c->protocol->take_read(c->replica, ctx, index);
}

uint64_t consensus_term_at(const struct consensus *c, uint64_t index)
{
    return c->protocol->term_at(c->replica, index);
}

bool consensus_entry_at(const struct consensus *c, uint64_t index, struct entry *out)
{
    return c->protocol->entry_at(c->replica, index, out);
}

uint64_t consensus_log_bytes(const struct consensus *c)
{
    return c->protocol->log_bytes != NULL ? c->protocol->log_bytes(c->replica) : 0;
}

uint64_t consensus_log_entries(const struct consensus *c)
{
    struct consensus_status st;
    consensus_status(c, &st);
    return st.last + 1 - st.first;
}

uint64_t consensus_durable(const struct consensus *c)
{
    struct consensus_status st;
    consensus_status(c, &st);
    return st.durable;
}

uint64_t consensus_keep_from(const struct consensus *c, uint64_t index, uint64_t entries_max, uint64_t bytes_max)
{
    return c->protocol->keep_from != NULL ? c->protocol->keep_from(c->replica, index, entries_max, bytes_max) : 0;
}

void consensus_forget(struct consensus *c, uint64_t keep_from)
{
    if (c->protocol->forget != NULL) {
        c->protocol->forget(c->replica, keep_from);
    }
}

void consensus_snapshot_made(struct consensus *c, uint64_t index, uint64_t term, uint64_t keep_from)
{
    if (c->protocol->snapshot_made != NULL) {
        c->protocol->snapshot_made(c->replica, index, term, keep_from);
    }
}

const struct consensus_config *consensus_config_now(const struct consensus *c)
{
    return c->protocol->config_now(c->replica);
}

const struct consensus_config *consensus_config_applied(const struct consensus *c)
{
    return c->protocol->config_applied(c->replica);
}

uint32_t consensus_peers(const struct consensus *c, struct consensus_peer_status *out, uint32_t max)
{
    return c->protocol->peers != NULL ? c->protocol->peers(c->replica, out, max) : 0;
}

uint32_t consensus_facts(const struct consensus *c, struct consensus_fact *out, uint32_t max)
{
    return c->protocol->facts != NULL ? c->protocol->facts(c->replica, out, max) : 0;
}

bool consensus_take_latency(struct consensus *c, uint64_t *ms)
{
    return c->protocol->take_latency != NULL && c->protocol->take_latency(c->replica, ms);
}

enum propose_result consensus_change_config(struct consensus *c, const struct consensus_config *next, uint64_t now_ms,
                                            uint64_t *index)
{
    return c->protocol->change_config != NULL ? c->protocol->change_config(c->replica, next, now_ms, index)
                                              : PROPOSE_NOT_LEADER;
}

bool consensus_write_config(struct consensus *c, uint64_t now_ms)
{
    return c->protocol->write_config != NULL && c->protocol->write_config(c->replica, now_ms);
}

void consensus_set_may_vote(struct consensus *c, bool may_vote)
{
    if (c->protocol->set_may_vote != NULL) {
        c->protocol->set_may_vote(c->replica, may_vote);
    }
}

void consensus_voter_lost(struct consensus *c, node_id_t voter, uint64_t disk)
{
    if (c->protocol->voter_lost != NULL) {
        c->protocol->voter_lost(c->replica, voter, disk);
    }
}

void consensus_read_until(struct consensus *c, uint64_t at_ms)
{
    if (c->protocol->read_until != NULL) {
        c->protocol->read_until(c->replica, at_ms);
    }
}

void consensus_on_node_contact(struct consensus *c, node_id_t node, uint64_t at_ms)
{
    if (c->protocol->on_node_contact != NULL) {
        c->protocol->on_node_contact(c->replica, node, at_ms);
    }
}

void consensus_set_disk_delay(struct consensus *c, uint64_t ms)
{
    if (c->protocol->set_disk_delay != NULL) {
        c->protocol->set_disk_delay(c->replica, ms);
    }
}

void consensus_on_pause(struct consensus *c, uint64_t ms, uint64_t length_ms, uint64_t now_ms)
{
    if (c->protocol->on_pause != NULL) {
        c->protocol->on_pause(c->replica, ms, length_ms, now_ms);
    }
}

void consensus_on_peer_busy(struct consensus *c, node_id_t peer, uint64_t index, uint64_t term, uint64_t now_ms)
{
    if (c->protocol->on_peer_busy != NULL) {
        c->protocol->on_peer_busy(c->replica, peer, index, term, now_ms);
    }
}

void consensus_peer_lost(struct consensus *c, node_id_t peer, uint64_t now_ms)
{
    if (c->protocol->peer_lost != NULL) {
        c->protocol->peer_lost(c->replica, peer, now_ms);
    }
}

void consensus_tell(struct consensus *c, node_id_t peer)
{
    if (c->protocol->tell != NULL) {
        c->protocol->tell(c->replica, peer);
    }
}

void consensus_allow_quiesce(struct consensus *c, bool allowed, uint64_t now_ms)
{
    if (c->protocol->allow_quiesce != NULL) {
        c->protocol->allow_quiesce(c->replica, allowed, now_ms);
    }
}

void consensus_wake(struct consensus *c, uint64_t now_ms)
{
    if (c->protocol->wake != NULL) {
        c->protocol->wake(c->replica, now_ms);
    }
}

bool consensus_transfer(struct consensus *c, node_id_t to, uint64_t now_ms)
{
    return c->protocol->transfer != NULL && c->protocol->transfer(c->replica, to, now_ms);
}

node_id_t consensus_transfer_target(const struct consensus *c)
{
    return c->protocol->transfer_target != NULL ? c->protocol->transfer_target(c->replica) : 0;
}

bool consensus_wants_entries(struct consensus *c, node_id_t *to, uint64_t *from, uint64_t *upto)
{
    return c->protocol->wants_entries != NULL && c->protocol->wants_entries(c->replica, to, from, upto);
}

void consensus_entries(struct consensus *c, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries)
{
    if (c->protocol->entries != NULL) {
        c->protocol->entries(c->replica, to, from, run, n_entries);
    }
}

bool consensus_wants_chunk(struct consensus *c, node_id_t *to, uint64_t *snapshot_index, uint64_t *offset)
{
    return c->protocol->wants_chunk != NULL && c->protocol->wants_chunk(c->replica, to, snapshot_index, offset);
}

void consensus_holds(struct consensus *c, bool allowed, uint64_t now_ms, struct consensus_holds *out)
{
    if (c->protocol->holds != NULL) {
        c->protocol->holds(c->replica, allowed, now_ms, out);
    }
}

void consensus_chunk(struct consensus *c, node_id_t to, uint64_t snapshot_index, uint64_t offset, slice_t data,
                     bool last)
{
    if (c->protocol->chunk != NULL) {
        c->protocol->chunk(c->replica, to, snapshot_index, offset, data, last);
    }
}

bool consensus_take_install(struct consensus *c, struct consensus_install *out)
{
    return c->protocol->take_install != NULL && c->protocol->take_install(c->replica, out);
}

void consensus_install_progress(struct consensus *c, uint64_t index, uint64_t offset)
{
    if (c->protocol->install_progress != NULL) {
        c->protocol->install_progress(c->replica, index, offset);
    }
}

bool consensus_install_complete(struct consensus *c, uint64_t index)
{
    return c->protocol->install_complete != NULL && c->protocol->install_complete(c->replica, index);
}

void consensus_installed(struct consensus *c, uint64_t index, uint64_t term, const struct consensus_config *config)
{
    if (c->protocol->installed != NULL) {
        c->protocol->installed(c->replica, index, term, config);
    }
}

void consensus_install_failed(struct consensus *c, uint64_t index)
{
    if (c->protocol->install_failed != NULL) {
        c->protocol->install_failed(c->replica, index);
    }
}

void consensus_set_wall_clock(struct consensus *c, uint64_t wall_ms)
{
    if (c->protocol->set_wall_clock != NULL) {
        c->protocol->set_wall_clock(c->replica, wall_ms);
    }
}

void consensus_enable_lazy_verification(struct consensus *c)
{
    if (c->protocol->enable_lazy_verification != NULL) {
        c->protocol->enable_lazy_verification(c->replica);
    }
}

void consensus_enable_run_times(struct consensus *c)
{
    if (c->protocol->enable_run_times != NULL) {
        c->protocol->enable_run_times(c->replica);
    }
}

uint64_t consensus_origin(const struct consensus *c)
{
    return c->protocol->origin != NULL ? c->protocol->origin(c->replica) : 0;
}

void consensus_digest(const struct pbft_crypto *c, slice_t bytes, uint8_t out[CONSENSUS_DIGEST_BYTES])
{
    struct pbft_digest d;
    c->hash(c->ctx, bytes, &d);
    memcpy(out, d.b, sizeof d.b);
}

void consensus_checkpoint_digests(struct consensus *c, uint64_t seq, slice_t digests)
{
    if (c->protocol->checkpoint_digests != NULL) {
        c->protocol->checkpoint_digests(c->replica, seq, digests);
    }
}

bool consensus_wants_part(struct consensus *c, node_id_t *to, uint64_t *seq, uint32_t *part)
{
    return c->protocol->wants_part != NULL && c->protocol->wants_part(c->replica, to, seq, part);
}

void consensus_send_part(struct consensus *c, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes)
{
    if (c->protocol->send_part != NULL) {
        c->protocol->send_part(c->replica, to, seq, part, bytes);
    }
}

bool consensus_take_part(struct consensus *c, struct consensus_part_in *out)
{
    return c->protocol->take_part != NULL && c->protocol->take_part(c->replica, out);
}

void consensus_request_parts(struct consensus *c, const uint8_t *want, uint32_t n)
{
    if (c->protocol->request_parts != NULL) {
        c->protocol->request_parts(c->replica, want, n);
    }
}

void consensus_append_verified(struct consensus *c, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    if (c->protocol->append_verified != NULL) {
        c->protocol->append_verified(c->replica, first_index, run, n_entries);
    }
}

void consensus_state_transfer_done(struct consensus *c, bool ok)
{
    if (c->protocol->state_transfer_done != NULL) {
        c->protocol->state_transfer_done(c->replica, ok);
    }
}
