/* With --old-data, the nodes start on disks that older code wrote, and must raise them to the floor version
 * (docs/internals/simulator.md, "Older data"). Without that option, these functions do nothing. */
#ifndef SYN_SIM_SCENARIOS_OLD_DATA_SCENARIO_H
#define SYN_SIM_SCENARIOS_OLD_DATA_SCENARIO_H

#include "sim_internal.h"

/* Reads the seed's image, and takes the cluster's shape and the time from it. Exits if it cannot be read. */
void old_data_shape(struct sim *s);
/* Gives the nodes their disks and settings, and the checkers the recorded history. Schedules the nodes' starts. */
void old_data_start(struct sim *s);
/* Frees the image. */
void old_data_close(struct sim *s);

/* Notes that `n` has received a frame from the node with this index. */
void old_data_on_frame(struct sim *s, const struct sim_node *n, uint32_t sender);
/* Checks a step whose effects have not been carried out yet. If the node has just reached the floor, it may crash
 * during these effects or the next ones, or be cut off. */
void old_data_on_step(struct sim *s, struct sim_node *n);
/* Checks an entry that `n` is the first to apply. `leader_us` is 0 unless its leader was elected in this run. */
void old_data_check_entry(struct sim *s, const struct sim_node *n, uint32_t group, uint64_t index, uint64_t leader_us);
/* Checks that the node with this index was allowed to execute a client's command. */
void old_data_check_served(struct sim *s, uint32_t node);

/* Runs the simulation until `until_us`, and meanwhile reads random ones of the acknowledged writes. */
void old_data_run(struct sim *s, uint64_t until_us);
/* Checks that all groups are at the floor version and have all acknowledged writes. Call it after phase two. */
void old_data_check_end(struct sim *s);

#endif
