/* What operators do to a cluster in its life (docs/internals/simulator.md, "Operators"): plans of small steps, carried
 * out one after the other by a client of their own. */
#ifndef SYN_SIM_OPERATORS_H
#define SYN_SIM_OPERATORS_H

#include "sim_internal.h"

enum { PLAN_STEPS_MAX = 200, OPERATOR_CLIENT = SIM_CLIENTS_MAX };

enum step_kind {
    STEP_ADD,     /* CLUSTER.ADD of a node */
    STEP_REMOVE,  /* CLUSTER.REMOVE */
    STEP_START,   /* a node's first start, with the list of members as the operator has it now */
    STEP_RETIRE,  /* its process ends for good */
    STEP_RESTART, /* asked to stop; started again with the settings of today; arg: and others that are its own */
    STEP_SETTLE,  /* wait until the cluster is what was asked for */
    STEP_WAIT,    /* arg: microseconds */
    STEP_COPY,    /* a copy of a node's directory is put away */
    STEP_RESTORE, /* its machine dies, and comes back with that copy */
    STEP_SUSPEND, /* one machine stands still; arg: microseconds */
    STEP_QUIET,   /* clients begin nothing new; over when none waits for an answer */
    STEP_SLEEP,   /* all machines stand still, and the clients */
    STEP_SHRINK,  /* a disk has arg bytes from now on */
};

struct step {
    uint8_t kind;
    uint32_t node;
    uint64_t arg;
};

struct operators {
    bool on[SIM_ACT_COUNT], any;
    struct prng prng;
    struct step plan[PLAN_STEPS_MAX];
    uint32_t at, count;
    uint64_t since_us; /* when this step began */
    uint32_t tries;
    uint64_t boot_id; /* RESTART: of the process that was asked to stop */
    bool begun;       /* this step */
    bool quiet;       /* clients begin nothing new */
    uint32_t names;   /* that came and went without a node */
    struct operator_settings now;
    struct sim_storage *copy; /* owned */
    uint64_t copy_blocks;     /* of the log, durable there */
};

void operators_open(struct sim *s);
void operators_start(struct sim *s);
void operators_close(struct sim *s);
void operators_options(struct sim *s, struct sim_node *n); /* before each start: its settings and list of members */
void operators_step(struct sim *s, struct sim_client *c);
/* operators_old_copy.c: the steps COPY and RESTORE; true when they are done. */
bool operators_copy(struct sim *s, struct sim_node *n);
bool operators_restore(struct sim *s, struct sim_node *n);
void operators_answered(struct sim *s, struct sim_client *c, const struct sim_op *o);
void operators_write(const struct sim_op *o, struct buf *out);
uint32_t operators_members(const struct sim *s); /* how many the cluster counts */
bool operators_busy(const struct sim *s);        /* a plan is under way, or its effects are */
bool operators_need_all(const struct sim *s); /* nobody may stay away: another number of replicas waits for each member,
                                                 and for its newest program */
bool operators_settled(struct sim *s, char *why,
                       size_t size); /* every group is where it should be, and nothing is left to do */

#endif
