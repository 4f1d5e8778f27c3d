/* Lets connections share one copy of a long message, instead of each holding its own until its client has read it.
 *
 * A connection has a chain of buffers from the moment it is given shared bytes until the driver has all its output.
 * Meanwhile its other output passes through the chain too, and the driver gets one piece at a time. Its bytes are part
 * of conn.unsent_bytes, so other code can treat them as if the driver had them.
 *
 * Shared bytes count towards CLIENT_MEMORY once, at the first of the connections that still need them. */
#ifndef SYN_NODES_DOORS_CONNECTIONS_OUTPUT_CHAIN_H
#define SYN_NODES_DOORS_CONNECTIONS_OUTPUT_CHAIN_H

#include "nodes/doors/conn.h"

/* Bytes that one or more chains refer to. The last of those chains frees them. */
struct shared_output;

/* Returns true if a message of this size should be shared, because it is long and client memory is getting scarce. */
bool output_should_be_shared(const struct node *n, size_t bytes);

/* Appends c->out to the chain, followed by `bytes`. If *shared is NULL, it is set to a copy of `bytes`. The caller may
 * pass that copy with the same bytes again, until the output is flushed or a connection is freed. */
void output_chain_share(struct node *n, struct conn *c, slice_t bytes, struct shared_output **shared);

/* Appends c->out to the chain. If the driver has sent the previous piece, it then moves the next one to c->out. The
 * connection must have a chain, which is freed once it is empty. */
void output_chain_advance(struct node *n, struct conn *c);

/* Returns the part of c->unsent_bytes that the driver does not have yet. */
uint64_t output_chain_bytes(const struct conn *c);

/* Records that the driver has sent all that it had, and schedules the next piece. The connection must have a chain. */
void output_chain_drained(struct node *n, struct conn *c);

/* Discards the connection's chain, if it has one. */
void output_chain_free(struct node *n, struct conn *c);

#endif
