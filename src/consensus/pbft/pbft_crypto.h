/* The cryptographic functions that PBFT uses (docs/internals/pbft.md, "Authentication"). They are passed as a table,
 * so that tests can replace the real ones (pbft_sodium.c) with faster ones. */
#ifndef SYN_CONSENSUS_PBFT_CRYPTO_H
#define SYN_CONSENSUS_PBFT_CRYPTO_H

#include "utils/slice.h"

/* The sizes of a digest, a signature, a public key or seed, and a secret key. */
enum { PBFT_DIGEST_BYTES = 32, PBFT_SIG_BYTES = 64, PBFT_KEY_BYTES = 32, PBFT_SECRET_BYTES = 64 };

struct pbft_digest {
    uint8_t b[PBFT_DIGEST_BYTES];
};
struct pbft_sig {
    uint8_t b[PBFT_SIG_BYTES];
};

/* A table of cryptographic functions. Each receives `ctx` as its first argument. */
struct pbft_crypto {
    void *ctx;
    void (*hash)(void *ctx, slice_t bytes, struct pbft_digest *out);
    /* Signs `bytes` with this replica's secret key. */
    void (*sign)(void *ctx, slice_t bytes, struct pbft_sig *out);
    /* Returns true if `sig` is the signature of replica number `replica` on `bytes`. */
    bool (*verify)(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig);
};

/* This replica's Ed25519 secret key, and the public keys of all `n` replicas. */
struct pbft_keys {
    uint8_t secret[PBFT_SECRET_BYTES];
    uint8_t peers[16][PBFT_KEY_BYTES]; /* Indexed by replica number. */
    /* Each replica's previous public key, which stays valid during key rotation. It is all zeros if there is none. */
    uint8_t earlier[16][PBFT_KEY_BYTES];
    uint32_t n;
};
/* Returns the production table, which uses Ed25519 and SHA-256. `keys` is not copied and must outlive the table. */
struct pbft_crypto pbft_sodium(struct pbft_keys *keys);

#endif
