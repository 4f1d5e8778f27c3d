/* The workload that judges a cluster only by its replies (docs/internals/simulator.md, "Replies"). */
#ifndef SYN_SIM_REPLIES_REPLIES_H
#define SYN_SIM_REPLIES_REPLIES_H

#include "sim_internal.h"

/* Returns true if the run has this workload. */
static inline bool replies_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_REPLIES;
}

/* Returns true if the options name a staged scenario, which causes its own faults and runs only on request. */
bool replies_are_staged(const struct sim_options *o);

/* Returns true if the options name the scenario `greedy`, which runs only on request. */
bool replies_are_greedy(const struct sim_options *o);

/* Sets the options that a staged scenario needs. Returns why it cannot run with the others, or NULL. */
const char *replies_complete_options(struct sim_options *o);

/* Removes the faults and the operator from every second seed. Call it after the faults have been drawn. */
void replies_shape(struct sim *s);

/* Restores the limits at which the server would refuse commands that the models expect to succeed, and sets the
 * REQUEST_TIMEOUT of a staged scenario. */
void replies_bounds(struct sim *s);

/* Runs phase one as a series of episodes. The last of them may outlast the heal. */
void replies_run(struct sim *s);

#endif
