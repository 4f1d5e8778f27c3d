/* Probes are clients that stay at the healthy nodes and time the replies, in the simulator's true time
 * (docs/internals/simulator.md, "One unwell node"). They follow the workload's clients in sim.clients, and use keys,
 * locks and topics of their own. */
#ifndef SYN_SIM_UNWELL_PROBES_H
#define SYN_SIM_UNWELL_PROBES_H

#include "sim_internal.h"

/* Starts the probes. The unwell node must have been chosen. */
void probes_start(struct sim *s);
/* Fails the run if a probe has waited too long, or has been served too rarely. */
void probes_check(struct sim *s);
/* Returns true if a probe waits for a deadline that must not pass before `at_us`. */
bool probes_wait_until(const struct sim *s, uint64_t at_us);
/* Disconnects the probes. It may be called repeatedly. */
void probes_stop(struct sim *s);
/* Frees the probes, if they were started. */
void probes_free(struct sim *s);

/* Sends the next request of a client whose state is CLIENT_PROBES. */
void probe_step(struct sim *s, struct sim_client *c);
/* Handles the bytes that such a client receives. */
void probe_input(struct sim *s, struct sim_client *c, slice_t bytes);

#endif
