/* Determines a group's memory limit under PBFT, where no single node is trusted to set it. Each member votes for its
 * own setting, and the limit is the vote at index f in ascending order. At most f of the 3f+1 votes are Byzantine, so
 * the result lies between the votes of honest nodes, and equals them if they agree. A member that has not voted counts
 * with the initial limit. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

static uint64_t rank(uint64_t bytes)
{
    return bytes == 0 ? UINT64_MAX : bytes; /* 0 means unlimited, so it sorts last */
}

static void count_votes(struct cache_sm *m)
{
    uint64_t sorted[CACHE_VOTERS_MAX] = {0};
    uint32_t n = m->opt.members;
    for (uint32_t i = 0; i < n; i++) {
        uint32_t at = i;
        for (; at > 0 && rank(sorted[at - 1]) > rank(m->votes[i]); at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = m->votes[i];
    }
    uint64_t bound = sorted[(n - 1) / 3];
    if (bound != m->bound) {
        sm_set_bound(m, bound);
    }
}

void sm_votes_init(struct cache_sm *m)
{
    syn_assert(m->opt.members <= CACHE_VOTERS_MAX);
    for (uint32_t i = 0; i < m->opt.members; i++) {
        m->votes[i] = m->opt.memory_bytes;
    }
}

uint64_t cache_sm_vote(const struct cache_sm *m, uint32_t member)
{
    syn_assert(member < m->opt.members);
    return m->votes[member];
}

void sm_vote(struct cache_sm *m, uint32_t member, uint64_t bytes)
{
    if (member < m->opt.members) {
        m->votes[member] = bytes;
        count_votes(m);
    }
}

void sm_votes_save(struct cache_sm *m)
{
    bool any = false;
    for (uint32_t i = 0; i < m->opt.members; i++) {
        any |= m->votes[i] != m->opt.memory_bytes;
    }
    size_t at = any ? record_begin(&m->snap_writer.out, REC_VOTES) : 0;
    for (uint32_t i = 0; any && i < m->opt.members; i++) {
        buf_put_u64(&m->snap_writer.out, m->votes[i]);
    }
    if (any) {
        record_end(&m->snap_writer.out, at);
    }
}

bool sm_votes_restore(struct cache_sm *m, struct reader *r)
{
    if (m->opt.members == 0) {
        return false; /* votes exist only under PBFT */
    }
    if (m->stales.n > 0) {
        return false; /* Votes are written before last values. A new limit would now evict what is being restored. */
    }
    for (uint32_t i = 0; i < m->opt.members; i++) {
        m->votes[i] = reader_u64(r);
    }
    count_votes(m);
    return reader_done(r);
}
