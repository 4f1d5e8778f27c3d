/* The faults of --recovery, which strike while a node starts, or sends or receives a snapshot. Faults at random times
 * rarely fall into these moments (docs/internals/simulator.md, "Faults"). Without the option, no function has an
 * effect. */
#ifndef SYN_SIM_FAULTS_RECOVERY_FAULTS_H
#define SYN_SIM_FAULTS_RECOVERY_FAULTS_H

#include "sim_internal.h"

#include "storage/store_job.h"

/* Turns on the ordinary faults that make replicas restart and fall behind. It must precede faults_draw(). */
void recovery_shape(struct sim *s);

/* May damage the directory of a node that is about to open it, or make the opening fail. */
void recovery_before_open(struct sim *s, struct sim_node *n);

/* May garble one of the reads with which a node restores its state from the opened directory. */
void recovery_before_restore(struct sim *s, struct sim_node *n);

/* May make a disk job fail, or interrupt the transfer to which it belongs. */
void recovery_before_job(struct sim *s, struct sim_node *n, const struct store_job *job);

/* Cancels the fault of a job that has ended without meeting it. */
void recovery_after_job(const struct sim *s, struct sim_node *n);

#endif
