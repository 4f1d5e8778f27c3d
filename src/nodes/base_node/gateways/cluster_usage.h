/* The cluster's memory, keys and evictions, as INFO shows them at a gateway (docs/internals/gateway.md, "Reports"). */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_CLUSTER_USAGE_H
#define SYN_NODES_BASE_NODE_GATEWAYS_CLUSTER_USAGE_H

#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/base_node/observability/usage_report.h"
#include "utils/database.h"

/* The figures of one line of INFO keyspace. */
struct database_usage {
    uint64_t keys, with_expiry, mean_ttl_ms, expiring_hashes;
};

/* The figures of INFO memory that describe stored data. All but `scripts` are in bytes. */
struct memory_usage {
    uint64_t dataset, limit, system, script_bytes, scripts;
};

/* What one member measures. Only groups that can hold keys count. The structs up to here are sent field by field, so
 * they consist of u64s, and their layout must not change. */
struct member_usage {
    struct member_totals {
        uint64_t origin;
        uint64_t all_groups, hosted_groups, led_groups; /* each set as the sum of the hashes of its IDs */
        uint64_t hosted_bytes, led_bytes;
        struct memory_usage memory;
        struct key_counters {
            uint64_t expired, expired_fields, evicted, hits, misses;
        } counters; /* No other member counts the same events. */
    } totals;
    struct database_usage databases[DATABASES]; /* of the groups that it leads */
};

/* The latest sum that covered every group exactly once. */
struct cluster_usage {
    struct memory_usage memory;
    struct key_counters counters;
    struct database_usage databases[DATABASES];
    uint64_t peak_dataset, valid_until_ms;
};

/* A gateway's state. */
struct usage_table {
    struct cluster_usage sum;
    uint64_t round; /* counts its requests for fresh figures */
    struct received_usage {
        struct member_usage usage;
        struct buf report; /* from usage_report_encode */
        link_id_t link;
        uint64_t round;
        uint64_t usual_flush_us; /* 0 if the member has not sent it */
    } members[NODE_PEERS_MAX];   /* indexed like node.peers */
};

/* Adds one group's or member's part of a database to `sum`. */
void database_usage_add(struct database_usage *sum, const struct database_usage *part);

/* Sends this member's figures to one gateway, or to all if `only` is NULL. */
void cluster_usage_send(struct node *n, struct gateway *only);

/* On a gateway, handles a member's ADMIN_USAGE. */
void cluster_usage_receive(struct node *n, const struct node_peer *from, struct reader *r);

/* On a gateway, merges the linked members' reports into the USAGE_ROWS `rows`, and returns how many there are. */
uint32_t cluster_usage_merge_reports(const struct node *n, struct usage_row *rows);

/* Frees a gateway's state. `table` may be NULL. */
void cluster_usage_free(struct usage_table *table);

/* Returns true if this node is a gateway that has no recent figures for the whole cluster. */
bool cluster_usage_is_unknown(const struct node *n);

/* On a gateway, asks the members for fresh figures, and returns the number of this round. */
uint64_t cluster_usage_refresh(struct node *n);

/* On a gateway, returns the latest round that all linked leaders have answered. */
uint64_t cluster_usage_answered(const struct node *n);

#endif
