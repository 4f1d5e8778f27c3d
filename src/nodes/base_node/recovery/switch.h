/* Carries out a planned switch: spreads group 0's decision to all nodes, and seals or reopens the groups
 * (docs/internals/switch.md). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_SWITCH_H
#define SYN_NODES_BASE_NODE_RECOVERY_SWITCH_H

#include "nodes/base_node/recovery/switch_state.h"
#include "nodes/node.h"
#include "nodes/state_machine/dedup.h"

struct applied_op;
struct node_peer;

/* After SERVICE_ADMIN, this byte is a read of a group's state. The reply is that of switch_put_reply. */
enum { SWITCH_QUERY = 33 };

#define SEALED_TEXT                                                                                                    \
    "this cluster is sealed for a switch to another one: nothing was done, connect to the new cluster, or retry if "   \
    "the switch is abandoned"
#define SEALED_REPLY SLICE_LIT("-SEALED " SEALED_TEXT "\r\n")

/* What a node remembers about the switch. None of it is replicated. */
struct switch_progress {
    struct switch_state known; /* The latest state of group 0 that this node has applied or was told of. */
    uint64_t announce_ms;      /* When the peers and gateways are next told of it. */
    bool is_flushed;           /* This node accepts no cache lease, and has no unflushed write-back value. */
    uint64_t flushed_origins[NODE_MEMBERS_MAX]; /* By member, the process that has reported the same, or 0. */
    /* On the leader of group 0: how many of the other groups have followed `known`, and the sequence number of the
     * read that asks the next one. */
    uint32_t followed;
    uint64_t read_seq;
    /* When this node last saw a request that resharding could break, by now_ms, or 0 (slot_span.h). */
    uint64_t cross_slot_ms;
    bool is_standby; /* The node looks for such requests in the entries that it replays. */
};

/* Returns true if this node knows of a switch that keeps the cluster from serving clients. */
bool switch_refuses_clients(const struct node *n);

/* Returns true if the group's leader must refuse this read or write, which begins with a service's ID. */
bool switch_group_refuses(const struct node_group *g, bool is_read, slice_t payload);

/* Appends the operation that asks a group for the state `wanted`. `req` is zero if nobody awaits the reply. */
void switch_put_operation(struct request_id req, struct switch_state wanted, struct buf *out);

/* Applies an operation of SERVICE_META. Returns false if it is not META_SWITCH. */
bool switch_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Appends a state as the RESP map with which CLUSTER.SWITCH replies. */
void switch_put_reply(const struct node *n, struct switch_state s, struct buf *out);

/* Handles ADMIN_SWITCH, whose arguments are the sender's `known` and a u8 `is_flushed`. */
void switch_receive(struct node *n, const struct node_peer *from, struct reader *r);

/* Takes the next steps of a switch. Members and gateways call it several times a second. */
void switch_duty(struct node *n);

#endif
