/* The replicated state of a planned switch to a standby (docs/internals/switch.md).
 *
 * Group 0 decides the phase of the switch. Every other group only records whether it is sealed, and for which switch.
 */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_SWITCH_STATE_H
#define SYN_NODES_BASE_NODE_RECOVERY_SWITCH_STATE_H

#include "utils/buf.h"

struct node;
struct node_group;

/* The numbers are stored in logs, snapshots and archives. */
enum switch_phase {
    SWITCH_NONE = 0,       /* No switch has begun, or the last one was abandoned. */
    SWITCH_SEALING = 1,    /* Some groups may still serve clients. */
    SWITCH_SEALED = 2,     /* No group serves clients. The switch can be committed or abandoned. */
    SWITCH_COMMITTED = 3,  /* The cluster never serves clients again, and one standby may be promoted. */
    SWITCH_ABANDONING = 4, /* The switch cannot be committed any more, but some groups may still be sealed. */
    SWITCH_PHASES
};

struct switch_state {
    enum switch_phase phase;
    uint64_t id;      /* The index of the entry in group 0 that began the latest switch, or 0. */
    uint64_t standby; /* With SWITCH_COMMITTED, the number of the only standby that may be promoted. */
};

/* Returns the phase as CLUSTER.SWITCH reports it, such as "sealed". */
const char *switch_phase_name(enum switch_phase phase);

/* Returns the state that this node's replica of the group has applied. */
struct switch_state switch_of_group(const struct node_group *g);

/* Returns the state of a node that replays an archive. The phase is SWITCH_SEALED or SWITCH_COMMITTED only if each of
 * the node's replicas has applied the seal of that switch, and so has everything that was acknowledged. */
struct switch_state switch_of_replicas(const struct node *n);

/* Returns true if a group that passes through both states reaches `a` after `b`. */
bool switch_is_later(struct switch_state a, struct switch_state b);

/* Changes group 0's state as the entry at `index` requests, if the present phase allows that. Returns NULL, or the
 * reason for refusing an administrator's request. Only the leader requests SWITCH_SEALED and SWITCH_NONE. */
const char *switch_decide(struct switch_state *s, struct switch_state wanted, uint64_t index);

/* These write and read a state. The second returns false if the bytes are malformed. */
void switch_state_put(struct switch_state s, struct buf *out);
bool switch_state_get(struct reader *r, struct switch_state *s);

#endif
