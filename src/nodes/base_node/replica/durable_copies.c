/* Counts the replicas that have a log entry on disk (durable_copies.h). */
#include "nodes/base_node/replica/durable_copies.h"

#include "communication/resp.h"

enum query_result durable_copies_query(const struct node *n, const struct node_group *g, const struct pending_read *rd,
                                       struct buf *reply)
{
    struct reader r = reader_of(buf_slice(&rd->query));
    reader_take(&r, 2);
    uint64_t index = reader_u64(&r);
    if (!reader_done(&r)) {
        return QUERY_UNKNOWN;
    }
    index = index != 0 && index < g->applied ? index : g->applied;
    struct consensus_peer_status peers[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, peers, CONSENSUS_MEMBERS_MAX);
    /* A PBFT replica writes its log lazily, because the protocol already has every executed batch on disk. */
    bool is_bft = consensus_is_bft(n->opt.protocol), local = is_bft || consensus_durable(g->consensus) >= index;
    uint32_t copies = local;
    for (const struct consensus_peer_status *p = peers; p < peers + count; p++) {
        if (p->id != n->opt.self) {
            copies += p->match >= index;
            local = p->id == rd->from ? p->match >= index : local;
        }
    }
    /* PBFT replicas report their progress only now and then, but 2f + 1 of them wrote the entry before it committed. */
    uint32_t others = copies - local, committed_others = is_bft ? 2 * (count / 3) : 0;
    resp_array(reply, 3);
    resp_u64(reply, index);
    resp_int(reply, local);
    resp_int(reply, others > committed_others ? others : committed_others);
    return QUERY_DONE;
}
