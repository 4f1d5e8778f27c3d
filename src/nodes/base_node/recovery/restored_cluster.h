/* The first moments of a restored or rescued Raft cluster, in which each group spreads from the one node that has
 * seeded it to its replicas (docs/internals/backup.md, "Starting a restored cluster"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_RESTORED_CLUSTER_H
#define SYN_NODES_BASE_NODE_RECOVERY_RESTORED_CLUSTER_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

/* A node passes through the phases from the highest down, and each also has the rules of those below it. The numbers
 * are stored in the cluster metadata. */
enum restore_phase {
    RESTORE_OVER,
    RESTORE_SPREADING,   /* Restored or raised data causes no eviction (cache_node/memory_sharing.c). */
    RESTORE_REPLICATING, /* A group accepts no write until enough replicas have joined. */
    RESTORE_AGREEING,    /* No replica runs until the members have agreed on their data directories (bootstrap.c). */
};

struct restored_cluster {
    enum restore_phase phase;
    bool is_overfull;      /* The restored data that stays on this node exceeds its memory limit. */
    uint32_t quiet_checks; /* The number of consecutive checks that found every replica in its place. */
    uint64_t check_ms;     /* The time of the next check. */
};

/* Returns true if this node has restored replicas that must neither vote nor receive messages yet. */
bool restored_is_dormant(const struct node *n);

/* Returns true if the hosted group must refuse writes, because it would commit them on fewer disks than usual. */
bool restored_awaits_replicas(const struct node *n, const struct node_group *g);

/* Ends the phases once the replicas have stopped moving. Call it during housekeeping. */
void restored_duty(struct node *n);

#endif
