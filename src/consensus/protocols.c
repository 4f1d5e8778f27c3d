/* Lists the consensus protocols that are built into this binary (see protocol.h). */
#include "consensus/protocol.h"

const struct protocol *const PROTOCOLS[] = {&RAFT, &PBFT, NULL};
