/* Adds gateways to a run (docs/internals/simulator.md, "Gateways"). They take the last slots of sim.nodes, and do not
 * count in sim.n_nodes, so that the checkers of replicas never see them. */
#ifndef SYN_SIM_SCENARIOS_GATEWAYS_SCENARIO_H
#define SYN_SIM_SCENARIOS_GATEWAYS_SCENARIO_H

#include "sim_internal.h"

/* Returns the number of servers and gateways together. */
static inline uint32_t sim_processes(const struct sim *s)
{
    return s->n_nodes + s->n_gateways;
}

/* Returns the index in sim.nodes of a process, whose number is below sim_processes(). */
static inline uint32_t sim_process(const struct sim *s, uint64_t number)
{
    return (uint32_t)(number < s->n_nodes ? number : SIM_NODES_MAX - 1 - (number - s->n_nodes));
}

/* Returns the index of a random server or gateway. */
static inline uint32_t sim_random_process(const struct sim *s, struct prng *g)
{
    return sim_process(s, prng_below(g, sim_processes(s)));
}

/* Chooses the number of gateways, and rules out write-back. */
void gateways_shape(struct sim *s);

/* Sets the options that a server or gateway needs in a run with gateways. */
void gateways_options(const struct sim *s, struct node_options *o);

/* Creates the gateways, and schedules their starts. */
void gateways_start(struct sim *s);

/* Creates the node of a gateway, which serves if its previous node has discovered the cluster. */
void sim_gateway_boot(struct sim *s, struct sim_node *n);

/* Checks an effect of a gateway before it is carried out, and keeps what a discovery has learned. */
void sim_gateway_on_effect(struct sim *s, struct sim_node *n, const struct effect *e);

/* Frees the node of a gateway that has died, and schedules its next start. */
void sim_gateway_died(struct sim *s, struct sim_node *n);

/* Returns true if a server or gateway accepts clients. */
bool sim_node_listens(const struct sim_node *n);

/* Ends the faults of the gateways. In some seeds one stays dead, so that the servers must clean up after it. */
void gateways_heal(struct sim *s);

/* Restarts, with the current member list, each gateway that cannot discover the cluster because every node in its list
 * is permanently lost. docs/gateway.md requires this of the operator. */
void gateways_update_lists(struct sim *s);

/* Returns true if every gateway is ready, and the servers have forgotten all others. Otherwise it explains why not. */
bool gateways_settled(const struct sim *s, char *why, size_t size);

#endif
