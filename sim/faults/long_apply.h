/* The fault long_apply: applying some entries takes seconds (docs/internals/long-commands.md). */
#ifndef SYN_SIM_FAULTS_LONG_APPLY_H
#define SYN_SIM_FAULTS_LONG_APPLY_H

#include "nodes/node.h"

struct sim;
struct sim_node;

enum { LONG_ENTRIES_MAX = 16 };

struct long_entry {
    uint32_t group;
    uint64_t index, us;
    bool is_local; /* Only the first replica takes long, as it would for a read outside the log. */
};

/* The state of the fault in a run. */
struct long_applies {
    struct long_entry entries[LONG_ENTRIES_MAX];
    uint32_t count;
    uint64_t next_us;   /* The first new entry after this time is long. */
    uint64_t paused_us; /* When a node was last busy. */
    bool follows_pause; /* The latest long entry began during a pause, or just after one. */
    uint64_t elections; /* The number of elections before the first long entry. */
    bool is_only_fault;
};

/* The state of the fault in a node. */
struct long_step {
    bool running;
    uint64_t left_us, done_us;
    struct effects effects; /* They are carried out when the step ends. */
};

/* Decides whether the run has the fault. Call it after faults_draw. */
void long_apply_shape(struct sim *s);

/* Called when a node has applied an entry. It may make the current step long. */
void long_apply_entry(struct sim_node *n, uint32_t group, uint64_t index);

/* Returns true, and takes the node's effects, if the step that has just returned is still running in virtual time. */
bool long_apply_holds(struct sim *s, struct sim_node *n);

/* Handles SIM_BUSY. Returns true if the step has ended, and its effects are back in n->fx. */
bool long_apply_tick(struct sim *s, struct sim_node *n);

/* Forgets the node's long step, when it dies or has replayed its log. */
void long_apply_reset(struct sim_node *n);

/* Checks, before the heal, that long applies alone have caused no election and no UNCERTAIN. */
void long_apply_check(struct sim *s);

#endif
