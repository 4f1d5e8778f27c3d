/* Who leads: PreVote, votes, and every change of role.
 *
 * Not responsible for what a leader does afterwards (raft_replication.c) nor for handing over (raft_transfer.c).
 * Source: Ongaro and Ousterhout 2014, 5.2 and 5.4.1; Ongaro 2014, 4.2.3 (disruptive servers), 9.6 (PreVote).
 * Keeps R1 (one leader a term), R2, R7 (one vote a term, for ever), R4 (a candidate's log must be as new as the voter's).
 * Granting a pre-vote changes nothing: no term, no vote, no timer, no contact (S8). */
#include "consensus/raft/raft.h"

/* Who may stand: a voter that remembers what it voted. */
bool raft_electable(const struct replica *c)
{
    return c->may_vote && raft_config_stands(c);
}

void raft_arm_election(struct replica *c)
{
    c->election_ms = prng_range(&c->prng, c->o.election_ms_min, c->o.election_ms_max);
    c->election_at_ms = c->now_ms + c->election_ms;
}

void raft_set_disk_delay(struct replica *c, uint64_t ms)
{
    c->disk_delay_ms = ms;
}

/* The candidate and then its voters write their votes, and each write may wait for one that is in progress. Without this
 * allowance, slow disks would let every election time out. */
static void allow_for_vote_writes(struct replica *c)
{
    c->election_at_ms += 4 * c->disk_delay_ms;
}

static bool is_majority(const struct replica *c, uint32_t n)
{
    return n >= c->n_voters / 2 + 1;
}

static uint32_t count_votes(const struct replica *c, enum raft_answer answer)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < c->n_peers; i++) {
        n += (c->peers[i].voter || MUTANT("S5")) && c->peers[i].vote == answer;
    }
    return n;
}

uint64_t raft_next_term(const struct replica *c)
{
    return c->term + 1 > c->o.first_term ? c->term + 1 : c->o.first_term;
}

static void ask_all(struct replica *c)
{
    struct raft_msg m = {.index = entry_log_last(&c->log), .log_term = entry_log_last_term(&c->log)};
    bool pre = c->role == ROLE_PRE_CANDIDATE;
    m.type = pre ? MSG_PRE_VOTE : MSG_VOTE;
    m.term = pre ? raft_next_term(c) : c->term;
    m.ctx = pre ? c->elections : c->campaign_transfer ? RAFT_VOTE_TRANSFER : 0;
    for (uint32_t i = 0; i < c->n_peers + (c->recovery.witness.id != 0); i++) {
        const struct raft_peer *p = i < c->n_peers ? &c->peers[i] : &c->recovery.witness;
        bool answered = p->vote == ANSWER_YES || (p->vote == ANSWER_NO && !pre); /* who still hears the leader may stop */
        if (!p->voter || answered) {
            continue;
        }
        m.to = p->id;
        if (pre) {
            raft_push_free(c, m);
        } else {
            raft_push(c, m);
        }
    }
    c->resend_at_ms = c->now_ms + c->o.heartbeat_ms;
}

static void start_campaign(struct replica *c, enum raft_role role)
{
    syn_assert(raft_electable(c) && c->role != ROLE_LEADER);
    c->role = role;
    c->leader = 0;
    c->quiesced = false;
    for (uint32_t i = 0; i < c->n_peers; i++) {
        c->peers[i].vote = ANSWER_NONE;
    }
    raft_recovery_begin_campaign(c);
    raft_arm_election(c);
}

static void become_pre_candidate(struct replica *c)
{
    start_campaign(c, ROLE_PRE_CANDIDATE);
    c->elections++; /* numbers the attempt: answers to an earlier one do not count */
    ask_all(c);
}

void raft_become_candidate(struct replica *c, bool transfer)
{
    if (c->role != ROLE_PRE_CANDIDATE) {
        c->elections++;
    }
    start_campaign(c, ROLE_CANDIDATE);
    c->term = raft_next_term(c);
    c->vote = c->o.self;
    c->hard_dirty = true;
    c->verified = c->commit;
    c->ack_due = false;
    c->campaign_transfer = transfer;
    allow_for_vote_writes(c);
    ask_all(c);
}

void raft_campaign(struct replica *c)
{
    if (raft_is_single(c) || MUTANT("S7")) {
        raft_become_candidate(c, false);
    } else {
        become_pre_candidate(c);
        if (raft_recovery_is_won(c)) {
            raft_become_candidate(c, false);
        }
    }
}

