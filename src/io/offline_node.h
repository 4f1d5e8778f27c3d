/* A node that does not run: what its data directory holds, restored into memory, while the directory stays as it is. */
#ifndef SYN_IO_OFFLINE_NODE_H
#define SYN_IO_OFFLINE_NODE_H

#include "io/node_keys.h"
#include "nodes/node.h"
#include "storage/files.h"
#include "storage/store.h"
#include "utils/config.h"

struct offline_node {
    struct files files;
    struct store_location location;
    struct store *store;
    struct store_recovery recovered; /* its damage: all that was found */
    struct config config;            /* what the cluster was created with; else defaults */
    struct node_keys keys;           /* none */
    struct node_options options;
    struct node *node; /* between node_restore and its first event */
};

/* The node is to be another cluster's: these settings count, but for what the old one was created with. index: above
 * `highest`, the last index of all its groups. */
struct offline_reseed {
    struct config *config;
    uint64_t cluster_id;
    int (*choose_index)(uint64_t highest, uint64_t *index, struct buf *error); /* 0, or an exit code */
    uint64_t index;                                                            /* out */
};

/* as: NULL: it is whose it is. scratch: as for files_overlay_open. Not OK: error says why in one line; damage alone is
 * no reason. offline_node_close in any case. */
enum store_status offline_node_open(struct offline_node *o, const char *dir, int scratch, struct offline_reseed *as,
                                    struct buf *error);
void offline_node_close(struct offline_node *o);

/* `synaxis inspect`, of a data directory or a backup: one RESP map (base_node/observability/inspection.h), or an error.
 * The exit code.
 */
int inspect_directory(const char *dir, struct buf *reply, struct buf *error);

#endif
