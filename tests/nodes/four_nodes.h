/* Four nodes on PBFT in virtual time, with real signatures, links that lose nothing, and disks that are durable at
 * once. For tests that say what a client does at which node; faults of the network and of disks are the simulator's. */
#ifndef SYN_TESTS_NODES_FOUR_NODES_H
#define SYN_TESTS_NODES_FOUR_NODES_H

#include "communication/messages.h"
#include "nodes/node.h"

enum { FOUR = 4 };

struct four;
struct four *four_start(void);                                /* and waits until they take requests */
struct four *four_start_bounded(const struct bounds *b);      /* which outlive them */
struct four *four_start_raft(void);                           /* the same nodes on Raft */
void four_set_clock(struct four *f, int n, int64_t ahead_ms); /* sets the error of its wall clock */
void four_stop(struct four *f);
/* Starts the nodes like four_start_raft, after `configure` has adjusted the options of each node n. */
struct four *four_start_raft_with(void (*configure)(int n, struct node_options *options));
/* Calls `observer` for every effect of every node n, in order, before the effect is carried out. NULL stops the calls.
 */
void four_observe(struct four *f, void (*observer)(void *arg, int n, const struct effect *effect), void *arg);
void four_run(struct four *f, uint64_t ms);
/* An inline command on connection conn (0 to 3) of node n (0 to 3). */
void four_send(struct four *f, int n, int conn, const char *command);
const char *four_take(struct four *f, int n,
                      int conn); /* what was answered since, as text; valid until the next call */
const char *four_ask(struct four *f, int n, int conn,
                     const char *command);        /* both, and at most 3 seconds between them */
void four_close(struct four *f, int n, int conn); /* its client hangs up, for good */
void four_cut(struct four *f, int n, bool off);   /* it reaches no other node, or does again */
void four_kill(struct four *f, int n);
void four_restart(struct four *f, int n); /* after four_kill: from its disk */
/* A node lies: has this operation ordered, service byte and all, as if it were its own. */
void four_forge(struct four *f, int n, slice_t payload);
/* ... or says this to another. */
void four_say(struct four *f, int from, int to, const struct peer_msg *m);
struct node *four_node(struct four *f, int n); /* NULL: it is dead */

#endif
