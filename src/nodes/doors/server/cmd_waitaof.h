/* WAITAOF, which waits until earlier writes are on the disks of this node and of a number of others. */
#ifndef SYN_NODES_DOORS_SERVER_CMD_WAITAOF_H
#define SYN_NODES_DOORS_SERVER_CMD_WAITAOF_H

#include "nodes/doors/door.h"

extern const struct command_table cmd_waitaof_rows;

/* Returns true, with an error in the call, if it is a WAITAOF that this cluster cannot run. The error begins like that
 * of an unknown command, because Redisson probes for WAITAOF and fails to take any lock after another error. */
bool waitaof_is_refused(struct call *c);

/* Continues the calls whose pause has ended. */
void waitaof_timers(struct node *n);

#endif
