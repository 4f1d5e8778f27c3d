/* A node's state for one consensus group: its replica of the group, if it hosts one, and what it knows about the
 * group's leader. Implemented in groups.c. */
#ifndef SYN_NODES_BASE_NODE_GROUPS_H
#define SYN_NODES_BASE_NODE_GROUPS_H

#include "consensus/consensus.h"
#include "nodes/base_node/routing/backoff.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/base_node/snapshots/disk_space.h"
#include "nodes/base_node/snapshots/snapshot_holds.h"
#include "nodes/base_node/clocks/group_clock.h"
#include "nodes/base_node/membership/retire_replica.h"
#include "nodes/base_node/recovery/deletion_notes.h"
#include "nodes/base_node/replica/disk_health.h"
#include "nodes/base_node/replica/settled_index.h"
#include "nodes/base_node/snapshots.h"
#include "nodes/service.h"
#include "nodes/state_machine/dedup.h"
#include "utils/list.h"

struct store_group;

/* A leader is busy while this many bytes of its log await their commit. */
enum { UNCOMMITTED_BYTES_MAX = 32 * 1024 * 1024 };

/* The value that a replica stores in place of its vote when it is "amnesiac", which means that it may have forgotten
 * its earlier votes. It keeps the replica from voting after a restart too, since it could otherwise vote twice in one
 * term (docs/internals/raft.md, "A replica that lost its disk"). */
#define GROUP_AMNESIAC UINT32_MAX

/* The payload of an entry is: u64 log time (the group's own clock, in ms), u8 service ID, operation. Two entry types
 * put a prefix before it:
 * - ENTRY_VERSIONED: u8 cluster version.
 * - ENTRY_REQUEST (PBFT): u32 ID of the requesting node, u8 its index among the members, u64 ticket, u64 Unix time.
 *
 * The ticket is the number that consensus_propose returned on the requesting node; its upper half changes whenever that
 * node restarts. The Unix time is the one that the replicas agreed on. An ENTRY_REQUEST carries no cluster version, and
 * is applied under the group's current one. */
enum { ENTRY_TIME_BYTES = 8 };

/* A follower's postponement of committed entries, in favour of acknowledging new ones (replica/apply_delay.h). */
struct apply_delay {
    enum { APPLY_NOW, APPLY_AFTER_WRITE, APPLY_NEXT_TURN } state;
    uint64_t index;       /* With APPLY_AFTER_WRITE, the entry that should become durable first. */
    uint64_t deadline_ms; /* The time at which that wait ends in any case. */
};

/* A node has one of these for every group of the cluster, whether or not it hosts a replica. */
struct node_group {
    uint32_t id;
    /* True if this node has a replica of the group. */
    bool hosted;
    bool dirty;     /* The group is listed in node.dirty, and is processed at the end of this turn. */
    bool disk_lost; /* PBFT only: this replica was a voter, and has lost its disk. */
    bool amnesiac;  /* The replica is new or has lost its disk, and must not vote until it has rejoined (rejoin.c). */
    /* Whether the configuration names another data directory for this node, and until when a peer's report of that is
     * valid (recovery/replaced_disk.h). */
    bool disk_replaced;
    uint64_t disk_replaced_until_ms;
    uint64_t rejoin_log_seq; /* The log write that records that the replica may vote again; 0 if none is in flight. */
    struct consensus_recovered recover; /* The recovered state, kept from node_new until the first event. */
    const struct store_group *recover_run;
    struct consensus *consensus;
    void *machine[SERVICE_IDS]; /* State machines by service ID; NULL if the group is not hosted. */
    void *priv[SERVICE_IDS];    /* Each service's private data for the group, hosted or not. */
    /* This node's unanswered requests to the group: [0] ordinary ones, and [1] those that may wait long for their reply
     * (request.waits). */
    struct list pending[2];
    struct list chained;     /* Those that must stay in order, by sequence number (routing/write_order.h). */
    uint8_t held_chains;     /* A bit for each chain that waits for a parked write (routing/write_order.h). */
    struct backoff backoff;  /* What this node may resend to a busy leader. */
    uint64_t awake_until_ms; /* The leader does not let the group quiesce before this time. */

