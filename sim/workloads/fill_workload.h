/* The part of the cache workload that fills missing keys with CACHE.LEASE and SET ... FILL, and its checks. */
#ifndef SYN_SIM_WORKLOADS_FILL_WORKLOAD_H
#define SYN_SIM_WORKLOADS_FILL_WORKLOAD_H

#include "sim_internal.h"

/* May send one OP_FILL on the client's open connection. The client does not wait for the reply. */
void fill_next(struct sim *s, struct sim_client *c);

/* Appends the command of an OP_FILL. */
void fill_write(const struct sim_op *o, struct buf *out);

/* Records the reply to an OP_FILL, and fails the seed if a fill was wrongly accepted or refused. */
void fill_on_reply(struct sim *s, struct sim_op *o, slice_t reply);

#endif
