/* The commands that act on single messages, manage dead letters, and pause a consumer group. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H
#define SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H

#include "nodes/doors/service_api.h"

extern const struct command_table cmd_queue_control_rows;
extern const struct route_table http_queue_control_routes;

#endif
