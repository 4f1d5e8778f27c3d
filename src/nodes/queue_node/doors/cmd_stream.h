/* What the handlers of XREAD and XREADGROUP share. */
#ifndef SYN_NODES_DOORS_CMD_STREAM_H
#define SYN_NODES_DOORS_CMD_STREAM_H

#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/reply_rows.h"

/* XREAD and XREADGROUP read so many streams at a time, which bounds the size of the replies that are in flight. */
enum { STREAMS_IN_FLIGHT = 64 };

/* cmd_stream_read.c */
/* Returns the size at which XREAD and XREADGROUP leave further entries for the next call. It is lower while CLIENT_MEMORY is short. */
uint32_t stream_read_budget(const struct node *n);
/* Returns the memory that the command's requests for its streams take. */
uint64_t stream_read_memory(const struct read_options *o);

/* cmd_stream_route.c: passes XREAD, or XREADGROUP if `grouped` is true, to the engine, or makes it wait for its turn in
 * the pipeline. Returns false if neither was done, and the handler must continue. */
bool stream_read_route(struct call *c, bool grouped);

/* xread.c: completes an XREAD whose arguments are valid. `cursors` is the result with which the engine has handed it
 * back, or is empty if the engine has yet to execute it. */
void xread_begin(struct call *c, const struct read_options *o, slice_t cursors);

/* Begins an XREADGROUP of several streams. Its arguments must be valid, except for the names of streams and groups. */
void multi_read_begin(struct call *c, const struct read_options *o);
uint32_t multi_read_share(const struct call *c); /* the part of stream_read_budget for this stream */
bool multi_read_is_late(const struct call *c); /* it is of one of several, which were answered without it: nothing may be taken any more */

#endif
