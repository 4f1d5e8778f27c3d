/* The text format of the nodes' Ed25519 keys (docs/security.md). Every node has the public key file NAME.pub
 * of every node, and only node NAME has the private key file NAME.key. This module does no I/O. */
#ifndef SYN_COMMUNICATION_PEER_KEYS_H
#define SYN_COMMUNICATION_PEER_KEYS_H

#include "utils/buf.h"

/* The sizes of a public key or seed and of a secret key, and the most public keys that one node can have. */
enum { PEER_KEY_BYTES = 32, PEER_SECRET_KEY_BYTES = 64, PEER_KEYS_PER_NODE = 2 };

/* The public keys that verify one node's signatures. A second key is the previous one, which stays valid during key
 * rotation. */
struct peer_public_keys {
    uint8_t keys[PEER_KEYS_PER_NODE][PEER_KEY_BYTES]; /* The newest comes first. */
    uint32_t n;
};

/* The most nodes whose public keys can be loaded. */
enum { PEER_KEYS_MAX = 128 };

/* This node's secret key and the public keys of `n` nodes. */
struct peer_keys {
    uint8_t secret[PEER_SECRET_KEY_BYTES];
    uint32_t n;
    struct peer_key_of {
        uint32_t node;
        struct peer_public_keys key;
    } of[PEER_KEYS_MAX];
};
/* Returns the public keys of `node`, which point into `k`, or NULL if none are known. */
const struct peer_public_keys *peer_keys_of(const struct peer_keys *k, uint32_t node);

/* Derives an Ed25519 key pair from a seed of 32 random bytes. */
void peer_key_pair(const uint8_t seed[PEER_KEY_BYTES], uint8_t public_key[PEER_KEY_BYTES],
                   uint8_t secret[PEER_SECRET_KEY_BYTES]);

/* Append the contents of the public or the private key file of node `name` to `out`. */
void peer_keys_write_public(struct buf *out, const char *name, const struct peer_public_keys *p);
void peer_keys_write_private(struct buf *out, const char *name, const uint8_t seed[PEER_KEY_BYTES]);

/* Parse the public or the private key file of node `name`. On failure they return false and append the problem to
 * `error`, as a phrase such as "has a damaged key" that the caller puts after the file's name. */
bool peer_keys_read_public(slice_t text, const char *name, struct peer_public_keys *out, struct buf *error);
bool peer_keys_read_private(slice_t text, const char *name, uint8_t seed[PEER_KEY_BYTES], struct buf *error);

#endif
