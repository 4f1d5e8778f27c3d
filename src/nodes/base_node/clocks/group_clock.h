/* Keeps a group's time across idle periods, leader changes and downtime (docs/internals/time.md).
 *
 * A group has two clocks. Log time runs only while the group has a leader, and drives the deadlines of locks and
 * queues. Key time also counts the group's downtime, and drives the TTLs of keys. Before cluster version FEATURE_CLOCK
 * they are equal. A leader records them in clock entries (META_CLOCK). */
#ifndef SYN_NODES_BASE_NODE_CLOCKS_GROUP_CLOCK_H
#define SYN_NODES_BASE_NODE_CLOCKS_GROUP_CLOCK_H

#include "consensus/consensus.h"
#include "nodes/base_node/replica/leader_entry.h"
#include "utils/buf.h"

struct applied_op;

/* Under PBFT, entries follow each other faster than this while a deadline is pending, so a longer gap means that
 * the cluster was down. */
enum { PBFT_STEP_MS_MAX = 2000 };

/* The replicated part of a group's clocks. It is stored in the head of a snapshot. */
struct group_clock {
    uint64_t downtime_ms; /* Key time minus log time. It never decreases. */
    bool anchored;        /* True once origin_ms is known. */
    int64_t origin_ms;    /* The clock's origin: the Unix time at which key time was 0. */
    uint64_t batch_ms;    /* PBFT only: the timestamp that consensus gave the newest applied operation. */
    uint64_t term;        /* PBFT only: the term of the newest operation. */
    uint32_t pause_ms;    /* PBFT only: the longest gap between timestamps that long entries still explain. */
    /* PBFT at cluster version 9 only: a long entry was applied, so the next gap between timestamps is a pause. Log time
     * then runs slowly for another slow_ms, while slower replicas finish that entry. */
    bool expects_pause;
    uint32_t slow_ms;
};

/* What a leader remembers about its own clock entries. It is zeroed at every leader change. */
struct clock_duty {
    struct leader_entry entry;
    /* This leader has proposed the entry that accounts for the time before its election, and log time is running. */
    bool resumed;
    /* Raft only: the time for which log time has stood still (group_clock_stop) and that is not yet part of the
     * downtime, the part of it that no entry carries yet, and when an entry is due for that part. */
    uint64_t unapplied_ms, unproposed_ms, propose_at_ms;
};

/* The longest time for which a group with a pending deadline writes no entry. */
enum { CLOCK_IDLE_MS_MAX = 60000 };

/* These functions write and read the clock in a snapshot of cluster version `version`. Versions before FEATURE_CLOCK
 * store no clock. group_clock_load returns false if the bytes are malformed. */
void group_clock_save(const struct group_clock *c, uint32_t version, struct buf *out);
bool group_clock_load(struct group_clock *c, uint32_t version, struct reader *r);

/* Replaces the group's clock, and passes the downtime on to its state machines. */
void group_clock_set(struct node_group *g, const struct group_clock *c);

/* Called on a new leader once it has applied all entries of earlier terms. Proposes a clock entry that adds the time
 * since the last of them to the group's clocks, and returns false until that entry is applied. The leader must not
 * serve until then, because keys that expired while the group was down would still appear to exist. */
bool group_clock_resume(struct node *n, struct node_group *g);

/* Returns true if this leader must refuse writes for now, because group_clock_resume may still move the clocks. */
bool group_clock_is_resuming(const struct node_group *g);

/* Returns the monotonic time at which a leader that is serving requests must next call group_clock_duty, or UINT64_MAX
 * for never. */
uint64_t group_clock_wake_ms(const struct node *n, const struct node_group *g);

/* Proposes a clock entry if one is due. Call it after the services have proposed their own entries. */
void group_clock_duty(struct node *n, struct node_group *g);

/* Proposes a tick, an entry that only records the group's current time, without waiting for the next regular one. A
 * leader calls it before a leadership transfer, so that its successor continues from that time. Does nothing if no
 * deadline is pending, a clock entry is in flight, or the disk is full. */
void group_clock_tick(struct node *n, struct node_group *g);

/* Takes the last `ms` out of a Raft leader's log time, because a pause has lasted over a minute (busy.h). They become
 * downtime, so key time runs on. Does nothing on other replicas. */
void group_clock_stop(struct node *n, struct node_group *g, uint64_t ms);

/* Proposes the entry that adds clock_duty.unproposed_ms to the downtime. It must precede any other proposal. */
enum propose_result group_clock_propose_pause(struct node *n, struct node_group *g);

/* Returns the time at which a leader judges the expiry of keys outside the log. It is group_log_now plus the downtime
 * that the state machines do not know yet. */
uint64_t group_clock_read_ms(const struct node *n, const struct node_group *g);

/* Reports that the entry being applied has done `work`, which is at least BUSY_LONG_WORK. All replicas must report the
 * same entries. */
void group_clock_on_long_entry(struct node_group *g, const struct applied_op *e, uint64_t work);

/* Returns the log time of the operation that is applied next, given the time that its entry carries. Under PBFT this
 * also advances the downtime, and notifies the services of a view change. */
uint64_t group_clock_advance(struct node_group *g, const struct applied_op *e, uint64_t entry_ms);

/* Returns the Unix time of the newest applied entry. The clock must be anchored. */
uint64_t group_clock_applied_wall_ms(const struct node_group *g);

/* Applies an operation of SERVICE_META. Returns false if it is not META_CLOCK. */
bool group_clock_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* A Raft leader's clocks, as the simulator's checkers see them. */
struct clock_view {
    uint64_t term, log_ms, key_ms;
    uint64_t idle_limit_ms; /* The longest time that the services allow the group to go without an entry. */
    bool recorded;          /* origin_ms is known, and no entry is in flight, awaits a retry or is due for a pause. */
    bool precise;           /* The result of wall_clock_is_precise. */
    bool in_step;           /* Key time agrees with the wall clocks. */
    bool alone;             /* No other node's wall clock is known. */
};

/* Fills *out and returns true if this node is a ready Raft leader of the group. Otherwise returns false. */
bool group_clock_inspect(const struct node *n, uint32_t group, struct clock_view *out);

#endif