    /* The replica's role as last observed. Comparing it with the current role reveals changes. */
    bool leads;      /* The replica accepts proposals. Under PBFT every replica does. */
    bool is_primary; /* The replica is the Raft leader or the PBFT primary. */
    /* What the protocol lets this replica do for the whole group, such as replying to other nodes or keeping the
     * time. */
    struct consensus_capabilities may;
    uint64_t term, led_term; /* led_term is the latest term in which this replica was the leader. */
    uint32_t elections;      /* The number of elections that this replica has started. */
    /* True while this replica applies entries of a term in which it was the leader. Only then do its metrics count
     * them, so that a sum over all nodes counts each entry once (group_update_counts). */
    bool counts_metrics;
    /* The replica leads, has applied all entries of earlier terms, and may serve requests. */
    bool ready;
    node_id_t leader;     /* The last known leader, or 0. It is also kept for groups that are not hosted. */
    uint64_t leader_msgs; /* The number of messages that leaders have sent to this replica. */
    struct replica_retirement retirement;
    /* The leader as reported by peers, and its term. It is used while this node has no replica that is part of the
     * group (group_takes_part). */
    node_id_t heard_leader;
    uint64_t heard_term;
    /* The nodes that should host the group's replicas. The first is the preferred leader. */
    struct consensus_config placement;

    /* Log time is the group's own clock, in milliseconds. It stops while the group has no leader, and never decreases
     * (docs/internals/time.md). */
    uint64_t last_time; /* The log time of the newest applied or proposed entry. A new proposal is never older. */
    /* The log time of the newest applied entry. State machines may see no other time, so that all replicas compute the
     * same results (locks.md, K12). */
    uint64_t applied_time;
    uint64_t lead_time;  /* The log time at which this node began to lead. */
    uint64_t lead_at_ms; /* This node's monotonic time at that moment. */
    /* Replicated. Relates log time to Unix time, and to key time (the clock for TTLs of keys, which also counts
     * downtime). */
    struct group_clock clock;
    struct clock_duty clock_duty;
    struct disk_probe disk_probe;
    struct switch_state switch_state; /* Replicated. Unless its phase is SWITCH_NONE, the group refuses clients. */

    /* The index and term of the last applied entry. */
    uint64_t applied, applied_term;
    /* The index of the first entry of applied_term. It is lower if that entry came in a snapshot. */
    uint64_t applied_term_start;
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
    /* The newest entry applied since the start that is bound to the processor (membership/processors.h), or 0. */
    uint64_t bound_index;
    struct group_digests *digests; /* Digests for comparing replicas (replica/divergence.c); NULL until first needed. */
    /* Since when the next entry, which runs a script, has been waiting for its share of this node's CPU time; 0 if it
     * is not waiting (replica/costly_entries.h). */
    uint64_t waiting_since_ms;
    struct apply_delay apply_delay;
    struct list reads; /* The queued reads (struct pending_read). */
    struct group_settled settled;

