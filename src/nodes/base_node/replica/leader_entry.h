/* Paces the entries that a leader proposes on its own initiative, such as those that process expired deadlines. At most
 * one entry of each kind is in flight, or one burst of them, so that a slow log does not fill up with duplicates. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_LEADER_ENTRY_H
#define SYN_NODES_BASE_NODE_REPLICA_LEADER_ENTRY_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

/* Tracks one kind of entry in one group. `index` is the number that group_propose returned for the entry in flight, or
 * 0, and retry_ms is the earliest time for the next attempt. The owner zeroes the struct at every leader change. */
struct leader_entry {
    uint64_t index, retry_ms;
    /* The last burst (leader_entry_propose_burst): the log time up to which it processes deadlines, and its size. */
    uint64_t burst_ms;
    uint32_t burst;
};

/* Returns true if this node is a ready leader, no entry of this kind is in flight, and no retry delay is running. */
bool leader_entry_can_propose(const struct node *n, const struct node_group *g, const struct leader_entry *entry);

/* Returns false, and delays the next attempt, if this node's disk is full. Call it only for entries that can wait for
 * free space. Do not call it for the expiry of a lock, for example: that must not wait, and the other replicas can
 * commit it without this disk. */
bool leader_entry_has_room(const struct node *n, struct leader_entry *entry);

/* Proposes `payload` (service ID and operation) and records it as in flight. Returns false, and delays the next
 * attempt, if the proposal is refused. */
bool leader_entry_propose(struct node *n, struct node_group *g, struct leader_entry *entry, slice_t payload);

/* The usual limit for a burst. Applying so many entries blocks the event loop for a few milliseconds. */
enum { LEADER_ENTRY_BURST = 16 };

/* Like leader_entry_propose, for an entry that processes a bounded number of deadlines, of which the oldest is at the
 * log time `due_ms`. One entry per round trip would limit their rate, so this proposes up to `most` copies. The number
 * doubles while bursts leave overdue deadlines behind, and halves otherwise. */
bool leader_entry_propose_burst(struct node *n, struct node_group *g, struct leader_entry *entry, slice_t payload,
                                uint64_t due_ms, uint32_t most);

/* Clears the entry in flight if it has been applied. Call it after applying entries. */
void leader_entry_applied(const struct node_group *g, struct leader_entry *entry);

/* Converts `due_ms`, a deadline on the group's own clock (log time), into the monotonic time at which to propose the
 * entry that processes it. Returns UINT64_MAX if `due_ms` is UINT64_MAX or an entry is still in flight. */
uint64_t leader_entry_wake_ms(const struct node *n, const struct node_group *g, const struct leader_entry *entry,
                              uint64_t due_ms);

#endif
