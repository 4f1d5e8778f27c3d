/* Checks the leases that leaders lend to gateways (docs/internals/gateway-copies.md). */
#ifndef SYN_SIM_CHECKS_CHECK_LENT_LEASES_H
#define SYN_SIM_CHECKS_CHECK_LENT_LEASES_H

#include "sim_internal.h"

/* Checks all leases after an event of this server or gateway. It does nothing in a run without copies at gateways. */
void lent_leases_check_step(struct sim *s, struct sim_node *n);

#endif
