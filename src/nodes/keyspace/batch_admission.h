/* The engine's hooks for a leader that is asked to propose a batch. struct service (service.h) has their contracts. */
#ifndef SYN_NODES_KEYSPACE_BATCH_ADMISSION_H
#define SYN_NODES_KEYSPACE_BATCH_ADMISSION_H

#include "nodes/service.h"

enum space_need batch_admission_space_needed(slice_t payload);
bool batch_admission_intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                                     enum forward_status *st);
void batch_admission_write_proposed(struct node *n, struct node_group *g, const struct leader_request *a);

#endif
