/* Bounds the work of costly entries, those that run scripts, in one turn of the loop, over all groups together
 * (docs/internals/scripts.md, "Many scripts at once"). This decides only when an entry is applied, never its result. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_COSTLY_ENTRIES_H
#define SYN_NODES_BASE_NODE_REPLICA_COSTLY_ENTRIES_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

struct costly_entries {
    uint64_t done; /* in this turn, in the units of SCRIPT_WORK */
    uint64_t turn_began_ms;
    uint64_t rest_until_ms;    /* no costly entry is applied before this time */
    bool contended;            /* some group may have a costly entry that waits */
    uint64_t announced_ms;     /* when the peers were last told to expect pauses; 0: never */
    uint64_t announced_turn;   /* a turn that has to end, so that the announcement leaves, before a pause begins */
    uint64_t lenient_until_ms; /* until this time, this node or a peer may pause for a costly entry */
};

/* Called at the start of each turn's end, before entries are applied. */
void costly_begin_turn(struct node *n);

/* A service reports the work that a costly entry has done. */
void costly_add_work(struct node *n, uint64_t work);

/* Returns true if the group's next entry, which is costly, may be applied now. If not, the group waits in a queue and
 * must ask again at costly_deadline. `waiting_since_ms` is the value that its field of that name had before. */
bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms);
uint64_t costly_deadline(const struct node *n, const struct node_group *g);

/* Returns true if a costly entry of any group waits on this node. */
bool costly_has_backlog(const struct node *n);

/* A peer has announced that it is about to apply costly entries (ADMIN_PAUSES). */
void costly_on_peer_pause(struct node *n);

/* Returns how much longer than usual a peer may be silent before it counts as gone. */
uint64_t costly_grace_ms(const struct node *n);

#endif
