/* Bounds the memory that log entries use. A leader replicates from memory to followers that are nearly up to date, and
 * from disk to the others; the disk has every entry since the group's snapshot. Memory use therefore does not depend on
 * how often snapshots are made. */
#include "nodes/base_node/replica/entries_in_memory.h"

#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

enum {
    /* A group keeps at most 1 / KEEP_DIVISOR of log_bytes_least (the size that the log may always reach) as applied
     * entries in memory. All groups together keep at most a quarter of the node's memory limit for entries,
     * held_bytes_max. */
    KEEP_DIVISOR = 16,
    /* A group logs its commit index after every log_bytes_least / COMMIT_RECORD_DIVISOR bytes of entries. Recovery
     * holds about that much per group in memory, and streams the rest. */
    COMMIT_RECORD_DIVISOR = 64,
};

bool entries_commit_record_due(const struct node *n, struct node_group *g, uint64_t bytes)
{
    g->bytes_since_commit_record += bytes;
    bool due = g->bytes_since_commit_record > n->opt.log_bytes_least / COMMIT_RECORD_DIVISOR;
    g->bytes_since_commit_record = due ? 0 : g->bytes_since_commit_record;
    return due;
}

static uint64_t keep_bytes(const struct node *n)
{
    uint64_t share = n->opt.held_bytes_max / 4 / n->opt.groups, limit = n->opt.log_bytes_least / KEEP_DIVISOR;
    limit = share > 0 && share < limit ? share : limit;
    return node_memory_above(n, 3) ? limit / 8 : limit;
}

void entries_evict(const struct node *n, struct node_group *g)
{
    uint64_t keep = keep_bytes(n), limit = bound_of(n->opt.bounds, BOUND_KEEP_ENTRIES),
             held = consensus_log_entries(g->consensus);
    if (consensus_log_bytes(g->consensus) > keep + keep / 4 ||
        (held > limit + limit / 4 && bound_reached(n->opt.bounds, BOUND_KEEP_ENTRIES, held))) {
        uint64_t durable = consensus_durable(g->consensus), upto = g->applied < durable ? g->applied : durable;
        consensus_forget(g->consensus, consensus_keep_from(g->consensus, upto, limit, keep));
    }
}

void entries_request_reads(struct node *n, struct node_group *g)
{
    node_id_t to;
    uint64_t from, upto;
    while (consensus_wants_entries(g->consensus, &to, &from, &upto)) {
        struct effect *e = effects_add(n->fx, EF_LOG_READ);
        e->group = g->id;
        e->index = from;
        e->offset = upto;
        e->peer = to;
    }
}

void entries_on_read(struct node *n, struct node_group *g, const struct event *ev)
{
    consensus_entries(g->consensus, ev->peer, ev->index, ev->data, ev->ok ? (uint32_t)ev->value : 0);
    group_touch(n, g);
}
