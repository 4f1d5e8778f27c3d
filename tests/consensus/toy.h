/* The smallest protocol that fits behind consensus.h: the first member decides, the others believe it. */
#ifndef TESTS_CONSENSUS_TOY_H
#define TESTS_CONSENSUS_TOY_H

#include "consensus/protocol.h"

extern const struct protocol TOY;
/* The same among nodes that do not believe each other: none answers another one's clients, and there is no home for
 * cache lines. */
struct protocol toy_wary(void);

#endif
