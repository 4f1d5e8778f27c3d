/* What the fuzz targets that run a whole node have in common. */
#ifndef SYN_TESTS_FUZZ_FUZZ_NODE_H
#define SYN_TESTS_FUZZ_FUZZ_NODE_H

#include "one_node.h"

/* Bits of the first input byte, which chooses the kind of node. Without them it runs Raft at the newest version. */
enum { NODE_IS_BFT = 1, NODE_AT_FLOOR = 2 };

/* Starts node 1 of a cluster with one group and little memory for keys. The caller stops it with one_stop. */
void fuzz_node_start(struct one_node *o, uint32_t members, uint8_t kind);

/* Returns a node that has not handled any event, as after a start with this cluster metadata and a snapshot that has
 * yet to be loaded. The caller frees it with node_free before the next call. */
struct node *fuzz_node_recover(slice_t cluster_meta);

/* Loads a snapshot of group 0 into a node from fuzz_node_recover, in small pieces. Returns false if it is refused. */
bool fuzz_node_load(struct node *n, slice_t snapshot);

/* Checks the node's invariants. Under Raft, also checks that a snapshot of its group restores to the same state. */
void fuzz_node_check(struct one_node *o);

/* Aborts unless `output` is a sequence of whole RESP values. */
void fuzz_check_resp(slice_t output);

#endif
