/* The commands about connections that scripts may call from cluster version 9 on: SELECT, WAIT and WAITAOF, and from
 * version 10 on PUBSUB. Replicas know nothing about connections, so these commands have rows of their own. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SCRIPT_STAND_INS_H
#define SYN_NODES_REPLICATED_ENGINE_SCRIPT_STAND_INS_H

#include "nodes/replicated/engine/execution.h"

/* Works like execution_find_command(), but also finds those rows. */
const struct command *script_find_command(const struct execution *x, slice_t name);

struct waitaof_arguments {
    int64_t local, replicas, timeout_ms;
};

/* Parses the arguments of WAITAOF. Returns NULL, or the text of an ERR error. The handler uses this too. */
const char *waitaof_parse(const slice_t *argv, struct waitaof_arguments *out);

#endif
