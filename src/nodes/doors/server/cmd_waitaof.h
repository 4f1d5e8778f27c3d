/* WAITAOF, which waits until earlier writes are on the disks of this node and of a number of others. */
#ifndef SYN_NODES_DOORS_SERVER_CMD_WAITAOF_H
#define SYN_NODES_DOORS_SERVER_CMD_WAITAOF_H

#include "nodes/doors/door.h"

extern const struct command_table cmd_waitaof_rows;

struct waitaof_arguments {
    int64_t local, replicas, timeout_ms;
};

/* Parses the three arguments after argv[0]. Returns NULL, or the text of an ERR error. Scripts use this too, so the
 * texts are part of a cluster version. */
const char *waitaof_parse(const slice_t *argv, struct waitaof_arguments *out);

/* Returns true, with an error in the call, if it is a WAITAOF that this cluster cannot run. The error begins like that
 * of an unknown command, because Redisson probes for WAITAOF and fails to take any lock after another error. */
bool waitaof_is_refused(struct call *c);

/* Continues the calls whose pause has ended. */
void waitaof_timers(struct node *n);

#endif