static void become_leader(struct replica *c)
{
    syn_assert(c->role == ROLE_CANDIDATE && c->vote == c->o.self && raft_hard_durable(c));
    c->role = ROLE_LEADER;
    c->leader = c->o.self;
    c->leader_disconnected = false;
    c->send_cursor = 0;
    c->heartbeat_at_ms = (c->now_ms / c->o.heartbeat_ms + 1) * c->o.heartbeat_ms;
    c->tell_at_ms = UINT64_MAX;
    raft_reads_drop(c);
    raft_transfer_clear(c);
    for (uint32_t i = 0; i < c->n_peers; i++) {
        raft_peer_reset(c, &c->peers[i]);
    }
    c->term_start = entry_log_last(&c->log) + 1;
    raft_append_own(c, ENTRY_NOOP, SLICE_NONE);
    c->recovery.reported.id = 0;
}

static void leave_leader(struct replica *c)
{
    syn_assert(c->role == ROLE_LEADER);
    raft_reads_drop(c);
    raft_transfer_clear(c);
    c->tell_at_ms = UINT64_MAX;
    for (uint32_t i = 0; i < c->n_peers; i++) {
        raft_peer_reset(c, &c->peers[i]);
    }
}

/* From every role: a newer term, the leader of this term, lost votes, or a leader that lost its majority. */
void raft_become_follower(struct replica *c, uint64_t term, node_id_t leader)
{
    syn_assert(term >= c->term && leader != c->o.self);
    if (c->role == ROLE_LEADER) {
        leave_leader(c);
    }
    bool was_follower = c->role == ROLE_FOLLOWER || c->role == ROLE_LEARNER;
    if (term > c->term) {
        c->term = term;
        c->vote = 0;
        c->hard_dirty = true;
        c->verified = c->commit;
        c->ack_due = false;
        c->ack_sent = 0;
    }
    c->role = c->self_voter ? ROLE_FOLLOWER : ROLE_LEARNER;
    c->leader = leader;
    c->quiesced = false;
    if (!was_follower) {
        raft_arm_election(c);
    }
}

void raft_heard_leader(struct replica *c, node_id_t leader)
{
    syn_assert(c->role != ROLE_LEADER);
    if (c->leader == leader && !c->quiesced) {
        raft_silence_ended(c, c->heard_ms);
    }
    if (c->leader != leader || (c->role != ROLE_FOLLOWER && c->role != ROLE_LEARNER)) {
        raft_become_follower(c, c->term, leader);
        c->ack_sent = 0;
    }
    c->leader_disconnected = false;
    c->recovery.reported.id = 0;
    c->heard_ms = c->now_ms;
    c->election_at_ms = c->now_ms + raft_scaled_timeout_ms(c, c->election_ms);
}

/* "If a server receives a RequestVote request within the minimum election timeout of hearing from a current leader, it
 * does not update its term or grant its vote" (4.2.3). The leader itself may ask: then it no longer leads (S8). */
bool raft_sticky(const struct replica *c, node_id_t candidate)
{
    if (MUTANT("S7")) {
        return false;
    }
    if (c->role == ROLE_LEADER) {
        return true;
    }
    bool led = c->leader != 0 || MUTANT("S8");
    return led && c->leader != candidate && raft_silence_ms(c, c->heard_ms) < raft_scaled_timeout_ms(c, c->o.election_ms_min);
}

/* CheckQuorum: the latest moment at which a majority was still with us. */
static uint64_t peer_heard(const struct raft_peer *p)
{
    return p->heard_ms;
}

void raft_election_tick(struct replica *c)
{
    if (!raft_electable(c)) {
        return;
    }
    if (c->now_ms >= c->election_at_ms && (c->leader == 0 || raft_silent_until(c, c->election_at_ms))) {
        raft_campaign(c);
    } else if ((c->role == ROLE_PRE_CANDIDATE || c->role == ROLE_CANDIDATE) && c->now_ms >= c->resend_at_ms) {
        ask_all(c); /* a request or its answer may have been lost (S19) */
    }
}

bool raft_lost_quorum(const struct replica *c)
{
    return raft_silence_ms(c, raft_quorum(c, c->now_ms, peer_heard)) > raft_scaled_timeout_ms(c, c->o.election_ms_max);
}

static bool is_log_new_enough(struct replica *c, const struct raft_msg *m)
{
    /* The only voter has every committed entry. It asks a learner if it has forgotten that the learner's demotion was
     * committed. The learner cannot stand any more, so its uncommitted entries must not keep it from agreeing. */
    const struct raft_peer *p = raft_peer(c, m->from);
    if (c->n_voters == 1 && p != NULL && p->voter && !m->other_disk) {
        return true;
    }
    uint64_t last_term = entry_log_last_term(&c->log);
    return m->log_term > last_term || (m->log_term == last_term && m->index >= entry_log_last(&c->log));
}

