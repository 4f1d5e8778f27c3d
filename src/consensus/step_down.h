/* A transfer of leadership that needs no answer from the successor. */
#ifndef SYN_CONSENSUS_STEP_DOWN_H
#define SYN_CONSENSUS_STEP_DOWN_H

#include <stdint.h>

/* With this target for consensus_transfer, a Raft leader steps down at once and lets the others campaign first. The
 * call fails while the group is quiescent, because the followers would not miss the heartbeats. */
#define CONSENSUS_STEP_DOWN UINT32_MAX

#endif
