/* Forges the requests and replies of the command engine, as a Byzantine node could. Every decision is read from
 * `choices`, which are random bytes in test_forged_batches.c and the fuzzer's input in fuzz/engine_batches.c. Most of
 * the output is nearly valid, because random bytes would be refused by the first check. */
#ifndef SYN_TESTS_NODES_FORGED_BATCHES_H
#define SYN_TESTS_NODES_FORGED_BATCHES_H

#include "one_node.h"

#include "nodes/state_machine/dedup.h"

/* Appends a batch, beginning with its service ID. Its flags, declared keys, steps and arguments may all be wrong. */
void forge_batch(struct reader *choices, struct request_id req, struct buf *out);

/* Has group 0 of the node execute a batch as a read. Aborts if that changes the group's state. */
void run_as_query(struct node *n, slice_t batch);

/* Plays the peer of a node that was started with two members. Sends a pipeline on a new connection, and forges the
 * replies to the node's batches. Aborts if the client receives anything but whole RESP values. Returns the number of
 * forged replies. */
uint32_t forged_leader_serve(struct one_node *o, conn_id_t conn, struct reader *choices);

#endif
