/* Keeps at most one leader-initiated entry, or burst, of each kind in flight, and delays the retry after a refusal. */
#include "nodes/base_node/replica/leader_entry.h"

#include "nodes/node_state.h"

enum { RETRY_MS = 20, SPACE_RETRY_MS = 100, BURST_MEMORY_MS = 1000 };

bool leader_entry_can_propose(const struct node *n, const struct node_group *g, const struct leader_entry *entry)
{
    return g->ready && entry->index == 0 && n->now_ms >= entry->retry_ms;
}

bool leader_entry_has_room(const struct node *n, struct leader_entry *entry)
{
    entry->retry_ms = n->space_full ? n->now_ms + SPACE_RETRY_MS : entry->retry_ms;
    return !n->space_full;
}

bool leader_entry_propose(struct node *n, struct node_group *g, struct leader_entry *entry, slice_t payload)
{
    uint64_t index;
    if (group_propose(n, g, payload, &index) != PROPOSE_OK) {
        entry->retry_ms = n->now_ms + RETRY_MS;
        return false;
    }
    entry->index = index;
    return true;
}

bool leader_entry_propose_burst(struct node *n, struct node_group *g, struct leader_entry *entry, slice_t payload,
                                uint64_t due_ms, uint32_t most)
{
    bool is_behind = due_ms <= entry->burst_ms && due_ms <= g->applied_time;
    uint32_t wanted = is_behind ? 2 * entry->burst : due_ms <= entry->burst_ms + BURST_MEMORY_MS ? entry->burst / 2 : 1;
    wanted = wanted < 1 ? 1 : wanted < most ? wanted : most;
    uint32_t proposed = 0;
    while (proposed < wanted && leader_entry_propose(n, g, entry, payload)) {
        proposed++;
    }
    if (proposed > 0) {
        entry->burst = proposed;
        entry->burst_ms = group_duty_now(n, g);
    }
    return proposed > 0;
}

void leader_entry_applied(const struct node_group *g, struct leader_entry *entry)
{
    entry->index = g->ticket >= entry->index ? 0 : entry->index;
}

uint64_t leader_entry_wake_ms(const struct node *n, const struct node_group *g, const struct leader_entry *entry,
                              uint64_t due_ms)
{
    if (due_ms == UINT64_MAX || entry->index != 0) {
        return UINT64_MAX;
    }
    uint64_t now = group_duty_now(n, g), at = due_ms <= now ? n->now_ms : n->now_ms + (due_ms - now);
    return at < entry->retry_ms ? entry->retry_ms : at;
}
