/* A minimal protocol that implements consensus.h, to show that nodes depend only on that interface. The first member of
 * a group decides every entry, and the others trust it. */
#ifndef TESTS_CONSENSUS_TOY_H
#define TESTS_CONSENSUS_TOY_H

#include "consensus/protocol.h"

/* The toy protocol's table of functions. */
extern const struct protocol TOY;

/* Returns a variant of TOY whose nodes do not trust each other's replies. No node replies to another node's clients,
 * and no node grants leases on cached keys. */
struct protocol toy_wary(void);

#endif
