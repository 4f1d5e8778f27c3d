/* Names and parses eviction policies (eviction_policy.h). */
#include "utils/settings/eviction_policy.h"

#include "utils/config_internal.h"

static const char *const NAMES[POLICY_COUNT] = {"default",      "noeviction",      "allkeys-lru",
                                                "allkeys-lfu",  "allkeys-random",  "volatile-lru",
                                                "volatile-lfu", "volatile-random", "volatile-ttl"};

const char *eviction_policy_name(enum eviction_policy policy)
{
    return NAMES[policy];
}

bool eviction_policy_find(slice_t name, enum eviction_policy *policy)
{
    for (*policy = POLICY_DEFAULT; *policy < POLICY_COUNT; (*policy)++) {
        if (slice_ieq(name, NAMES[*policy])) {
            return true;
        }
    }
    return false;
}

bool policy_choices_parse(slice_t text, struct policy_choices *choices)
{
    *choices = (struct policy_choices){0};
    for (slice_t item; config_next(&text, ',', &item);) {
        uint32_t database = POLICY_OF_CLUSTER;
        enum eviction_policy policy;
        slice_t name;
        config_next(&item, ':', &name);
        if (item.ptr != NULL) {
            if (!database_number(name, &database)) {
                return false;
            }
            name = config_trim(item);
        }
        if (!eviction_policy_find(name, &policy) || policy == POLICY_DEFAULT ||
            choices->of[database] != POLICY_DEFAULT) {
            return false;
        }
        choices->of[database] = (uint8_t)policy;
    }
    /* This is what an unset policy means anyway, and a cluster that never evicts should store no policies. */
    if (choices->of[POLICY_OF_CLUSTER] == POLICY_NOEVICTION) {
        choices->of[POLICY_OF_CLUSTER] = POLICY_DEFAULT;
    }
    return true;
}
