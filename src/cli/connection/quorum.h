/* Sends a command to all nodes of a PBFT cluster at once, for --verify. At most f of 3f+1 nodes are Byzantine, so a
 * reply that f+1 nodes give comes from at least one honest node.
 *
 * f is derived from the number of addresses that the user lists. It is never obtained from a node, because a Byzantine
 * node could report 0. */
#ifndef SYN_CLI_CONNECTION_QUORUM_H
#define SYN_CLI_CONNECTION_QUORUM_H

#include "cli/cli_ask.h"

/* The smallest PBFT cluster that tolerates a lying node. */
enum { QUORUM_NODES_MIN = 4 };

/* The connections to all nodes, each with a thread of its own. */
struct quorum;

/* Starts one thread for each address of `client`, with the same login. Returns an exit code; on CLI_OK the caller must
 * call quorum_close, otherwise the reason is on c->err. One thread at a time may use the quorum. */
int quorum_open(struct cli *c, const struct resp_client *client, struct quorum **out);

/* Stops the threads and frees `q`, which may be NULL. */
void quorum_close(struct quorum *q);

/* Returns f+1, the number of nodes that must agree. */
uint32_t quorum_needed(const struct quorum *q);

/* Sends the command to every node without waiting. Replies to an earlier command are discarded. */
void quorum_broadcast(struct quorum *q, const struct words *w, uint64_t deadline_ms);

/* Waits for the next reply, which is borrowed until the next quorum_broadcast. A node that is listed under two names
 * counts once. Returns false when every node has replied or failed, or the deadline has passed. */
bool quorum_next(struct quorum *q, slice_t *reply);

/* Returns true and sets *reply if f+1 of the replies that quorum_next returned match. Errors are compared by their
 * first word, and other replies byte for byte. */
bool quorum_matched(struct quorum *q, slice_t *reply);

/* Broadcasts the command and waits until f+1 replies match. Returns false if no f+1 of the first 2f+1 replies match.
 * Honest nodes then disagree, for example because a value is being written, and the caller may retry. */
bool quorum_agree(struct quorum *q, const struct words *w, uint64_t deadline_ms, slice_t *reply);

/* Returns true if the latest calls to f+1 nodes ended in a TLS refusal, which retrying does not cure. */
bool quorum_is_refused(struct quorum *q);

/* Prints to c->err that f+1 nodes did not agree, and why nodes did not reply. Returns CLI_NO_QUORUM. */
int quorum_failed(struct cli *c, struct quorum *q);

#endif
