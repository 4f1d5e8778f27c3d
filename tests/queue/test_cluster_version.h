/* Selects the cluster version at which the queue tests run their state machines. */
#ifndef SYN_TESTS_QUEUE_TEST_CLUSTER_VERSION_H
#define SYN_TESTS_QUEUE_TEST_CLUSTER_VERSION_H

#include "nodes/base_node/membership/cluster_version.h"

#include <stdlib.h>

/* Returns the cluster version in the environment variable SYN_CLUSTER_VERSION, or the newest version if it is not set.
 */
static inline uint32_t test_cluster_version(void)
{
    const char *value = getenv("SYN_CLUSTER_VERSION");
    return value != NULL ? (uint32_t)atoi(value) : CLUSTER_VERSION_NEWEST;
}

#endif
