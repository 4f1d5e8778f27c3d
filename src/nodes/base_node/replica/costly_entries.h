/* Limits how much time a node spends on costly entries, those that run user scripts, in one turn of the loop, over all
 * groups together (docs/internals/scripts.md, "Many scripts at once"). This decides only when an entry is applied,
 * never its result. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_COSTLY_ENTRIES_H
#define SYN_NODES_BASE_NODE_REPLICA_COSTLY_ENTRIES_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

/* A node's budget and schedule for costly entries. */
struct costly_entries {
    uint64_t done; /* The work done in this turn, in the units of SCRIPT_WORK. */
    uint64_t turn_began_ms;
    uint64_t rest_until_ms; /* No costly entry is applied before this time. */
    bool contended;         /* Some group may have a costly entry waiting. */
};

/* Resets the work budget. If the previous turn used it up, costly entries are held back for a short time, so that
 * heartbeats and other entries get through. Called once per turn, before entries are applied. */
void costly_begin_turn(struct node *n);

/* Charges the work of a costly entry, as reported by its service, to this turn's budget. */
void costly_add_work(struct node *n, uint64_t work);

/* Returns true if the group's next entry, which runs a script, may be applied now. Otherwise the group is queued, and
 * must try again at costly_deadline. The caller clears g->waiting_since_ms and passes its previous value, so that a
 * group that is queued again keeps its place. */
bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms);

/* Returns when a queued group should call costly_admits again, or UINT64_MAX if the group is not queued. */
uint64_t costly_deadline(const struct node *n, const struct node_group *g);

/* Returns true if a costly entry of any group waits on this node. */
bool costly_has_backlog(const struct node *n);

#endif
