/* Decides when a silent peer counts as failed (docs/internals/raft.md, "Failure detection" and R17). That determines
 * when a follower starts an election, when it stops refusing votes in favour of its leader, and when a leader that has
 * lost its quorum steps down. A closed connection bypasses these timeouts: see raft_peer_lost. */
#include "consensus/raft/raft.h"

#include "utils/compare.h"

enum {
    TIMEOUT_SCALE_MAX = 4, /* Timeouts grow to at most this multiple of their settings. */
    PAUSE_KEEP_MS = 60000, /* How long a pause (a peer's silence that then ended) lengthens the timeouts. */
};

void raft_read_until(struct replica *c, uint64_t at_ms)
{
    c->read_ms = at_ms;
}

/* Returns the time up to which the node has processed all received messages. A peer's silence counts only up to then,
 * because later messages may have arrived and not been read yet. */
static uint64_t input_read_until(const struct replica *c)
{
    return c->read_ms == 0 || MUTANT("R17a") ? c->now_ms : min_u64(c->read_ms, c->now_ms);
}

bool raft_silent_until(const struct replica *c, uint64_t at_ms)
{
    return input_read_until(c) >= at_ms;
}

uint64_t raft_silence_ms(const struct replica *c, uint64_t heard_ms)
{
    return max_u64(input_read_until(c), heard_ms) - heard_ms;
}

void raft_silence_ended(struct replica *c, uint64_t heard_ms)
{
    uint64_t silent = raft_silence_ms(c, heard_ms);
    if (silent >= c->pause_ms || c->now_ms - c->pause_at_ms > PAUSE_KEEP_MS) {
        c->pause_ms = silent;
        c->pause_at_ms = c->now_ms;
    }
}

/* Lengthens a timeout after a peer was silent for a while and turned out to be alive. The factor makes the minimum
 * election timeout cover twice the longest such pause of the last minute. All timeouts grow by the same factor, which
 * preserves the random spread that keeps replicas from becoming candidates at the same time. */
uint64_t raft_scaled_timeout_ms(const struct replica *c, uint64_t timeout_ms)
{
    uint64_t min_timeout_ms = c->o.election_ms_min;
    bool paused_recently = c->now_ms - c->pause_at_ms <= PAUSE_KEEP_MS && !MUTANT("R17c");
    uint64_t wanted = paused_recently ? 2 * c->pause_ms : 0;
    return timeout_ms * min_u64(max_u64(wanted, min_timeout_ms), TIMEOUT_SCALE_MAX * min_timeout_ms) / min_timeout_ms;
}

void raft_on_pause(struct replica *c, uint64_t ms, uint64_t length_ms, uint64_t now_ms)
{
    (void)length_ms;
    c->now_ms = max_u64(c->now_ms, now_ms);
    if (c->role == ROLE_LEADER) {
        for (uint32_t i = 0; i < c->n_peers; i++) {
            c->peers[i].heard_ms = min_u64(c->peers[i].heard_ms + ms, c->now_ms);
        }
    } else if (c->leader != 0 && c->election_at_ms != UINT64_MAX) {
        ms = min_u64(ms, c->now_ms - c->heard_ms);
        c->heard_ms += ms;
        c->election_at_ms += ms;
    }
}

/* The claim only delays timeouts. It confirms no read and acknowledges no entry. */
void raft_on_peer_busy(struct replica *c, node_id_t peer, uint64_t index, uint64_t term, uint64_t now_ms)
{
    c->now_ms = max_u64(c->now_ms, now_ms);
    if (c->role == ROLE_LEADER) {
        struct raft_peer *p = raft_peer(c, peer);
        if (p != NULL) {
            p->heard_ms = c->now_ms;
        }
    } else if (c->leader == peer) {
        c->heard_ms = c->now_ms;
        c->election_at_ms = max_u64(c->election_at_ms, c->now_ms + raft_scaled_timeout_ms(c, c->election_ms));
        /* By the Log Matching Property, a log that has the committed entry also has all entries before it. */
        if (index > c->commit && index <= entry_log_last(&c->log) &&
            (entry_log_term(&c->log, index) == term || MUTANT("BUSY_TERM"))) {
            raft_commit_to(c, index);
        }
    }
}

void raft_on_node_contact(struct replica *c, node_id_t node, uint64_t at_ms)
{
    if (c->leader == node && node != 0 && c->role != ROLE_LEADER && !MUTANT("R17b")) {
        uint64_t last = c->heard_ms + TIMEOUT_SCALE_MAX * (uint64_t)c->o.election_ms_max;
        c->election_at_ms = max_u64(c->election_at_ms, min_u64(at_ms, last) + c->election_ms);
    }
}
