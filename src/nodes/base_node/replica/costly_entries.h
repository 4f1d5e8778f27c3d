/* Limits how much time a node spends on costly entries, those that run user scripts, in one turn of the loop, over all
 * groups together (docs/internals/scripts.md, "Many scripts at once"). This decides only when an entry is applied,
 * never its result.
 *
 * Releases before FEATURE_LONG_COMMANDS know no BUSY frames (clocks/busy.h). In their clusters a node warns its peers
 * before it runs a script (ADMIN_PAUSES), and they extend their timeouts. */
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
    uint64_t announced_ms;  /* When the peers were last warned that scripts may block this node; 0 if never. */
    /* The turn in which the warning to the peers was queued. No script may start in that turn, because messages are
     * sent only when a turn ends. */
    uint64_t announced_turn;
    /* Until this time a script may block this node or a peer, so timeouts are extended (costly_grace_ms). */
    uint64_t lenient_until_ms;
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

/* Handles ADMIN_PAUSES, a peer's warning that it is about to run scripts and may be silent meanwhile. Timeouts are
 * extended for a while (costly_grace_ms). */
void costly_on_peer_pause(struct node *n);

/* Returns the time to add to election and link timeouts because a script may be blocking this node or a peer. It is 0
 * unless a node has recently warned of scripts. */
uint64_t costly_grace_ms(const struct node *n);

#endif
