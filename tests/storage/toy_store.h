/* A minimal implementation of the store interface, to show that the node, the simulator and its checkers depend only on
 * struct store_table. It keeps everything in memory and never trims its log. */
#ifndef SYN_TESTS_STORAGE_TOY_STORE_H
#define SYN_TESTS_STORAGE_TOY_STORE_H

#include "storage/store.h"

/* A group's snapshot, with the index and term of the last entry that it covers. Index 0 means that there is none. */
struct toy_snapshot {
    uint64_t index, term;
    struct buf bytes;
};

/* The durable state of a toy store, which survives simulated restarts. A zeroed struct is an empty store. */
struct toy {
    uint32_t groups;
    /* The node's UUID, the number of times that the store was opened, and the number of syncs that wrote data. */
    uint64_t uuid, starts, blocks;
    /* The synced log records, and the cluster metadata. */
    struct buf log, cluster_meta;
    struct toy_snapshot *snapshots; /* An owned array with the newest snapshot of each group. */
};

/* Frees the contents of *t and leaves it empty. */
void toy_fini(struct toy *t);

/* The toy store's functions. In a store_location with this table, `at` is the address of a pointer to a struct toy. */
extern const struct store_table toy_table;

#endif
