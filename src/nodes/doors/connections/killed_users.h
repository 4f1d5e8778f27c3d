/* Extends a member's CLIENT KILL USER to the gateways (docs/internals/gateway.md, "Killed users"). service_calls.h
 * declares the functions that send and receive the kills. */
#ifndef SYN_NODES_DOORS_CONNECTIONS_KILLED_USERS_H
#define SYN_NODES_DOORS_CONNECTIONS_KILLED_USERS_H

#include "nodes/access/accounts.h"

/* Makes all gateways close a user's subscribers, or its other connections, that are at least `age_ms` old now. The age
 * must not exceed INT64_MAX. */
void killed_users_add(struct node *n, struct access_account *user, bool subscribers, uint64_t age_ms);

/* On a gateway, closes the connections of disabled users after a member has restarted, and so forgotten its kills. */
void killed_users_cron(struct node *n);

#endif
