/* Implements subscriber_updates.h. It relies on a node's proposals being applied once and in order, unless the term
 * changes. */
#include "nodes/keyspace/host/subscriber_updates.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/receiver_counts.h"
#include "nodes/state_machine/request_origin.h"

enum { ENTRY_BYTES = 256 * 1024, REFILL_PAUSE_MS = 1000 };

/* Proposes the items of `changes` from the offset *at on, and advances that. Returns false if some remain. */
static bool propose_changes(struct node *n, struct node_group *g, slice_t changes, size_t *at, bool *clears)
{
    struct buf payload = {0};
    bool accepted = true;
    while (accepted && (*at < changes.len || *clears)) {
        struct reader r = reader_of(slice_of(changes.ptr + *at, changes.len - *at));
        size_t bytes = 0;
        for (struct subscriber_count s; bytes < ENTRY_BYTES && subscriber_count_next(&r, &s);) {
            bytes = changes.len - *at - reader_left(&r);
        }
        buf_clear(&payload);
        subscriber_update_put(&payload, *clears, slice_of(changes.ptr + *at, bytes));
        accepted = group_propose(n, g, buf_slice(&payload), &(uint64_t){0}) == PROPOSE_OK;
        *at += accepted ? bytes : 0;
        *clears &= !accepted;
    }
    buf_fini(&payload);
    return accepted;
}

/* Starts again with the counts of the whole cluster. */
static void restart(struct node *n, const struct node_group *g, struct subscriber_updates *u, uint8_t gaps)
{
    const struct subscriptions *all = n->doors->subscriptions;
    bool is_first = u->term != g->term + 1;
    buf_fini(&u->counts);
    *u = (struct subscriber_updates){
        .term = g->term + 1, .began_ms = n->now_ms, .journal_at = all->journal_start + all->journal.len, .gaps = gaps};
    subscriptions_put_counts(n, SIZE_MAX, &u->counts);
    peer_subscriptions_put_counts(n, SIZE_MAX, &u->counts);
    if (gaps != 0) {
        uint64_t id = gaps & GAP_IN_CHANNELS ? SUBSCRIBERS_LACK_CHANNELS : SUBSCRIBERS_LACK_PATTERNS;
        subscriber_count_put(&u->counts, (struct subscriber_count){.count = 1, .id = id});
    }
    /* A cluster without subscribers needs no entry, if no earlier update can be on its way. */
    u->clears = u->counts.len > 0 || consensus_is_bft(n->opt.protocol) || !g->ready || !is_first ||
                engine_machine(g)->subscribers.by_id.count > 0;
}

/* Returns true if this node's view has overflowed earlier, and may now hold all channels. */
static bool needs_refill(const struct node *n, const struct node_group *g, const struct subscriber_updates *u)
{
    uint32_t bft_members = consensus_is_bft(n->opt.protocol) ? n->opt.n_members : 0;
    uint8_t view = bft_members > 0 ? origin_slot(n->origin) % SUBSCRIBER_VIEWS : 0;
    return !(u->gaps & GAP_IN_CHANNELS) && n->now_ms >= u->began_ms + REFILL_PAUSE_MS &&
           subscriber_table_has_room_again(&engine_machine(g)->subscribers, view,
                                           subscriber_view_bytes_max(n->opt.groups, bft_members));
}

bool subscriber_updates_propose(struct node *n, struct node_group *g)
{
    if (cluster_version_of(n, g) < FEATURE_EXACT_SUBSCRIBERS) {
        return true;
    }
    const struct subscriptions *all = n->doors->subscriptions;
    struct subscriber_updates *u = &engine_group(n, g->id)->subscriber_updates;
    uint8_t gaps = peer_subscriptions_gaps(n);
    if (u->term != g->term + 1 || u->journal_at < all->journal_start || u->gaps != gaps || needs_refill(n, g, u)) {
        restart(n, g, u, gaps);
    }
    if (!propose_changes(n, g, buf_slice(&u->counts), &u->counts_at, &u->clears)) {
        return false;
    }
    buf_fini(&u->counts);
    size_t at = u->journal_at - all->journal_start;
    bool is_complete = propose_changes(n, g, buf_slice(&all->journal), &at, &u->clears);
    u->journal_at = all->journal_start + at;
    return is_complete;
}
