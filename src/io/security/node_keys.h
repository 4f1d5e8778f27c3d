/* Loads the directory PEER_KEYS, which holds this node's private key and the public keys of all nodes. */
#ifndef SYN_IO_SECURITY_NODE_KEYS_H
#define SYN_IO_SECURITY_NODE_KEYS_H

#include "communication/peer_keys.h"
#include "consensus/pbft/pbft_crypto.h"
#include "utils/config.h"

/* The loaded keys, in one form for peer links and another for PBFT. `crypto` points to `replicas`, so the struct must
 * not be moved. */
struct node_keys {
    struct peer_keys peers;    /* Keys that authenticate links between nodes. */
    struct pbft_keys replicas; /* Keys for PBFT, indexed in the order of the members' node numbers. */
    struct pbft_crypto crypto;
};

/* Reads and validates the keys into `k`, which must be zeroed. It does nothing if PEER_KEYS is not set. On failure,
 * returns false and appends one line to `error` that names the file and says what to do. Warnings are appended to
 * c->warnings. */
bool node_keys_load(struct config *c, struct node_keys *k, struct buf *error);
/* Reads the public keys again while the node runs. A member whose file cannot be read keeps its previous key. Returns
 * true if any key changed. */
bool node_keys_refresh(const struct config *c, struct node_keys *k);
/* Sets up a zeroed `k` without keys, for tools that only read a node's data. k->crypto can then compute digests, but
 * cannot make or verify valid signatures. */
void node_keys_init_empty(struct node_keys *k);
/* Erases all keys from memory. */
void node_keys_wipe(struct node_keys *k);

#endif
