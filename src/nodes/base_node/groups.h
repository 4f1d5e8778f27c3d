/* One group as a node sees it: its replica here, if there is one, and who leads it (groups.c). */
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

/* Vote written by a replica that remembers nothing of its votes (P8): recovery keeps it from voting. */
#define GROUP_AMNESIAC UINT32_MAX

/* An entry's payload: u64 log time, u8 service, operation; before it u8 rules in an ENTRY_VERSIONED. In an
 * ENTRY_REQUEST there stand u32 asker, u8 its place among the members and u64 number before it: the upper half is the
 * asker's life, all of it what its consensus_propose answered; and u64 wall time, on which the replicas agreed. It is
 * applied by the rules that the group has. */
enum { ENTRY_TIME_BYTES = 8 };

struct node_group {
    uint32_t id;
    bool hosted;
    bool dirty;     /* in node.dirty: has something to take this turn */
    bool disk_lost; /* where replicas may lie: it had a say, and its disk does not remember it */
    bool amnesiac;  /* lost its disk, or never had a say: no votes until it has rejoined (base_node/rejoin.c) */
    node_id_t fresh[CONSENSUS_MEMBERS_MAX]; /* other replicas that said that they remember nothing */
    uint32_t n_fresh;
    uint64_t rejoin_log_seq;            /* the log write that says that it may vote again; 0: none is on its way */
    struct consensus_recovered recover; /* between node_new and the first event */
    const struct store_group *recover_run;
    struct consensus *consensus;
    void *machine[SERVICE_IDS]; /* by the service's id; NULL: there is no replica here */
    void *priv[SERVICE_IDS];    /* what each service keeps of the group, also when it has no replica here */
    struct list pending[2];     /* our own requests for this group: [0] immediate, [1] waiting */

    /* What was seen at the end of the last turn, to notice changes. */
    bool leads;      /* it takes proposals; where replicas may lie each does */
    bool is_primary; /* it is the leader */
    struct consensus_capabilities may;
    uint64_t term, led_term; /* led_term: the newest in which it was the leader */
    uint32_t elections;      /* campaigns that it had started */
    bool counts_metrics;     /* what is applied is of that term: this node counts it for all (group_update_counts) */
    bool ready;
    node_id_t leader;     /* hint; also kept for groups that are not hosted here */
    uint64_t leader_msgs; /* messages of leaders to our replica */
    struct replica_retirement retirement;
    node_id_t heard_leader; /* what others say, while our replica does not take part */
    uint64_t heard_term;
    struct consensus_config placement;

    /* Log time (milliseconds, never falls). */
    uint64_t last_time;       /* of the newest entry applied or proposed: what we propose is not older */
    uint64_t applied_time;    /* of the entries applied alone: the only time the state machine may see (K12) */
    uint64_t lead_time;       /* log time when we became leader ... */
    uint64_t lead_at_ms;      /* ... and our clock then */
    struct group_clock clock; /* replicated: relates log time to key time and Unix time */
    struct clock_duty clock_duty;

    uint64_t applied, applied_term;
    uint64_t clock_warned_ms;
    struct group_checkpoints *checkpoints; /* where replicas may lie (base_node/state_transfer/checkpoint.h) */
    uint64_t ticket;               /* newest entry of this node that was applied, as group_propose numbered it */
    uint64_t ticket_proposed;      /* newest that there is */
    uint64_t applied_at_ms;        /* our clock when log time last moved */
    uint32_t cluster_version;      /* newest that an entry was applied by: part of the replicated state
                                      (base_node/membership/cluster_version.h) */
    struct group_digests *digests; /* base_node/replica/divergence.c; NULL until the first comparison */
    uint64_t waiting_since_ms; /* since when its next entry waits for its turn (base_node/replica/costly_entries.h); 0:
                                  it does not */
    struct list reads;         /* struct pending_read */
    struct group_settled settled;

