/* Simulates an operator's work on a running cluster (docs/internals/simulator.md, "Operators"). Each task, called an
 * act, is a plan of small steps, which a dedicated client carries out in order. */
#ifndef SYN_SIM_FAULTS_OPERATORS_H
#define SYN_SIM_FAULTS_OPERATORS_H

#include "sim_internal.h"

/* The most steps in a plan, and the index of the operator's client in sim.clients. */
enum { PLAN_STEPS_MAX = 8 * SIM_NODES_MAX, OPERATOR_CLIENT = SIM_CLIENTS_MAX };

/* The kinds of step in a plan. */
enum step_kind {
    STEP_ADD,    /* Sends CLUSTER.ADD for the node. */
    STEP_REMOVE, /* Sends CLUSTER.REMOVE for the node. */
    STEP_START,  /* Starts a new node with the current member list. */
    STEP_RETIRE, /* Stops the node permanently. */
    /* Shuts the node down and restarts it with the current cluster-wide settings. If `arg` is nonzero, its per-node
     * settings change too. */
    STEP_RESTART,
    STEP_SETTLE,    /* Waits until every group has its intended replicas. */
    STEP_WAIT,      /* Waits for `arg` microseconds. */
    STEP_COPY,      /* Saves a copy of the node's data directory. */
    STEP_RESTORE,   /* Cuts the node's power and restarts it from that copy. */
    STEP_SUSPEND,   /* Suspends the node for `arg` microseconds. */
    STEP_QUIET,     /* Stops new client requests and waits for pending ones. */
    STEP_SLEEP,     /* Suspends all nodes and clients for `arg` microseconds. */
    STEP_SHRINK,    /* Limits the node's disk to slightly more than it uses. */
    STEP_LOSE_DISK, /* Destroys the node's disk while a group changes to two voters. */
};

/* One step of a plan: an enum step_kind, the index of the node that it applies to, and an argument. */
struct step {
    uint8_t kind;
    uint32_t node;
    uint64_t arg;
};

/* The state of the simulated operator. */
struct operators {
    /* Which acts are enabled in this run, and whether any is. */
    bool on[SIM_ACT_COUNT], any;
    struct prng prng;
    struct step plan[PLAN_STEPS_MAX];
    /* The index of the current step, and the number of steps in the plan. */
    uint32_t at, count;
    uint64_t since_us; /* When the current step began. */
    /* The number of refusals (STEP_REMOVE) or unsuccessful checks (STEP_RESTORE, STEP_LOSE_DISK) in the current step.
     */
    uint32_t tries;
    uint64_t boot_id; /* For STEP_RESTART: the node's start count (`life`) before the restart. */
    bool begun;       /* The current step has started. */
    bool shrinks;     /* The plan takes groups of three replicas or more down to no fewer than two. */
    bool quiet;       /* Clients start no new requests. */
    /* The number of node names that plan_names has added and removed without ever starting such a node. */
    uint32_t names;
    /* The settings that a node gets at its next start. */
    struct operator_settings now;
    struct sim_storage *copy; /* The disk saved by STEP_COPY. Owned. */
    uint64_t copy_blocks;     /* The number of durable log blocks in `copy`. */
    uint64_t copy_disk;       /* The ID of the copied disk. */
    uint32_t restored_node;   /* The index, plus one, of the node that STEP_RESTORE restored last. 0 for none. */
    uint64_t restored_disk;   /* The ID of the disk that it got. */
};

/* Allocates s->operators, and chooses the enabled acts and the initial settings from the seed. */
void operators_open(struct sim *s);
/* Initializes the operator's client and, if any act is enabled, schedules its first step. */
void operators_start(struct sim *s);
/* Frees s->operators. */
void operators_close(struct sim *s);
/* Sets the node's settings and member list. Call it before each start of the node. */
void operators_options(struct sim *s, struct sim_node *n);
/* Appends a step to the plan. */
void operators_plan(struct operators *w, enum step_kind kind, uint32_t node, uint64_t arg);
/* Creates `count` nodes that are switched off, have empty disks and are not members yet. Returns the index of the
 * first. */
uint32_t operators_new_nodes(struct sim *s, uint32_t count);
/* Runs the current step, or plans the next act, when the operator's client wakes up. */
void operators_step(struct sim *s, struct sim_client *c);
/* Carry out STEP_COPY and STEP_RESTORE (operators_old_copy.c). Call them repeatedly until they return true. */
bool operators_copy(struct sim *s, struct sim_node *n);
bool operators_restore(struct sim *s, struct sim_node *n);
/* Returns true if a node other than `except` was restored from an old copy and may not know that yet. Such a node looks
 * whole, but it loses its vote as soon as a peer notices. */
bool operators_old_copy_undetected(const struct sim *s, const struct sim_node *except);
/* Carries out STEP_LOSE_DISK (operators_lost_disk.c). Call it at short intervals until it returns true. */
bool operators_lose_disk(struct sim *s, struct sim_node *n);
/* Handles the reply to an operator's command: moves to the next step, or schedules a retry. */
void operators_answered(struct sim *s, struct sim_client *c, const struct sim_op *o);
/* Appends the operation's CLUSTER.ADD or CLUSTER.REMOVE command to `out`. */
void operators_write(const struct sim_op *o, struct buf *out);
/* Returns the number of cluster members, not counting one that the fault FAULT_OP_REMOVE has asked to remove. */
uint32_t operators_members(const struct sim *s);
/* Returns true while a plan has steps left, or replicas are still moving as a result of one. */
bool operators_busy(const struct sim *s);
/* Returns true while groups are shrinking in a way that they must survive together with the loss of a disk. */
bool operators_shrinking(const struct sim *s);
/* Returns true if the run can finish only with every node up, so that no fault may stop one permanently. For example, a
 * raise of older data waits for every member. */
bool operators_need_all(const struct sim *s);
/* Returns true if every group has its intended replicas and no step is left. Otherwise writes the reason to `why`. */
bool operators_settled(struct sim *s, char *why, size_t size);

#endif
