/* What PBFT needs of cryptography, as a table: the product has libsodium's (pbft_sodium.c), tests have fast ones
 * (docs/internals/pbft.md, "Who proves what"). */
#ifndef SYN_CONSENSUS_PBFT_CRYPTO_H
#define SYN_CONSENSUS_PBFT_CRYPTO_H

#include "utils/slice.h"

enum { PBFT_DIGEST_BYTES = 32, PBFT_SIG_BYTES = 64, PBFT_KEY_BYTES = 32, PBFT_SECRET_BYTES = 64 };

struct pbft_digest {
    uint8_t b[PBFT_DIGEST_BYTES];
};
struct pbft_sig {
    uint8_t b[PBFT_SIG_BYTES];
};

struct pbft_crypto {
    void *ctx;
    void (*hash)(void *ctx, slice_t bytes, struct pbft_digest *out);
    void (*sign)(void *ctx, slice_t bytes, struct pbft_sig *out); /* as this replica */
    bool (*verify)(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig);
};

/* The product's: Ed25519 and SHA-256. The keys are read while the table is in use. */
struct pbft_keys {
    uint8_t secret[PBFT_SECRET_BYTES];
    uint8_t peers[16][PBFT_KEY_BYTES];   /* by replica number */
    uint8_t earlier[16][PBFT_KEY_BYTES]; /* a key that is good beside it, since keys are changed while the cluster runs;
                                            zeros: none */
    uint32_t n;
};
struct pbft_crypto pbft_sodium(struct pbft_keys *keys);
/* The key pair that belongs to 32 random bytes. */
void pbft_sodium_pair(const uint8_t seed[PBFT_KEY_BYTES], uint8_t public_key[PBFT_KEY_BYTES],
                      uint8_t secret[PBFT_SECRET_BYTES]);

#endif
