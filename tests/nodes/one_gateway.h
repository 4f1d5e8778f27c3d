/* A gateway in front of a single member, both in virtual time. The test moves the frames between them. */
#ifndef SYN_TESTS_NODES_ONE_GATEWAY_H
#define SYN_TESTS_NODES_ONE_GATEWAY_H

#include "one_node.h"

/* Starts a gateway for a running member that has a gateway secret, and opens their link. It overwrites one_options.
 * The caller frees `description` after it has stopped the gateway. */
void one_gateway_start(struct one_node *gateway, struct one_node *member, struct buf *description);

#endif
