/* Bounds the work of costly entries, those that run scripts, in one turn of the loop, over all groups together
 * (docs/internals/scripts.md, "Many scripts at once"). This decides only when an entry is applied, never its result. */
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
    uint64_t announced_ms;  /* When pauses were last announced to the peers; 0 if never. */
    /* No pause may begin in this turn, because the announcement is sent only when the turn ends. */
    uint64_t announced_turn;
    uint64_t lenient_until_ms; /* Until this time, this node or a peer may pause for a costly entry. */
};

/* Resets the work budget, and schedules a rest if the previous turn used it up. Called once per turn, before entries
 * are applied. */
void costly_begin_turn(struct node *n);

/* Charges the work of a costly entry, as reported by its service, to this turn's budget. */
void costly_add_work(struct node *n, uint64_t work);

/* Returns true if the group's next entry, which is costly, may be applied now. Otherwise the group is queued, and must
 * try again at costly_deadline. The caller clears g->waiting_since_ms and passes its previous value. */
bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms);

/* Returns when a queued group should call costly_admits again, or UINT64_MAX if the group is not queued. */
uint64_t costly_deadline(const struct node *n, const struct node_group *g);

/* Returns true if a costly entry of any group waits on this node. */
bool costly_has_backlog(const struct node *n);

/* Handles ADMIN_PAUSES, by which a peer announces that it is about to apply costly entries. */
void costly_on_peer_pause(struct node *n);

/* Returns how much longer than usual a peer may be silent before it counts as gone. */
uint64_t costly_grace_ms(const struct node *n);

#endif
