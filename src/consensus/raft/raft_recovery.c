/* Keeps a replaced disk out of every quorum, and elects a leader in a group of two voters after one of them has lost
 * its disk (docs/internals/raft.md, "A replaced disk" and "Two voters").
 *
 * Every quorum of two voters includes both, so the survivor has every entry that they have committed, and nobody can
 * be elected without it. It therefore needs no vote from the lost voter. If the entry that left two voters may be
 * uncommitted, the voter that it removed may have been part of a quorum without the survivor. That replica is the
 * witness, and its vote is needed instead.
 *
 * The argument needs that the lost voter cannot have gone on without the survivor's knowledge. It cannot have added a
 * voter, because the survivor's log has no learner to promote. It cannot have become the only voter, because that
 * change is committed by both (raft_config.c). */
#include "consensus/raft/raft.h"

/* Returns the oldest configuration that another replica may still be using to commit entries. An entry changes the
 * configuration only after the previous change was committed, so this is one of the last two. The entry of
 * raft_recovery_take_office does not wait, but it only brings back the members of the older one. */
static const struct consensus_config *oldest_possible_config(const struct replica *c)
{
    const struct raft_config_at *last = &c->configs[c->n_configs - 1];
    return last->index > c->commit ? &last[-1].config : &last->config;
}

bool raft_check_sender_disk(struct replica *c, struct raft_msg *m, uint64_t disk)
{
    const struct consensus_member *member = raft_config_find(raft_config_now(c), m->from);
    member =
        member != NULL ? member : raft_config_find(oldest_possible_config(c), m->from); /* It may be the witness. */
    m->other_disk = member != NULL && member->disk != 0 && disk != 0 && member->disk != disk;
    m->amnesiac |= m->other_disk;
    struct raft_peer *p = raft_peer(c, m->from);
    if (p != NULL && p->disk != disk) {
        /* What one disk has acknowledged must not be credited to another. */
        if (c->role == ROLE_LEADER && p->disk != 0) {
            raft_wake(c);
            raft_peer_reset(c, p);
            p->amnesiac = m->other_disk;
        }
        p->disk = disk;
    }
    bool is_vote = (m->type == MSG_PRE_VOTE_REPLY || m->type == MSG_VOTE_REPLY) && !m->reject;
    return !(is_vote && m->other_disk);
}

node_id_t raft_witness(const struct replica *c)
{
    const struct consensus_config *old = oldest_possible_config(c);
    for (uint32_t i = 0; i < old->count && c->n_voters == 2; i++) {
        if (raft_config_find(raft_config_now(c), old->members[i].id) == NULL) {
            return old->members[i].id;
        }
    }
    return 0;
}

static bool is_voter(const struct consensus_config *config, node_id_t id)
{
    const struct consensus_member *m = raft_config_find(config, id);
    return m != NULL && m->voter;
}

static bool can_recover_from(const struct replica *c, node_id_t lost, uint64_t disk)
{
    const struct consensus_config *now = raft_config_now(c), *old = oldest_possible_config(c);
    const struct consensus_member *m = raft_config_find(now, lost);
    node_id_t witness = raft_witness(c);
    return now->count == 2 && c->n_voters == 2 && lost != c->o.self && m != NULL && m->disk != disk &&
           is_voter(now, c->o.self) && is_voter(old, c->o.self) && raft_config_find(old, lost) != NULL &&
           (witness == 0 || is_voter(old, witness));
}

void raft_voter_lost(struct replica *c, node_id_t voter, uint64_t disk)
{
    if (c->leader == 0 && can_recover_from(c, voter, disk)) {
        c->recovery.reported = (struct consensus_member){.id = voter, .disk = disk};
    }
}

void raft_recovery_begin_campaign(struct replica *c)
{
    struct raft_recovery *r = &c->recovery;
    bool possible = can_recover_from(c, r->reported.id, r->reported.disk);
    r->lost = possible ? r->reported : (struct consensus_member){0};
    r->witness = (struct raft_peer){.id = possible ? raft_witness(c) : 0, .voter = true};
}

bool raft_recovery_is_won(const struct replica *c)
{
    const struct raft_recovery *r = &c->recovery;
    return r->lost.id != 0 && can_recover_from(c, r->lost.id, r->lost.disk) &&
           (r->witness.id == 0 || r->witness.vote == ANSWER_YES);
}

/* The witness becomes a voter again. The new leader's quorums then intersect those of every earlier configuration, even
 * if the lost disk were to come back. */
void raft_recovery_take_office(struct replica *c)
{
    struct consensus_config next = *oldest_possible_config(c);
    for (uint32_t i = 0; i < next.count; i++) {
        if (next.members[i].id == c->recovery.lost.id) {
            next.members[i] = c->recovery.lost;
        }
    }
    raft_config_propose(c, &next);
}
