/* CLUSTER.SWITCH, and what the clients of a sealed cluster see. The seal itself is enforced by the groups' leaders
 * (base_node/recovery/switch.h). */
#ifndef SYN_NODES_DOORS_SERVER_CMD_SWITCH_H
#define SYN_NODES_DOORS_SERVER_CMD_SWITCH_H

#include "nodes/doors/door.h"

extern const struct command_table cmd_switch_rows;

/* Returns true, with an error in the call, if a sealed cluster does not begin this command. */
bool seal_refuses_command(struct call *c);

/* Ends the commands that are blocked. Once the switch is committed, it also disconnects the subscribers, which would
 * otherwise never look for the new cluster. */
void seal_end_waits(struct node *n);

#endif
