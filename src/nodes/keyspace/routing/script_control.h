/* The commands with which administrators deny scripts and set the ceiling (docs/internals/scripts.md, "Rules"). */
#ifndef SYN_NODES_KEYSPACE_ROUTING_SCRIPT_CONTROL_H
#define SYN_NODES_KEYSPACE_ROUTING_SCRIPT_CONTROL_H

#include "nodes/doors/command.h"

/* Handles SCRIPT DENY, ALLOW and DENIED. The number of arguments must have been checked. */
void script_control_handle(struct call *c);

/* At the leader of group 0, sends the rules to the groups that have not confirmed them. Call it regularly. */
void script_control_repair(struct node *n);

#endif
