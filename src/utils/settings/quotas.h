/* The quotas that CONFIG SET gives to databases (docs/tenants.md). */
#ifndef SYN_UTILS_SETTINGS_QUOTAS_H
#define SYN_UTILS_SETTINGS_QUOTAS_H

#include "utils/database.h"

enum { QUOTA_RESOURCES = 4, QUOTA_COUNT = QUOTA_RESOURCES * DATABASES };

/* The largest quota. Sums of a few quotas and sizes cannot overflow. */
#define QUOTA_BYTES_MAX (UINT64_C(1) << 60)

struct quotas {
    uint64_t bytes[QUOTA_RESOURCES][DATABASES]; /* The first index is an enum tenant_resource. 0 means no quota. */
};

#endif
