/* The protocol list of the test program synaxis-liar, which replaces src/consensus/protocols.c. Its "pbft" is the
 * simulator's Byzantine replica (sim/faults/byzantine_node.c). */
#include "consensus/protocol.h"

#include <time.h>

const struct protocol *sim_byzantine_protocol(uint64_t seed);

static struct protocol liar = {.name = "pbft"};
const struct protocol *const PROTOCOLS[] = {&RAFT, &liar, NULL};

__attribute__((constructor)) static void learn_to_lie(void)
{
    liar = *sim_byzantine_protocol((uint64_t)time(NULL));
}
