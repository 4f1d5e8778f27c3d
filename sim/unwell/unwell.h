/* A run in which one node stays unwell, while the others must serve their clients and keep their deadlines
 * (docs/internals/simulator.md, "One unwell node"). The functions whose names begin with unwell_ do nothing in other
 * runs. */
#ifndef SYN_SIM_UNWELL_UNWELL_H
#define SYN_SIM_UNWELL_UNWELL_H

#include "sim_internal.h"

enum { UNWELL_TICK_US = 5000 };

/* An entry that contains this text stands for a script that keeps every replica busy. */
#define UNWELL_LOAD_KEY "unwell-load"

struct unwell {
    enum sim_unwell kind;
    uint32_t variant;      /* The form that the fault takes. Each kind numbers its own. */
    bool leads;            /* The node is the leader of group 0 when it is chosen. */
    struct sim_node *node; /* NULL until it has been chosen. */
    char description[128]; /* The node and its fault, for failure messages. */
    struct prng prng;
    uint64_t onset_us;                /* When the fault begins. */
    uint64_t end_us;                  /* When the probes stop. */
    uint64_t next_us;                 /* When the fault acts next. */
    uint32_t round;                   /* How often it has acted. */
    uint64_t strength;                /* From 0 to 100. It places the fault's intensity within its range. */
    uint64_t load_us;                 /* How long an entry with UNWELL_LOAD_KEY takes, or 0 if the run has none. */
    uint32_t loss_ppm[SIM_NODES_MAX]; /* On the link to each peer, in both directions. */
    uint64_t measured_us, working_us; /* When the node last measured its loop, and how long that has worked since. */
    int64_t saved_ms;                 /* How far the liar's timestamps are behind its clock. */
    bool spends_time;                 /* The liar is releasing the time that it has saved. */
    struct sim_storage *former_disk;
    struct probes *probes;
};

/* Chooses the fault and a cluster that can tolerate it. Call it before the other faults are drawn. */
void unwell_open(struct sim *s);
/* Gives the run a fast network, fast disks and the default leases. Call it before the nodes are made. */
void unwell_shape(struct sim *s);
/* Adjusts the options of a node that has just been made. */
void unwell_options(struct sim *s, struct sim_node *n);
/* Advances the fault and checks the probes. Call it every UNWELL_TICK_US, until it returns false to end phase one. */
bool unwell_advance(struct sim *s);
/* Returns how much later a frame between two nodes arrives because TCP has to retransmit it. */
uint64_t unwell_retransmission_us(struct sim *s, uint32_t from, uint32_t to);
/* Returns how far a PBFT primary with a false clock may move a deadline (docs/pbft.md, "What a lying node can do"),
 * or 0 if the unwell node has no such clock. */
uint64_t unwell_slack_us(const struct sim *s);
/* Called when a node has applied an entry. It may make the current step long. */
void unwell_on_applied(struct sim_node *n, uint32_t group, slice_t payload);
/* Frees the state of the mode. */
void unwell_close(struct sim *s);

/* Returns the protocol for the node that will lie. It is honest until the first call of liar_act. */
const struct protocol *liar_protocol(uint64_t seed);
/* Tells the lies of the run's variant, and returns the time until it must be called again. */
uint64_t liar_act(struct sim *s, struct unwell *u);

#endif
