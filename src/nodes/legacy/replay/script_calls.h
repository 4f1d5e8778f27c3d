/* Lets scripts call the commands of services other than the cache, such as locks and queues. */
#ifndef SYN_NODES_LEGACY_REPLAY_SCRIPT_CALLS_H
#define SYN_NODES_LEGACY_REPLAY_SCRIPT_CALLS_H

#include "utils/buf.h"

struct script_host_call;

/* Runs a script's command in the service that implements it, and appends its reply or error. `arg` is the struct
 * node_group that is applying the script's entry. Returns false if no service has the command. */
bool cache_call_other(void *arg, const struct script_host_call *c, struct buf *reply);

#endif
