/* Makes Redis' commands fail in the ways that Redis' drivers expect. Errors are translated as they leave for the
 * client, so replicas and the rest of the node never see a difference. */
#ifndef SYN_NODES_DOORS_CONNECTIONS_STRICT_REDIS_H
#define SYN_NODES_DOORS_CONNECTIONS_STRICT_REDIS_H

#include "nodes/doors/door.h"

/* Records in the call's reply slot what the functions below need. Call it before the command is checked. */
void strict_redis_note_command(const struct call *c);

/* Returns the error that the client gets instead of `error`: either `error` itself, or the content of `out`. */
slice_t strict_redis_error(const struct door_slot *s, slice_t error, struct buf *out);

/* Returns the reply that carries that error: either `error` itself, or the content of `out`. */
slice_t strict_redis_reply(const struct door_slot *s, slice_t error, struct buf *out);

#endif
