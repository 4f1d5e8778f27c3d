/* Restores a stopped node's state into memory without changing its data directory, for `synaxis inspect` and `synaxis
 * rescue`. */
#ifndef SYN_IO_OFFLINE_OFFLINE_NODE_H
#define SYN_IO_OFFLINE_OFFLINE_NODE_H

#include "io/security/node_keys.h"
#include "nodes/node.h"
#include "storage/files.h"
#include "storage/store.h"
#include "utils/config.h"

/* A node that was restored from a data directory and does not run. */
struct offline_node {
    struct files files;
    struct store_location location;
    struct store *store;
    struct store_recovery recovered; /* recovered.damage lists all damage that was found. */
    struct config config;  /* The settings that were fixed when the cluster was created, and defaults for the rest. */
    struct node_keys keys; /* Always empty, because an offline node signs nothing. */
    struct node_options options;
    struct node *node; /* Restored by node_restore; it has not received any event. */
};

/* Parameters for reseeding, which restores the node as the first member of a new cluster that keeps the old data. */
struct offline_reseed {
    /* The new node's settings. The settings that were fixed when the old cluster was created are copied into them. */
    struct config *config;
    uint64_t cluster_id;
    /* Chooses the new cluster's first log index, which must be above `highest`, the highest index in any of the old
     * groups. Returns 0 or an exit code. */
    int (*choose_index)(uint64_t highest, uint64_t *index, struct buf *error);
    uint64_t index; /* Output: the index that was chosen. */
};

/* Restores the node from `dir`. If `reseed` is NULL, the node keeps the identity that the directory records. `scratch`
 * is the descriptor of a directory for temporary files, or -1 to keep them in memory. On failure, appends a one-line
 * message to `error`; damaged data alone is not a failure. The caller must call offline_node_close in either case. */
enum store_status offline_node_open(struct offline_node *o, const char *dir, int scratch, struct offline_reseed *reseed,
                                    struct buf *error);
/* Frees the node and unlocks its directory. */
void offline_node_close(struct offline_node *o);

/* Describes a data directory or a backup file for `synaxis inspect`. Appends a RESP map to `reply`
 * (nodes/base_node/observability/inspection.h), or a message to `error`. Returns the exit code, which is also non-zero
 * if the map reports damage. */
int inspect_directory(const char *dir, struct buf *reply, struct buf *error);

#endif
