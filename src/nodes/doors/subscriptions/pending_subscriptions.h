/* Counts a subscription from the moment at which its command has been read, although that command may still wait for
 * the feed, for the access rules or for earlier replies. Lock libraries subscribe and then count the subscribers on
 * another connection, without waiting for the confirmation. */
#ifndef SYN_NODES_DOORS_SUBSCRIPTIONS_PENDING_SUBSCRIPTIONS_H
#define SYN_NODES_DOORS_SUBSCRIPTIONS_PENDING_SUBSCRIPTIONS_H

#include "nodes/doors/subscriptions/subscriptions.h"

/* Called for a command that has to wait. If it subscribes, its names become pending subscriptions, and so do those of
 * the subscribing commands at the start of `following`, the connection's remaining input. */
void pending_subscriptions_add(const struct call *c, slice_t following);

/* Returns false, with an error in the call's reply, if its arguments cannot be subscribed to. */
bool subscription_names_are_valid(struct call *c, enum subscription_kind kind);

#endif