    uint64_t bytes_since_commit_record; /* Bytes of entries logged since the commit index was last logged. */
    /* The memory that this group's log entries and unwritten queue messages use. It is included in node.held_bytes. */
    uint64_t held_bytes;
    struct group_space space;
    struct group_snapshot snap;
    struct group_install install;
    struct snapshot_receiver *receiver; /* Under Raft, the transfer in progress, or NULL. */
    struct snapshot_holds holds;
    struct deletion_notes deletions;
    /* The large state machines have been emptied to make room for a fetched snapshot. Until that is installed, they are
     * not the state at `applied`. */
    bool state_released;
    /* The index of the newest snapshot on this node's disk; 0 if there is none. */
    uint64_t snapshot_index;
    /* For INFO: the writes that this replica has applied, how many of them its newest snapshot covers, the Unix time of
     * that snapshot (0 if it is older than the process), and whether the latest attempt at one failed. */
    uint64_t changes, saved_changes, saved_wall_ms;
    bool save_failed;
    uint64_t members_retry_ms; /* When the leader next compares the configuration with the placement. */
    /* The heartbeat round that the remaining voters must answer before the leader removes a voter. It is valid only in
     * `removal_term`, which is 0 if no round has been started for the next removal. */
    uint64_t removal_round, removal_term;
    /* When an amnesiac replica may next ask its leader to admit it. */
    uint64_t rejoin_retry_ms;
    uint64_t handover_ms; /* When this node last started a leadership transfer, or 0 (replica/successor.h). */
    bool damaged;         /* Data of this group on this node's disk was found unreadable or corrupt. */
    uint64_t damaged_retry_ms;
    bool handed_over; /* During shutdown, a leadership transfer was started in handed_term. */
    uint64_t handed_term;
    /* The monotonic time at which this replica last became the leader. */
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

/* Returns true if this node hosts a replica that appears to be part of the group. A replica that was removed from the
 * group may still exist here, but it knows no leader, or only an outdated one. The node then routes requests as if it
 * had no replica. */
bool group_takes_part(const struct node *n, const struct node_group *g);

/* Returns the group's leader according to this node's replica, or according to peers if the replica takes no part.
 * Returns 0 if the leader is unknown. */
node_id_t group_leader_hint(const struct node *n, const struct node_group *g);

/* Returns group_leader_hint, or 0 if that leader is a peer to which this node has no link. */
node_id_t group_reachable_leader(struct node *n, const struct node_group *g);

/* Returns the group's current log time (its own clock) in milliseconds. Under Raft it advances between entries only on
 * a leader that is serving requests. Under PBFT it is an estimate of the next entry's time. */
uint64_t group_log_now(const struct node *n, const struct node_group *g);

/* Returns the time against which this replica checks deadlines. Under Raft it is group_log_now. Under PBFT every
 * replica may propose the entry that processes a deadline. To avoid duplicates they act in order, the primary first:
 * each subtracts DUTY_TURN_MS for every replica that comes before it. */
uint64_t group_duty_now(const struct node *n, const struct node_group *g);

/* Under PBFT, the delay between one replica's chance to propose a due entry and the next replica's. */
enum { DUTY_TURN_MS = 150 };

/* Returns the services' earliest deadline on the group's clock (log time), or UINT64_MAX if there is none. */
uint64_t group_next_due_ms(const struct node_group *g);

/* Proposes `payload` (service ID and operation) with the current log time; the payload is copied. On PROPOSE_OK, *index
 * receives the entry's ticket: its log index under Raft, and a per-node sequence number under PBFT. */
enum propose_result group_propose(struct node *n, struct node_group *g, slice_t payload, uint64_t *index);

/* Works like group_propose, but writes the entry for the given cluster version instead of the current one. */
enum propose_result group_propose_versioned(struct node *n, struct node_group *g, uint32_t cluster_version,
                                            slice_t payload, uint64_t *index);

/* Starts to transfer the leadership to `to`. If a deadline is pending, it first records the group's current time in an
 * entry, so that the new leader continues from that time. Returns false if no transfer is possible now. Use
 * successor_hand_over, which chooses `to`. */
bool group_transfer(struct node *n, struct node_group *g, node_id_t to);

/* Recomputes the memory used by the group's log entries and by queue messages that are not in files yet, and updates
 * the node's total, node.held_bytes. */
void group_weigh(struct node *n, struct node_group *g);

/* Must precede a record in node.log_buf. The records of a turn share one write, whose number is then node.log_seq. */
void node_open_log_write(struct node *n);

/* Returns true if log entries and unwritten queue messages use more than `quarters` / 4 of their memory limit,
 * held_bytes_max. Returns false if no limit is set. */
bool node_memory_above(const struct node *n, uint32_t quarters);

/* Collects the group's output at the end of a turn: log records, messages to peers and snapshot work. */
void group_turn(struct node *n, struct node_group *g);

/* Handles leadership changes, applies committed entries, serves confirmed reads and proposes entries that are due. */
void group_deliver(struct node *n, struct node_group *g);

/* These two functions send the reply to request `req`. Every replica replies to its own node, but only the leader
 * replies to other nodes (groups.c, G3). The reply may be delayed: if an earlier entry changed both cached keys and
 * another service, it waits until the old cached values are invalidated (replica/settled_index.h). */
void group_send_result(struct node *n, struct node_group *g, struct request_id req, slice_t result);
void group_send_reply(struct node *n, struct node_group *g, struct request_id req, struct reply a);

/* Refuses request `req` because this group does not know its client session yet. Sessions are created in group 0, and
 * registered with other groups on demand. The requesting node registers it (services_register_session) and retries. */
void group_send_unregistered(struct node *n, struct node_group *g, struct request_id req);

/* Answers request `req` with a status alone, which tells the requesting node why it was not executed, or
 * with FORWARD_WAITING that its reply follows later. */
void group_send_status(struct node *n, struct node_group *g, struct request_id req, enum forward_status status);

/* Returns the monotonic time at which the group next needs processing, or UINT64_MAX if it has no deadline. */
uint64_t group_deadline(const struct node *n, const struct node_group *g);

/* Returns the combined digest of the group's state machines. The group must be hosted. */
uint64_t group_digest(const struct node_group *g);

/* Switches state machines, indexed by service ID, to `cluster_version` at log time `log_ms`. They are either a group's
 * own machines or those into which a snapshot is being restored. */
void group_set_version(void *const *machines, uint32_t cluster_version, uint64_t log_ms);

/* Returns true if one of the state machines, indexed by service ID, is ahead of a group that has this applied index,
 * log time and downtime (machine_ops.is_ahead). Only malformed data can cause that. */
bool group_machines_are_ahead(void *const *machines, uint64_t index, uint64_t log_ms, uint64_t downtime_ms);

#endif
