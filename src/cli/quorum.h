/* Asks all nodes of a PBFT cluster at once, for --verify. Of 3f+1 nodes at most f lie, so an answer that f+1 nodes
 * give comes from at least one honest node.
 *
 * f follows from the number of addresses that the user lists. It is never taken from a node, which could say 0. */
#ifndef SYN_CLI_QUORUM_H
#define SYN_CLI_QUORUM_H

#include "cli/cli_ask.h"

struct quorum;

/* Starts one thread for each address of `client`, with the same login. Returns an exit code; on CLI_OK the caller must
 * call quorum_close, otherwise the reason is on c->err. One thread at a time may use the quorum. */
int quorum_open(struct cli *c, const struct resp_client *client, struct quorum **out);

/* Ends the threads and frees `q`, which may be NULL. */
void quorum_close(struct quorum *q);

/* Returns f+1. */
uint32_t quorum_needed(const struct quorum *q);

/* Sends the command to every node and returns at once. Answers to an earlier command are discarded. */
void quorum_broadcast(struct quorum *q, const struct words *w, uint64_t deadline_ms);

/* Waits for the next answer, which is borrowed until the next quorum_broadcast. A node that is listed under two names
 * counts once. Returns false when every node has answered or failed, or the deadline has passed. */
bool quorum_next(struct quorum *q, slice_t *reply);

/* Returns true if f+1 of the answers that quorum_next returned match: byte for byte, or errors by their first word. */
bool quorum_matched(struct quorum *q, slice_t *reply);

/* Asks, and waits until f+1 answers match. Returns false if they do not among the first 2f+1: honest nodes then
 * disagree, as while a value is being written, and the caller may ask again. */
bool quorum_agree(struct quorum *q, const struct words *w, uint64_t deadline_ms, slice_t *reply);

/* Says on c->err that f+1 nodes did not agree, and returns the exit code for that. */
int quorum_failed(struct cli *c, const struct quorum *q);

#endif
