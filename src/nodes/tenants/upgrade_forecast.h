/* Computes what each database would use on this node at the newest cluster version (docs/upgrading.md). A version that
 * counts a resource differently, or begins to limit it, must be added here. */
#ifndef SYN_NODES_TENANTS_UPGRADE_FORECAST_H
#define SYN_NODES_TENANTS_UPGRADE_FORECAST_H

#include "utils/buf.h"

struct node;

/* Appends the section "upgrade" of INFO, with a line for each resource that a database uses. Appends nothing on a
 * gateway, or if the cluster has the newest version that this node supports. */
void upgrade_forecast_put(struct node *n, struct buf *out);

#endif
