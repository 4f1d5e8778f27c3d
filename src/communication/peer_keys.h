/* The nodes' Ed25519 keys as text files: NAME.pub for every node, NAME.key for that node alone (docs/operating.md,
 * "Keys"). Pure. */
#ifndef SYN_COMMUNICATION_PEER_KEYS_H
#define SYN_COMMUNICATION_PEER_KEYS_H

#include "utils/buf.h"

enum { PEER_KEY_BYTES = 32, PEER_SECRET_KEY_BYTES = 64, PEER_KEYS_PER_NODE = 2 };

/* What counts as a node's signature. A second key is an earlier one that is still good: keys are changed while the
 * cluster runs. */
struct peer_public_keys {
    uint8_t keys[PEER_KEYS_PER_NODE][PEER_KEY_BYTES]; /* newest first */
    uint32_t n;
};

enum { PEER_KEYS_MAX = 128 };

/* This node's secret and everybody's public keys. */
struct peer_keys {
    uint8_t secret[PEER_SECRET_KEY_BYTES];
    uint32_t n;
    struct peer_key_of {
        uint32_t node;
        struct peer_public_keys key;
    } of[PEER_KEYS_MAX];
};
const struct peer_public_keys *peer_keys_of(const struct peer_keys *k, uint32_t node); /* NULL: none is known */

/* The pair that belongs to 32 random bytes. */
void peer_key_pair(const uint8_t seed[PEER_KEY_BYTES], uint8_t public_key[PEER_KEY_BYTES],
                   uint8_t secret[PEER_SECRET_KEY_BYTES]);

/* Append the text of a file. */
void peer_keys_write_public(struct buf *out, const char *name, const struct peer_public_keys *p);
void peer_keys_write_private(struct buf *out, const char *name, const uint8_t seed[PEER_KEY_BYTES]);

/* Read the text of a file that should be of the node `name`. False: `error` gets what is wrong with it, to follow the
 * file's name. */
bool peer_keys_read_public(slice_t text, const char *name, struct peer_public_keys *out, struct buf *error);
bool peer_keys_read_private(slice_t text, const char *name, uint8_t seed[PEER_KEY_BYTES], struct buf *error);

#endif
