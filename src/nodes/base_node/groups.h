/* A node's state for one consensus group: its replica of the group, if it hosts one, and what it knows about the
 * group's leader. Implemented in groups.c. */
#ifndef SYN_NODES_BASE_NODE_GROUPS_H
#define SYN_NODES_BASE_NODE_GROUPS_H

#include "consensus/consensus.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/base_node/snapshots/disk_space.h"
#include "nodes/base_node/clocks/group_clock.h"
#include "nodes/base_node/membership/retire_replica.h"
#include "nodes/base_node/replica/settled_index.h"
#include "nodes/base_node/snapshots.h"
#include "nodes/service.h"
#include "nodes/state_machine/dedup.h"
#include "utils/list.h"

struct store_group;

/* The vote that a replica stores in its hard state when it may have forgotten its earlier votes. Recovery keeps such a
 * replica from voting (docs/internals/raft.md, "A replica that lost its disk"). */
#define GROUP_AMNESIAC UINT32_MAX

/* The payload of an entry is: u64 log time, u8 service ID, operation. Two entry types add a prefix:
 * - ENTRY_VERSIONED: u8 cluster version.
 * - ENTRY_REQUEST (PBFT): u32 ID of the requesting node, u8 its position among the members, u64 ticket, u64 Unix time
 *   that the replicas agreed on. The ticket is the number that consensus_propose returned on that node, and its upper
 *   half identifies the node's current start. Such an entry is applied under the group's current cluster version. */
enum { ENTRY_TIME_BYTES = 8 };

/* A node has one of these for every group of the cluster, whether or not it hosts a replica. */
struct node_group {
    uint32_t id;
    /* True if this node has a replica of the group. */
    bool hosted;
    bool dirty;     /* The group is listed in node.dirty, and is processed at the end of this turn. */
    bool disk_lost; /* PBFT only: this replica was a voter, and has lost its disk. */
    bool amnesiac;  /* The replica is new or has lost its disk, and must not vote until it has rejoined (rejoin.c). */
    uint64_t rejoin_log_seq; /* The log write that records that the replica may vote again; 0 if none is in flight. */
    struct consensus_recovered recover; /* The recovered state, kept from node_new until the first event. */
    const struct store_group *recover_run;
    struct consensus *consensus;
    void *machine[SERVICE_IDS]; /* State machines by service ID; NULL if the group is not hosted. */
    void *priv[SERVICE_IDS];    /* Each service's private data for the group, hosted or not. */
    struct list pending[2];     /* This node's requests to the group, indexed by request.waits. */

    /* The replica's role as last observed. Comparing it with the current role reveals changes. */
    bool leads;      /* The replica accepts proposals. Under PBFT every replica does. */
    bool is_primary; /* The replica is the Raft leader or the PBFT primary. */
    /* What the protocol allows this replica to do on its own. */
    struct consensus_capabilities may;
    uint64_t term, led_term; /* led_term is the latest term in which this replica was the leader. */
    uint32_t elections;      /* The number of elections that this replica has started. */
    /* The entries being applied are from led_term, so this node counts them in its metrics on behalf of all replicas
     * (group_update_counts). */
    bool counts_metrics;
    /* The replica leads, has applied all entries of earlier terms, and may serve requests. */
    bool ready;
    node_id_t leader;     /* The last known leader, or 0. It is also kept for groups that are not hosted. */
    uint64_t leader_msgs; /* The number of messages that leaders have sent to this replica. */
    struct replica_retirement retirement;
    node_id_t heard_leader; /* The leader that peers report. It is used while group_takes_part is false. */
    uint64_t heard_term;
    /* The nodes on which the hash ring wants the group's replicas. The first is the preferred leader. */
    struct consensus_config placement;

    /* Log time is the group's own clock, in milliseconds. It never decreases (docs/internals/time.md). */
    uint64_t last_time; /* The log time of the newest applied or proposed entry. A new proposal is never older. */
    /* The log time of the newest applied entry. State machines may see no other time, so that all replicas compute the
     * same results (locks.md, K12). */
    uint64_t applied_time;
    uint64_t lead_time;       /* The log time at which this node began to lead. */
    uint64_t lead_at_ms;      /* This node's monotonic time at that moment. */
    struct group_clock clock; /* Replicated. Relates log time to key time and Unix time. */
    struct clock_duty clock_duty;

    /* The index and term of the last applied entry. */
    uint64_t applied, applied_term;
    /* The earliest time at which a wrong wall clock may be logged again. */
    uint64_t clock_warned_ms;
    struct group_checkpoints *checkpoints; /* PBFT only; otherwise NULL (state_transfer/checkpoint.h). */
    /* A ticket is the number that group_propose returns. This is the ticket of this node's newest applied proposal;
     * under Raft it equals the applied index. */
    uint64_t ticket;
    uint64_t ticket_proposed; /* The ticket of this node's newest proposal. */
    uint64_t applied_at_ms;   /* This node's monotonic time when applied_time last advanced. */
    /* The highest cluster version under which an entry of this group was applied. It is part of the replicated state
     * (membership/cluster_version.h). */
    uint32_t cluster_version;
    struct group_digests *digests; /* Digests for comparing replicas (replica/divergence.c); NULL until first needed. */
    /* The time since which the next entry, a costly one, has waited to be applied; 0 if it is not waiting
     * (replica/costly_entries.h). */
    uint64_t waiting_since_ms;
    struct list reads; /* The queued reads (struct pending_read). */
    struct group_settled settled;

