/* The commit index: how a leader finds it, how it moves, and the committed entries going out in order.
 *
 * Not responsible for applying: the node does that with what raft_take_committed hands out.
 * Source: Ongaro and Ousterhout 2014, 5.3 and 5.4.2. Keeps R8 (never falls) and R9 (only entries of the current term
 * are committed by counting), S3 (a leader counts itself only for what is durable here). */
#include "consensus/raft/raft.h"

static uint64_t peer_match(const struct raft_peer *p)
{
    return p->match;
}

bool raft_ready(const struct replica *c)
{
    return c->role == ROLE_LEADER && c->commit >= c->term_start;
}

struct consensus_capabilities raft_capabilities(const struct replica *c)
{
    bool leads = c->role == ROLE_LEADER;
    return (struct consensus_capabilities){.reply = leads, .trust_replies = true, .read = leads, .keep_time = leads, .grant_leases = leads};
}

static bool all_were_told(const struct replica *c, uint64_t commit)
{
    bool told = true;
    for (uint32_t i = 0; i < c->n_peers; i++) {
        told = told && c->peers[i].commit_told >= commit;
    }
    return told;
}

void raft_commit_to(struct replica *c, uint64_t index)
{
    syn_assert(index <= entry_log_last(&c->log));
    if (raft_log_is_being_replaced(c) && index >= c->install.index) {
        return;
    }
    if (index <= c->commit && !MUTANT("R8")) {
        return;
    }
    uint64_t old = c->commit;
    c->commit = index;
    if (c->n_configs > 1) {
        raft_config_refresh(c);
    }
    if (c->role == ROLE_LEADER) {
        /* While appends carry the commit index in time, it needs no messages of its own. */
        if (c->tell_at_ms == UINT64_MAX || all_were_told(c, old)) {
            c->tell_at_ms = c->now_ms + RAFT_COMMIT_TELL_MS;
        }
        raft_config_committed(c, old);
    }
}

void raft_leader_commit(struct replica *c)
{
    syn_assert(c->role == ROLE_LEADER);
    uint64_t own = MUTANT("S3") ? entry_log_last(&c->log) : c->durable;
    uint64_t index = raft_quorum(c, own, peer_match);
    /* "Only log entries from the leader's current term are committed by counting replicas" (5.4.2). */
    if (index > c->commit && (entry_log_term(&c->log, index) == c->term || MUTANT("S13"))) {
        raft_commit_to(c, index);
    }
}

bool raft_take_committed(struct replica *c, struct entry *out)
{
    if (c->applied >= c->commit || c->install.restoring) {
        return false;
    }
    bool found = entry_log_entry(&c->log, c->applied + 1, out);
    syn_assert(found);
    c->applied++;
    if (out->type == ENTRY_CONFIG) {
        raft_config_applied_to(c, c->applied);
    }
    return true;
}