void raft_on_pre_vote(struct replica *c, const struct raft_msg *m)
{
    if (!c->may_vote) {
        return;
    }
    bool grant = m->term > c->term && is_log_new_enough(c, m) && !raft_sticky(c, m->from);
    struct raft_msg r = {.type = MSG_PRE_VOTE_REPLY, .to = m->from, .ctx = m->ctx, .reject = !grant};
    r.term = grant ? m->term : c->term;
    if (grant) {
        if (MUTANT("S8")) {
            c->heard_ms = c->now_ms;
        }
        raft_push_free(c, r);
    } else if (c->term > 0) {
        raft_push(c, r);
    }
}

static void tally(struct replica *c)
{
    bool ready = c->role == ROLE_PRE_CANDIDATE || raft_hard_durable(c);
    bool majority = is_majority(c, count_votes(c, ANSWER_YES) + c->self_voter);
    if (ready && (majority || raft_recovery_is_won(c))) {
        if (c->role == ROLE_PRE_CANDIDATE) {
            raft_become_candidate(c, false);
        } else if (!raft_log_is_being_replaced(c)) {
            become_leader(c);
            if (!majority) {
                raft_recovery_take_office(c);
            }
        }
    } else if (count_votes(c, ANSWER_NO) + c->n_voters / 2 + 1 > c->n_voters) {
        raft_become_follower(c, c->term, 0);
    }
}

/* Returns the record of a replica that the current campaign has asked, or NULL. */
static struct raft_peer *asked_peer(struct replica *c, node_id_t id)
{
    return id == c->recovery.witness.id ? &c->recovery.witness : raft_peer(c, id);
}

void raft_on_pre_vote_reply(struct replica *c, const struct raft_msg *m)
{
    struct raft_peer *p = asked_peer(c, m->from);
    bool mine = m->ctx == c->elections && (m->reject || m->term == raft_next_term(c));
    if (c->role == ROLE_PRE_CANDIDATE && p != NULL && mine) {
        p->vote = m->reject ? ANSWER_NO : ANSWER_YES;
        tally(c);
    }
}

/* All followers see a closed connection at the same moment, so they often split the vote. The candidate with the lower
 * ID then tries again without waiting for its election timeout. It does so once, because a slow election needs that time. */
static void retry_split_vote(struct replica *c, node_id_t rival)
{
    uint64_t retry_at_ms = c->now_ms + RAFT_PEER_LOST_MS_MAX;
    if (c->role == ROLE_CANDIDATE && c->leader_disconnected && c->o.self < rival && retry_at_ms < c->election_at_ms) {
        c->leader_disconnected = false;
        c->election_at_ms = retry_at_ms;
    }
}

void raft_on_vote(struct replica *c, const struct raft_msg *m)
{
    if (!c->may_vote) {
        return;
    }
    /* "If votedFor is null or candidateId, and candidate's log is at least as up-to-date" (5.2, 5.4.1). Asked again by
     * the candidate it voted for, a voter says yes again: the first answer may have been lost (S19). */
    bool again = c->vote == m->from && (!m->other_disk || is_log_new_enough(c, m)) && !MUTANT("S19");
    bool grant = again || (c->vote == 0 && c->leader == 0 && is_log_new_enough(c, m));
    if (grant && !again) {
        syn_assert(c->role == ROLE_FOLLOWER || c->role == ROLE_LEARNER || c->role == ROLE_PRE_CANDIDATE);
        c->vote = m->from;
        c->hard_dirty = true;
        raft_become_follower(c, c->term, 0);
        raft_arm_election(c);
        allow_for_vote_writes(c);
    }
    retry_split_vote(c, m->from);
    raft_push(c, (struct raft_msg){.type = MSG_VOTE_REPLY, .to = m->from, .term = c->term, .ctx = m->term,
                                   .reject = !grant});
}

void raft_on_vote_reply(struct replica *c, const struct raft_msg *m)
{
    struct raft_peer *p = asked_peer(c, m->from);
    if (c->role == ROLE_CANDIDATE && p != NULL && m->ctx == c->term) { /* else it answers an earlier campaign */
        p->vote = m->reject ? ANSWER_NO : ANSWER_YES;
        tally(c);
    }
}

/* The candidate's vote for itself counts once it is durable; until then its requests were held too. */
void raft_election_persisted(struct replica *c)
{
    if (c->role == ROLE_CANDIDATE && raft_hard_durable(c)) {
        tally(c);
    }
}