    uint64_t bytes_since_commit_record; /* Bytes of entries logged since the commit index was last logged. */
    uint64_t held_bytes;                /* This group's share of node.held_bytes. */
    struct group_space space;
    struct group_snapshot snap;
    struct group_install install;
    /* The index of the newest snapshot on this node's disk; 0 if there is none. */
    uint64_t snapshot_index;
    uint64_t backup_ms;        /* When a backup last requested or read this group's snapshot; 0 if never. */
    uint64_t members_retry_ms; /* When the leader next compares the configuration with the placement. */
    uint64_t rejoin_retry_ms;
    uint64_t transfer_retry_ms;
    bool damaged; /* Data of this group on this node's disk was found unreadable or corrupt. */
    uint64_t damaged_retry_ms;
    bool handed_over; /* During shutdown, a leadership transfer was started in handed_term. */
    uint64_t handed_term;
    uint64_t led_since_ms;
};

/* Resets group `id` to its initial state, without a replica. The services' private data is kept. */
void group_init(struct node *n, uint32_t id);

/* Creates the group's replica from the recovered state `r`. The group must not have a consensus object yet. */
void group_host(struct node *n, struct node_group *g, const struct consensus_recovered *r);

/* Creates an empty state machine for each service that has none in this group. */
void group_host_machines(struct node *n, struct node_group *g);

/* Frees the group's replica, state machines and queued reads. The services' private data is kept. */
void group_unhost(struct node *n, struct node_group *g);

/* Marks the group to be processed at the end of this turn. */
void group_touch(struct node *n, struct node_group *g);

/* Returns true if this node's replica accepts proposals: the leader under Raft, every replica under PBFT. */
bool group_leads(const struct node_group *g);

/* Returns true if this node is the group's Raft leader or PBFT primary. */
static inline bool group_is_primary(const struct node_group *g)
{
    return g->hosted && g->is_primary;
}

/* Returns true if this node's replica can serve linearizable reads. */
bool group_accepts_reads(const struct node_group *g);

/* Returns true if this node hosts a replica that appears to be part of the group. A removed replica knows no leader, or
 * only one from an older term, so its node routes requests as if it had no replica. */
bool group_takes_part(const struct node *n, const struct node_group *g);

/* Returns the group's leader according to this node's replica, or according to peers if the replica takes no part.
 * Returns 0 if the leader is unknown. */
node_id_t group_leader_hint(const struct node *n, const struct node_group *g);

/* Returns group_leader_hint, or 0 if that leader is a peer to which this node has no link. */
node_id_t group_reachable_leader(struct node *n, const struct node_group *g);

/* Returns the group's current log time in milliseconds. Under Raft it advances between entries only on a ready leader.
 * Under PBFT it is an estimate of the next entry's time. */
uint64_t group_log_now(const struct node *n, const struct node_group *g);

/* Returns the log time against which this replica checks deadlines. Under PBFT every replica may propose the entry for
 * a deadline, so each lags behind group_log_now by DUTY_TURN_MS for every replica that comes before it. */
uint64_t group_duty_now(const struct node *n, const struct node_group *g);

/* Under PBFT, the delay between one replica's chance to propose a due entry and the next replica's. */
enum { DUTY_TURN_MS = 150 };

/* Returns the log time at which a service next has something to propose. UINT64_MAX: never. */
uint64_t group_next_due_ms(const struct node_group *g);

/* Proposes `payload` (service ID and operation) with the current log time; the payload is copied. On PROPOSE_OK, *index
 * receives the entry's ticket: its log index under Raft, and a per-node sequence number under PBFT. */
enum propose_result group_propose(struct node *n, struct node_group *g, slice_t payload, uint64_t *index);

/* Works like group_propose, but writes the entry for the given cluster version instead of the current one. */
enum propose_result group_propose_versioned(struct node *n, struct node_group *g, uint32_t cluster_version,
                                            slice_t payload, uint64_t *index);

/* Starts to hand the leadership to `to`, without losing log time. Returns false if that is not possible now. */
bool group_transfer(struct node *n, struct node_group *g, node_id_t to);

/* Recomputes the bytes that the group's entries and unwritten messages occupy in memory, and updates
 * node.held_bytes. */
void group_weigh(struct node *n, struct node_group *g);

/* Returns true if node.held_bytes exceeds `quarters` / 4 of held_bytes_max. Returns false if no limit is set. */
bool node_memory_above(const struct node *n, uint32_t quarters);

/* Collects the group's output at the end of a turn: log records, messages to peers and snapshot work. */
void group_turn(struct node *n, struct node_group *g);

/* Handles leadership changes, applies committed entries, serves confirmed reads and proposes entries that are due. */
void group_deliver(struct node *n, struct node_group *g);

/* These two functions send the reply to request `req`. Every replica replies to its own node, but only the leader
 * replies to other nodes (groups.c, G3). The reply is held until the group's barrier is settled
 * (replica/settled_index.h). */
void group_send_result(struct node *n, struct node_group *g, struct request_id req, slice_t result);
void group_send_reply(struct node *n, struct node_group *g, struct request_id req, struct reply a);

/* Refuses request `req` because its session is not registered with this group. The requesting node then registers the
 * session (services_register_session) and retries. */
void group_send_unregistered(struct node *n, struct node_group *g, struct request_id req);

/* Notifies the requesting node that every replica has skipped entry `e`, so that it sends request `req` again. */
void group_send_deferred(struct node *n, struct node_group *g, const struct applied_op *e, struct request_id req);

/* Returns the monotonic time at which the group next needs processing, or UINT64_MAX if it has no deadline. */
uint64_t group_deadline(const struct node *n, const struct node_group *g);

/* Returns the combined digest of the group's state machines. The group must be hosted. */
uint64_t group_digest(const struct node_group *g);

/* Switches state machines, indexed by service ID, to `cluster_version` at log time `log_ms`. They are either a group's
 * own machines or those into which a snapshot is being restored. */
void group_set_version(void *const *machines, uint32_t cluster_version, uint64_t log_ms);

#endif
