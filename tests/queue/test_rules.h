/* By which rules the state machines of a test work (nodes/base_node/membership/cluster_version.h): the newest, or those
 * that SYN_RULES names. */
#ifndef TESTS_QUEUE_TEST_RULES_H
#define TESTS_QUEUE_TEST_RULES_H

#include "nodes/base_node/membership/cluster_version.h"

#include <stdlib.h>

static inline uint32_t test_rules(void)
{
    const char *said = getenv("SYN_RULES");
    return said != NULL ? (uint32_t)atoi(said) : CLUSTER_VERSION_NEWEST;
}

#endif
