/* The directory PEER_KEYS: this node's private key and everybody's public ones, checked before anything starts. */
#ifndef SYN_IO_NODE_KEYS_H
#define SYN_IO_NODE_KEYS_H

#include "communication/peer_keys.h"
#include "consensus/pbft/pbft_crypto.h"
#include "utils/config.h"

struct node_keys {
    struct peer_keys peers;    /* for links */
    struct pbft_keys replicas; /* for CONSENSUS_TYPE=pbft: numbered in the order of the members' node numbers */
    struct pbft_crypto crypto;
};

/* Reads PEER_KEYS; nothing to do when it is not set. False: `error` gets one line that says which file is wrong and
 * what to do. What is odd but works goes into c->warnings. */
bool node_keys_load(struct config *c, struct node_keys *k, struct buf *error);
/* The public keys again, while the node runs: they may have been changed. What cannot be read stays as it was. True:
 * something is new. */
bool node_keys_refresh(const struct config *c, struct node_keys *k);
/* For who only reads what a node wrote: digests can be made, and nothing signed or believed. */
void node_keys_init_empty(struct node_keys *k);
void node_keys_wipe(struct node_keys *k);

#endif
