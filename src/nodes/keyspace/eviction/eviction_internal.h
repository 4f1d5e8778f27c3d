/* What the files of this folder share. */
#ifndef SYN_NODES_KEYSPACE_EVICTION_EVICTION_INTERNAL_H
#define SYN_NODES_KEYSPACE_EVICTION_EVICTION_INTERNAL_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/mutant.h"

static inline struct eviction_node *eviction_here(const struct node *n)
{
    return &cache_here(n)->eviction;
}

/* Returns the policy that a replica enforces for a key. */
static inline enum eviction_policy replica_policy(const struct node_group *g, slice_t key)
{
    return policy_table_lookup(&engine_machine(g)->policies, MUTANT("EVICTION_DATABASE") ? 1 : database_of(key));
}

/* --- The commands that nodes send to a group (eviction_commands.c). Each has one binary argument. */

enum eviction_request {
    /* The argument is a struct policy_choices for the setting and one for CONFIG SET, with POLICY_UNCHANGED wherever
     * nothing changes, and the u32 policy_table.key_events or 0. The reply is the encoded table. Only the first group
     * of the cache accepts it. */
    EVICTION_CHANGE_POLICIES,
    /* The argument is an encoded table, which replaces an older one in any other group. */
    EVICTION_COPY_POLICIES,
    /* The argument is the u64 number of bytes to which the group should shrink, followed by the u64 version and the
     * length-prefixed name of each key. The reply is the number of keys that were evicted. */
    EVICTION_EVICT_KEYS,
    /* This evicts keys of a database above its quota. The argument above follows the u8 database number. */
    EVICTION_EVICT_FOR_QUOTA,
    /* The ceiling is replicated in the same way as the policies (replicated/engine/ceiling.h). */
    EVICTION_VOTE_CEILING,
    EVICTION_SCRIPT_RULES,
    EVICTION_REQUESTS,
};

void change_policies_command(struct command_context *c);
void copy_policies_command(struct command_context *c);
void evict_keys_command(struct command_context *c);
void evict_for_quota_command(struct command_context *c);

/* Fills in the payload of a write request. `keys` are the length-prefixed names of the keys that it may delete. */
void eviction_request_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys);

/* Returns the command's reply, given the result of such a request. It is an error if the command was not executed. */
slice_t eviction_request_reply(slice_t result);

/* --- Uses of keys (usage_reports.c) */

/* Creates, resizes or frees the table of uses, as the policies and the number of keys require. */
void usage_update(struct node *n);

/* Returns the hash under which all nodes record the uses of a key. */
uint64_t usage_hash(const struct node *n, slice_t key);

/* Sends a message to all other nodes. */
void eviction_broadcast(struct node *n, enum cache_msg_kind kind, slice_t body);

/* --- Choosing keys (victims.c) */

/* Samples a database's keys, or all for DATABASES, and appends the best ones to evict for freeing about `bytes`, the
 * best first. `versions` receives them in the format of EVICTION_EVICT_KEYS, and `names` receives only their
 * length-prefixed names. If `urgent` is true, a sample that is too small for a good choice is used all the same. */
void choose_victims(struct node *n, struct node_group *g, uint32_t database, uint64_t bytes, bool urgent,
                    struct buf *versions, struct buf *names);

#endif
