/* The list of protocols of synaxis-liar: its PBFT is the simulator's lying replica (sim/byzantine_node.c).
 * src/consensus/protocols.c stays out of that program. */
#include "consensus/protocol.h"

#include <time.h>

const struct protocol *sim_byzantine_protocol(uint64_t seed);

static struct protocol liar = {.name = "pbft"};
const struct protocol *const PROTOCOLS[] = {&RAFT, &liar, NULL};

__attribute__((constructor)) static void learn_to_lie(void)
{
    liar = *sim_byzantine_protocol((uint64_t)time(NULL));
}
