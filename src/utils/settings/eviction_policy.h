/* The values of Redis' maxmemory-policy, and the syntax of the setting MAXMEMORY_POLICY. */
#ifndef SYN_UTILS_SETTINGS_EVICTION_POLICY_H
#define SYN_UTILS_SETTINGS_EVICTION_POLICY_H

#include "utils/database.h"
#include "utils/settings/quotas.h"

/* The numbers are stored in the log and in snapshots. */
enum eviction_policy {
    POLICY_DEFAULT, /* No policy has been chosen, so a more general choice applies. */
    POLICY_NOEVICTION,
    POLICY_ALLKEYS_LRU,
    POLICY_ALLKEYS_LFU,
    POLICY_ALLKEYS_RANDOM,
    POLICY_VOLATILE_LRU,
    POLICY_VOLATILE_LFU,
    POLICY_VOLATILE_RANDOM,
    POLICY_VOLATILE_TTL,
    POLICY_COUNT,
    POLICY_UNCHANGED = 255, /* This is valid only in a request to change policies. */
};

/* The names of Redis' policies, as error messages list them. */
#define EVICTION_POLICY_NAMES                                                                                          \
    "volatile-lru, volatile-lfu, volatile-random, volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction"

/* An enum eviction_policy for each database, followed by one for the whole cluster. */
enum { POLICY_OF_CLUSTER = DATABASES };
struct policy_choices {
    uint8_t of[DATABASES + 1];
};

/* Returns the name of a policy, which is "default" for POLICY_DEFAULT. */
const char *eviction_policy_name(enum eviction_policy policy);

/* Finds a policy by its name, ignoring case. Returns false if there is none. */
bool eviction_policy_find(slice_t name, enum eviction_policy *policy);

/* Parses a comma-separated list such as "allkeys-lru,0:noeviction". An item without a database number is the choice for
 * the cluster. Returns false if an item is malformed, or if two items concern the same database. */
bool policy_choices_parse(slice_t text, struct policy_choices *choices);

static inline bool policy_is_volatile(enum eviction_policy policy)
{
    return policy >= POLICY_VOLATILE_LRU;
}

static inline bool policy_is_lru(enum eviction_policy policy)
{
    return policy == POLICY_ALLKEYS_LRU || policy == POLICY_VOLATILE_LRU;
}

static inline bool policy_is_lfu(enum eviction_policy policy)
{
    return policy == POLICY_ALLKEYS_LFU || policy == POLICY_VOLATILE_LFU;
}

/* Returns true if the policy allows the eviction of a key. */
static inline bool policy_evicts(enum eviction_policy policy, bool key_expires)
{
    return policy > POLICY_NOEVICTION && (key_expires || !policy_is_volatile(policy));
}

/* The keys that are sampled for each one that is evicted. */
enum { EVICTION_SAMPLES = 8 };

/* These values of max_memory stand for "maxmemory 0", and for "maxmemory default", which returns to CACHE_MEMORY. */
#define MAX_MEMORY_ALL (UINT64_MAX - 1)
#define MAX_MEMORY_DEFAULT UINT64_MAX

/* What one CONFIG SET changes in the replicated settings. */
struct policy_changes {
    struct policy_choices policies; /* Entries that are POLICY_UNCHANGED are kept. */
    uint32_t key_events;            /* notify-keyspace-events is kept unless this has EVENTS_CHOSEN. */
    uint64_t max_memory;            /* in bytes; maxmemory is kept if this is 0 */
    uint64_t changed_quotas;        /* a bit for each of `quotas`, at resource * DATABASES + database */
    struct quotas quotas;
    uint32_t gateway_copies; /* the choices that are changed, as in policy_table.gateway_copies */
};

#endif
