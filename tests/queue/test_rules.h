/* Selects the cluster version at which the queue tests run their state machines. */
#ifndef TESTS_QUEUE_TEST_RULES_H
#define TESTS_QUEUE_TEST_RULES_H

#include "nodes/base_node/membership/cluster_version.h"

#include <stdlib.h>

/* Returns the cluster version in the environment variable SYN_RULES, or the newest version if it is not set. */
static inline uint32_t test_cluster_version(void)
{
    const char *value = getenv("SYN_RULES");
    return value != NULL ? (uint32_t)atoi(value) : CLUSTER_VERSION_NEWEST;
}

#endif