    uint64_t bytes_since_commit_record; /* of entries in the log since it said last what is committed */
    uint64_t held_bytes;                /* its part of the node's */
    struct group_space space;
    struct group_snapshot snap;
    struct group_install install;
    uint64_t snapshot_index;
    uint64_t backup_ms;        /* when somebody last made a backup of it; 0: nobody did */
    uint64_t members_retry_ms; /* next look at placement against configuration */
    uint64_t rejoin_retry_ms;
    uint64_t transfer_retry_ms;
    bool damaged; /* this disk has not given back what it was given */
    uint64_t damaged_retry_ms;
    bool handed_over; /* at shutdown, in handed_term */
    uint64_t handed_term;
    uint64_t led_since_ms;
};

void group_init(struct node *n, uint32_t id);
void group_host(struct node *n, struct node_group *g, const struct consensus_recovered *r);
void group_host_machines(struct node *n, struct node_group *g); /* empty ones, where there are none */
/* Ends the replica; what the services keep of the group stays with it. */
void group_unhost(struct node *n, struct node_group *g);
void group_touch(struct node *n, struct node_group *g); /* take what it has at the end of this turn */
bool group_leads(const struct node_group *g);
static inline bool group_is_primary(const struct node_group *g)
{
    return g->hosted && g->is_primary;
} /* by this node; where replicas may lie it is the primary */
bool group_accepts_reads(const struct node_group *g); /* ordered reads are taken here */
/* Is there a replica here that counts? One that was removed knows no leader for ever, or one of an older term: its node
 * asks as if it had none. */
bool group_takes_part(const struct node *n, const struct node_group *g);
node_id_t group_leader_hint(const struct node *n,
                            const struct node_group *g); /* by our replica, or by what others say; 0: nobody knows */
node_id_t group_reachable_leader(struct node *n,
                                 const struct node_group *g); /* as before, but 0 when that node is not linked */
uint64_t group_log_now(const struct node *n, const struct node_group *g);
/* The same, for what the group has to say by itself when something is due. Where several replicas would say it, each
 * waits for those before it. */
uint64_t group_duty_now(const struct node *n, const struct node_group *g);
enum { DUTY_TURN_MS = 150 };
/* Returns the log time at which a service next has something to propose. UINT64_MAX: never. */
uint64_t group_next_due_ms(const struct node_group *g);
/* Leader: puts service byte and operation into the log under the current log time. *index: its place, or whatever
 * number tells it from others (ticket). */
enum propose_result group_propose(struct node *n, struct node_group *g, slice_t payload, uint64_t *index);
enum propose_result group_propose_versioned(struct node *n, struct node_group *g, uint32_t cluster_version,
                                            slice_t payload, uint64_t *index);
/* Starts to hand the leadership to `to`, without losing log time. Returns false if that is not possible now. */
bool group_transfer(struct node *n, struct node_group *g, node_id_t to);
void group_weigh(struct node *n, struct node_group *g); /* counts anew what it holds in memory */
bool node_memory_above(const struct node *n,
                       uint32_t quarters);             /* more is held than so many quarters of held_bytes_max */
void group_turn(struct node *n, struct node_group *g); /* persist and messages; then apply, replies, duties */
void group_deliver(struct node *n, struct node_group *g);
/* Answers request `req` of whichever node asked: here by every replica, elsewhere by the leader only (G3).
 * The answer leaves once the group's barrier is settled (base_node/replica/settled_index.h). */
void group_send_result(struct node *n, struct node_group *g, struct request_id req, slice_t result);
void group_send_reply(struct node *n, struct node_group *g, struct request_id req, struct reply a);
/* The same: the group does not know something that the request names (services_register_session). */
void group_send_unregistered(struct node *n, struct node_group *g, struct request_id req);
/* Tells the node that asked that every replica has skipped entry e, so that it sends the request again. */
void group_send_deferred(struct node *n, struct node_group *g, const struct applied_op *e, struct request_id req);
uint64_t group_deadline(const struct node *n, const struct node_group *g);
uint64_t group_digest(const struct node_group *g);
/* The machines of a group, or those that a snapshot is restored into, go on by these rules. */
void group_set_version(void *const *machines, uint32_t cluster_version, uint64_t log_ms);

#endif
