/* Implements PBFT's cryptography with libsodium's Ed25519 and OpenSSL's SHA-256. SHA-256 is used because most
 * processors have instructions for it. Each replica hashes all replicated data about four times, which takes half of
 * its CPU time with libsodium's BLAKE2b. */
#include "consensus/pbft/pbft_crypto.h"

#include "utils/assert.h"

#include <openssl/evp.h>
#include <sodium.h>

_Static_assert(PBFT_SIG_BYTES == crypto_sign_BYTES && PBFT_KEY_BYTES == crypto_sign_PUBLICKEYBYTES &&
                   PBFT_SECRET_BYTES == crypto_sign_SECRETKEYBYTES,
               "Ed25519");
_Static_assert(PBFT_DIGEST_BYTES == crypto_hash_sha256_BYTES && PBFT_KEY_BYTES == crypto_sign_SEEDBYTES, "SHA-256");

static void sodium_hash(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    (void)ctx;
    int ok = EVP_Digest(bytes.ptr, bytes.len, out->b, NULL, EVP_sha256(), NULL);
    syn_assert(ok == 1);
}

static void sodium_sign(void *ctx, slice_t bytes, struct pbft_sig *out)
{
    const struct pbft_keys *k = ctx;
    crypto_sign_detached(out->b, NULL, bytes.ptr, bytes.len, k->secret);
}

static bool sodium_verify(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig)
{
    const struct pbft_keys *k = ctx;
    if (replica >= k->n) {
        return false;
    }
    bool more = !sodium_is_zero(k->earlier[replica], PBFT_KEY_BYTES);
    return crypto_sign_verify_detached(sig->b, bytes.ptr, bytes.len, k->peers[replica]) == 0 ||
           (more && crypto_sign_verify_detached(sig->b, bytes.ptr, bytes.len, k->earlier[replica]) == 0);
}

struct pbft_crypto pbft_sodium(struct pbft_keys *keys)
{
    return (struct pbft_crypto){.ctx = keys, .hash = sodium_hash, .sign = sodium_sign, .verify = sodium_verify};
}
