/* The commands that act on single messages, discard dead letters, and pause a consumer group. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H
#define SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H

#include "nodes/doors/service_api.h"

extern const struct command_table cmd_queue_control_rows;
extern const struct route_table http_queue_control_routes;

/* Handles QUEUE.REDRIVE topic GROUP group ID id [id ...]. The caller has checked the arguments up to ID. */
void queue_redrive_by_id(struct call *c, slice_t group);

#endif
