/* Names the quotas, and decides which of them a cluster can have (quota_settings.h). */
#include "nodes/doors/server/quota_settings.h"

#include "nodes/node_state.h"

#include <stdio.h>

/* Each resource has the name of its quotas, and the service whose groups enforce them. */
static const struct {
    const char *name;
    uint8_t service;
} RESOURCES[QUOTA_RESOURCES] = {[RESOURCE_KEYS] = {"maxmemory", SERVICE_CACHE},
                                [RESOURCE_QUEUES] = {"queue-memory", SERVICE_QUEUE},
                                [RESOURCE_LOCKS] = {"lock-memory", SERVICE_LOCKS},
                                [RESOURCE_DISK] = {"disk", SERVICE_QUEUE}};

struct quota_name quota_name(uint32_t quota)
{
    struct quota_name name;
    snprintf(name.text, sizeof name.text, "%.12s-db%u", RESOURCES[quota / DATABASES].name, quota % DATABASES);
    return name;
}

const char *quota_why_unavailable(const struct node *n, uint32_t quota)
{
    struct group_span stores = node_groups_of(n, SERVICE_CACHE);
    struct group_span enforces = node_groups_of(n, RESOURCES[quota / DATABASES].service);
    bool is_apart = quota / DATABASES == RESOURCE_DISK ? n->layout.messages_apart : enforces.first != stores.first;
    return stores.count == 0 || is_apart
               ? "quotas are stored with the keys, and NODE_TYPE keeps this resource on other nodes"
               : NULL;
}
