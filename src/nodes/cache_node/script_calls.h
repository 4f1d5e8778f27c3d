/* What scripts may do beside keys (script_calls.c). */
#ifndef SYN_NODES_CACHE_NODE_SCRIPT_CALLS_H
#define SYN_NODES_CACHE_NODE_SCRIPT_CALLS_H

#include "utils/buf.h"

struct script_host_call;

/* arg: the struct node_group whose entry is applied. False: no service knows it. */
bool cache_call_other(void *arg, const struct script_host_call *c, struct buf *reply);
const char *cache_callable_name(uint32_t i); /* NULL: there are not so many */

#endif
