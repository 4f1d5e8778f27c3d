/* The eviction policies of a cluster, as each group stores them (docs/internals/eviction.md, "Policies"). */
#ifndef SYN_NODES_REPLICATED_MACHINE_POLICY_TABLE_H
#define SYN_NODES_REPLICATED_MACHINE_POLICY_TABLE_H

#include "utils/settings/eviction_policy.h"
#include "utils/settings/key_event_classes.h"

#include <string.h>

struct policy_table {
    uint64_t version;                 /* grows with every change; 0 if there has been none */
    struct policy_choices configured; /* from the setting MAXMEMORY_POLICY */
    struct policy_choices overrides;  /* from CONFIG SET */
    /* notify-keyspace-events shares the table, because every group needs it too. If this lacks EVENTS_CHOSEN, each
     * replica follows its node's setting. */
    uint32_t key_events;
    /* The bytes of CONFIG SET maxmemory, or MAX_MEMORY_ALL. If it is 0, which it always is before cluster version 9,
     * each node follows its CACHE_MEMORY, and the field is not encoded. */
    uint64_t max_memory;
    struct quotas quotas; /* There are none before FEATURE_TENANTS. */
    /* The settings gateway-copies-db0 and so on. The low 16 bits are their values, and the high ones say which have
     * ever been set. It is 0 before FEATURE_GATEWAY_COPIES, and never again once one has been set. */
    uint32_t gateway_copies;
};

/* Returns one database's part of policy_table.gateway_copies. */
static inline uint32_t gateway_copies_choice(uint32_t database, bool is_on)
{
    return (UINT32_C(1) << DATABASES | is_on) << database;
}

/* Returns a bit for each database of which gateways keep copies. */
static inline uint32_t gateway_copies_databases(uint32_t gateway_copies)
{
    return gateway_copies & ((UINT32_C(1) << DATABASES) - 1);
}

/* Returns the policy of a database, which is never POLICY_DEFAULT. A choice for the database comes before one for the
 * cluster, and at each level CONFIG SET comes before the setting. */
enum eviction_policy policy_table_lookup(const struct policy_table *t, uint32_t database);

/* Returns the enum key_event_class bits that are in effect on a node whose own setting is `setting`. */
static inline uint32_t policy_table_key_events(const struct policy_table *t, uint32_t setting)
{
    return t->key_events & EVENTS_CHOSEN ? t->key_events : setting;
}

/* The size of encoded changes without max_memory. An encoded table begins with 8 more bytes. */
enum { POLICY_CHANGES_BYTES = 2 * sizeof(struct policy_choices) + sizeof(uint32_t) };

/* Appends the optional end of a table or of changes: max_memory, the changed quotas, and gateway_copies. */
void policy_table_put_limits(struct buf *out, const struct policy_changes *changes);

void policy_table_encode(const struct policy_table *t, struct buf *out);

/* Returns false, and leaves *t unchanged, if the bytes are malformed. */
bool policy_table_decode(slice_t bytes, struct policy_table *t);

/* Reads the choices of the setting and of CONFIG SET over those in the table. Returns false if they are malformed. */
bool policy_table_read_changes(struct reader *r, struct policy_table *t);

/* Returns a hash of the table, which is 0 while its version is 0. */
uint64_t policy_table_hash(const struct policy_table *t);

static inline bool policy_choices_equal(const struct policy_choices *a, const struct policy_choices *b)
{
    return memcmp(a->of, b->of, sizeof a->of) == 0;
}

#endif
